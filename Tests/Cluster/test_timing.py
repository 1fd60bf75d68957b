"""Only a missed bound of time gets another run, and only where a list of such tests is kept."""

import os
import pathlib
import subprocess
import sys

import pytest
from pymongo import errors
from test_suites import check
from timing import Late, is_late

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


def test_a_limit_that_ran_out_is_late_and_no_other_error():
    assert is_late(TimeoutError())
    assert is_late(subprocess.TimeoutExpired("cairn", 1))
    assert is_late(errors.NetworkTimeout())
    assert is_late(errors.OperationFailure("no leader", 6))
    assert not is_late(ConnectionResetError())
    assert not is_late(errors.AutoReconnect())
    assert not is_late(errors.ServerSelectionTimeoutError("[Errno 111] Connection refused"))
    assert not is_late(errors.DuplicateKeyError("twice", 11000))


def test_a_suite_is_late_only_if_nothing_else_failed():
    late = {
        "TestCursor.test_concurrent_close": "AssertionError: True is not false",
        "TestBulk.test_one": "pymongo.errors.NetworkTimeout: timed out\nits traceback",
    }
    with pytest.raises(Late):
        check(late)
    with pytest.raises(AssertionError, match="test_other") as failed:
        check({**late, "TestBulk.test_other": "AssertionError: 1 != 2\nexcept pymongo.errors.NetworkTimeout:"})
    assert not is_late(failed.value)
