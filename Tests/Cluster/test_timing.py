"""Only a missed bound of time gets another run, a test that hangs fails, and a failure shows the nodes' logs."""

import os
import pathlib
import subprocess
import sys

import pytest
from pymongo import errors
from test_suites import check
from timing import Late, timeout_is_a_bound

LATE = """
import pytest
from timing import in_time

@pytest.fixture
def watched():
    yield
    in_time(False, "a bystander waited")

@pytest.mark.parametrize("name", ["two words"])
def test_late(name):
    in_time(False, "it took\\nlong")

def test_late_for_others(watched):
    pass

def test_wrong():
    assert False

def test_punctual():
    in_time(True, "it took long")
"""

TIMEOUTS = """
import subprocess
import pytest
from pymongo import errors

@pytest.mark.parametrize("error", [
    TimeoutError(), subprocess.TimeoutExpired("cairn", 1), errors.NetworkTimeout(), errors.OperationFailure("none", 6)])
def test_raises(error):
    raise error
"""

HANGS = """
import threading
import pytest

@pytest.fixture
def stuck():
    yield
    threading.Event().wait()

def test_hangs_also_on_its_way_out(stuck):
    try:
        threading.Event().wait()
    finally:
        threading.Event().wait()

def test_after_it():
    pass
"""

LOGS = """
import shutil
import node_logs
import pytest

@pytest.mark.parametrize("name", ["passes", "stays", "goes"])
def test_cluster(name, tmp_path_factory):
    folder = tmp_path_factory.mktemp(name)
    (folder / "node-2").mkdir()
    (folder / "node-2/log").write_text(f"it {name}\\n")
    node_logs.watch(folder)
    if name != "stays":
        node_logs.keep(folder)
        shutil.rmtree(folder)
    assert name == "passes"
"""


def run(*tests, listing="", limit=60):
    """The lines that pytest prints."""
    settings = {"CAIRN_LATE_TESTS": str(listing), "CAIRN_TIME_LIMIT": str(limit)}
    return subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-p", "timing", "-p", "node_logs", *tests],
        env={**os.environ, "PYTHONPATH": str(pathlib.Path(__file__).parent), **settings},
        text=True,
        capture_output=True,
        check=False,
    ).stdout.splitlines()


@pytest.fixture
def file(tmp_path):
    return tmp_path / "test_some.py"


def test_a_late_test_is_listed_and_fails_when_it_is_late_alone(file, tmp_path):
    file.write_text(LATE)
    assert run(file, listing=tmp_path / "late")[-1].startswith("1 failed, 2 passed, 2 late")
    late = dict(line.split("\t") for line in (tmp_path / "late").read_text().splitlines())
    assert late == {
        f"{file}::test_late[two words]": "it took long",
        f"{file}::test_late_for_others": "a bystander waited",
    }
    assert run(*late)[-1].startswith("1 failed, 1 passed, 1 error")


def test_a_timeout_or_a_missing_leader_fails_at_once(file, tmp_path):
    file.write_text(TIMEOUTS)
    assert run(file, listing=tmp_path / "late")[-1].startswith("4 failed")
    assert not (tmp_path / "late").exists()


@pytest.mark.parametrize("error, raised", [
    (TimeoutError(), Late),
    (errors.NetworkTimeout(), Late),
    (errors.OperationFailure("no leader", 6), errors.OperationFailure),
    (ConnectionResetError(), ConnectionResetError),
])
def test_a_timeout_that_is_declared_a_bound_is_late_and_no_other_error(error, raised):
    with pytest.raises(raised), timeout_is_a_bound("too slow"):
        raise error


def test_a_test_that_hangs_fails_and_the_run_goes_on(file, tmp_path):
    file.write_text(HANGS)
    lines = run(file, "--tb=line", listing=tmp_path / "late", limit=2)
    assert lines[-1].startswith("1 failed, 1 passed, 1 error")
    assert any("has not ended within its limit of 2 s" in line for line in lines)
    assert not (tmp_path / "late").exists()


def test_a_failure_shows_the_logs_of_its_clusters_also_of_removed_ones(file):
    file.write_text(LOGS)
    assert [line for line in run(file) if line.startswith("log| ")] == [
        "log| == test_cluster[stays]", "log| node-2: it stays",
        "log| == test_cluster[goes]", "log| node-2: it goes", "log| node-2: it stays",
    ]


def test_a_suite_is_late_only_if_nothing_else_failed():
    late = {"TestCursor.test_concurrent_close": "AssertionError: True is not false"}
    with pytest.raises(Late):
        check(late)
    for message in ("AssertionError: 1 != 2", "pymongo.errors.NetworkTimeout: timed out", "Failed: Timeout >120.0s"):
        with pytest.raises(AssertionError, match="test_other") as failed:
            check({**late, "TestBulk.test_other": message})
        assert not isinstance(failed.value, Late)
