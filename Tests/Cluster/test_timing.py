"""Only a missed bound of time gets another run, and only where a list of such tests is kept."""

import os
import pathlib
import subprocess
import sys

TESTS = """
import pytest
from timing import in_time

@pytest.fixture
def watched():
    yield
    in_time(False, "a bystander waited")

@pytest.mark.parametrize("name", ["two words"])
def test_late(name):
    in_time(False, "it took long")

def test_late_for_others(watched):
    pass

def test_wrong():
    assert False

def test_punctual():
    in_time(True, "it took long")
"""


def run(*tests, listing=""):
    path = str(pathlib.Path(__file__).parent)
    return subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-p", "timing", *tests],
        env={**os.environ, "PYTHONPATH": path, "CAIRN_LATE_TESTS": str(listing)},
        text=True,
        capture_output=True,
        check=False,
    ).stdout.splitlines()[-1]


def test_a_late_test_is_listed_and_fails_when_it_is_late_alone(tmp_path):
    file, listing = tmp_path / "test_some.py", tmp_path / "late"
    file.write_text(TESTS)
    assert run(file, listing=listing).startswith("1 failed, 2 passed, 2 skipped")
    late = listing.read_text().splitlines()
    assert late == [f"{file}::test_late[two words]", f"{file}::test_late_for_others"]
    assert run(*late).startswith("1 failed, 1 passed, 1 error")
