"""The numbers in the names of tests mean something: scripts/lib/faults/scenarios.md has a line for each."""

import re

from conftest import ROOT

NUMBER = r"[A-F]\d\d?"


def test_every_scenario_that_a_test_cites_is_listed_once():
    page = (ROOT / "scripts/lib/faults/scenarios.md").read_text()
    listed = re.findall(rf"^- \*\*({NUMBER})\*\* \S", page, re.MULTILINE)
    assert len(listed) == len(set(listed))
    cited = {}
    for file in (ROOT / "Tests").rglob("*"):
        if file.suffix in (".swift", ".py"):
            for name in re.findall(r"\b(?:func|def) (\w+)", file.read_text()):
                cited |= {word: file for word in name.split("_") if re.fullmatch(NUMBER, word)}
    assert {file.suffix for file in cited.values()} == {".swift", ".py"}
    assert {number: file.name for number, file in cited.items() if number not in listed} == {}
