"""Package.swift names what the sources import.

A build folder that has a module already finds it for any target. A build from nothing does only by luck of order.
"""

import json
import pathlib
import re
import subprocess

ROOT = pathlib.Path(__file__).parents[2]
IMPORT = re.compile(
    r"^\s*(?:@\w+ )*(?:(?:public|package|internal|private) )?import (?:[a-z]+ )?(\w+)",
    re.MULTILINE,
)
TOOLCHAIN = {
    "Dispatch",
    "Foundation",
    "FoundationEssentials",
    "Glibc",
    "Synchronization",
    "Testing",
    "_FoundationICU",
}
# What comes with a product of another package.
BROUGHT = {"NIOCore": ["NIOConcurrencyHelpers"]}


def test_each_target_depends_on_what_it_imports(tmp_path):
    command = ["swift", "package", "--scratch-path", str(tmp_path), "dump-package"]
    manifest = subprocess.run(command, cwd=ROOT, capture_output=True, check=True).stdout
    targets = {target["name"]: target for target in json.loads(manifest)["targets"]}

    def built_before(name):
        found = {name, *BROUGHT.get(name, [])}
        for dependency in targets.get(name, {}).get("dependencies", []):
            (details,) = dependency.values()
            found |= built_before(details[0])
        return found

    missing, files = [], 0
    for name, target in targets.items():
        folder = (
            target.get("path")
            or f"{'Tests' if target['type'] == 'test' else 'Sources'}/{name}"
        )
        known = built_before(name) | TOOLCHAIN
        for file in (ROOT / folder).rglob("*.swift"):
            files += 1
            missing += [
                f"{file.relative_to(ROOT)}: {module}"
                for module in set(IMPORT.findall(file.read_text())) - known
            ]
    assert files > 100
    assert not missing
