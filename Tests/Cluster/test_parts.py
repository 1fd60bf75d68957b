"""What scripts/test says at its end (scripts/lib/parts.sh)."""

import subprocess

from conftest import ROOT

SCRIPT = """
set -eu
source scripts/lib/parts.sh
beside talkative seq 5000
part cluster sh -c 'echo "FAILED test_a.py::test_b"; seq 500; exit 1'
beside odd sh -c 'echo "no words of a test runner" >&2; exit 1'
finish
"""


def test_the_last_lines_name_each_failure_whatever_followed_it():
    done = subprocess.run(["bash", "-c", SCRIPT], cwd=ROOT, text=True, capture_output=True, check=False)
    last = done.stdout.splitlines()[-12:]
    assert done.returncode == 1
    assert "FAILED test_a.py::test_b" in last and "no words of a test runner" in last
    assert "== what failed in talkative" not in done.stdout
