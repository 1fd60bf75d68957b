"""What scripts/test says at its end (scripts/lib/parts.sh)."""

import os
import subprocess

import pytest
from conftest import ROOT

SCRIPT = """
set -eu
source scripts/lib/parts.sh
beside talkative seq 5000
part cluster sh -c 'echo "FAILED test_a.py::test_b"; echo "log| node-1: its last words"; seq 500; exit 1'
beside odd sh -c 'echo "no words of a test runner" >&2; exit 1'
finish
"""

SECOND_TRY = r"""
set -eu
source scripts/lib/parts.sh
tests() {
    echo "ran $*"
    [ -n "${CAIRN_LATE_TESTS:-}" ] || return $1
    printf '/a/test_a.py::test_b[c d]\t%s\n' "it took long" "so did its teardown" >>"$CAIRN_LATE_TESTS"
}
part_with_second_try cluster tests $1 -- all of them
finish
"""


@pytest.mark.parametrize("second_status", [0, 1])
def test_a_late_test_has_one_more_try_which_decides_and_is_counted(second_status):
    environment = {name: value for name, value in os.environ.items() if name != "CAIRN_LATE_TESTS"}
    command = ["bash", "-c", SECOND_TRY, "bash", str(second_status)]
    done = subprocess.run(command, cwd=ROOT, env=environment, text=True, capture_output=True, check=False)
    lines = done.stdout.splitlines()
    assert done.returncode == second_status
    assert lines[:4] == [
        "== cluster", f"ran {second_status} all of them",
        "== cluster-again", f"ran {second_status} /a/test_a.py::test_b[c d]",
    ]
    assert lines.count("== cluster-again") == 1
    assert "tests that missed a bound of time and were tried again: 1" in lines[-8:]
    assert "  test_a.py::test_b[c d]: it took long" in lines[-8:]


def test_the_last_lines_name_each_failure_whatever_followed_it():
    done = subprocess.run(["bash", "-c", SCRIPT], cwd=ROOT, text=True, capture_output=True, check=False)
    last = done.stdout.splitlines()[-15:]
    assert done.returncode == 1
    assert "FAILED test_a.py::test_b" in last and "no words of a test runner" in last
    assert "node-1: its last words" in last
    assert "== what failed in talkative" not in done.stdout
