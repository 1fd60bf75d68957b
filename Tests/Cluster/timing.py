"""Bounds on how long something takes by the clock on the wall, for tests that share the processors with other tests.

Beside other clusters a test may miss such a bound through no fault of its nodes. `scripts/test` then runs it again
with nothing beside it. A virtual machine may stall even then, and book the time to whichever thread was running, so the
test fails when it is late alone twice. That no election takes place is such a bound, too: a follower campaigns when its
leader's process has had no processor for half a second. So is every time limit of a socket, a process or a driver.
Whatever else goes wrong fails the test at once."""

import os
import subprocess

import pytest
from pymongo.errors import PyMongoError

# What a node answers when it has waited in vain for a group's leader.
HOST_UNREACHABLE = 6


class Late(AssertionError):
    """A bound of time was missed."""


def in_time(is_in_time, what):
    __tracebackhide__ = True
    if not is_in_time:
        raise Late(what)


def is_late(error):
    # A driver waits for a node that has crashed as it does for a slow one.
    if isinstance(error, PyMongoError) and "Connection refused" in str(error):
        return False
    if isinstance(error, PyMongoError):
        return error.timeout or getattr(error, "code", None) == HOST_UNREACHABLE
    return isinstance(error, (Late, TimeoutError, subprocess.TimeoutExpired))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    """Puts off a test that was late, if CAIRN_LATE_TESTS names a file in which to list those."""
    report = yield
    listing = os.environ.get("CAIRN_LATE_TESTS")
    if listing and call.excinfo and is_late(call.excinfo.value):
        with open(listing, "a") as file:
            print(f"{item.path}::{item.nodeid.split('::', 1)[1]}", file=file)
        reason = f"{item.name} runs again alone: {call.excinfo.value}"
        report.outcome = "skipped"
        report.longrepr = (str(item.path), item.location[1] + 1, reason)
    return report
