"""A pytest plugin for the two kinds of time that a test has: its bounds, and its limit.

A *bound* is a claim about the wall clock that a test states with `in_time` or `timeout_is_a_bound`. That no election
takes place is one: a follower campaigns when its leader's process has had no processor for half a second. Beside other
clusters a test may miss a bound through no fault of its nodes, so `scripts/test` runs it once more, alone. Whatever
else goes wrong fails the test at once, also a timeout of a socket, a process or a driver.

The *limit* ends a test that hangs, and fails it."""

import contextlib
import faulthandler
import os
import signal
import tempfile

import pytest

# For each of a test's setup, body and teardown.
LIMIT_SECONDS = float(os.environ.get("CAIRN_TIME_LIMIT", "600"))


class Late(AssertionError):
    """A bound of time was missed."""


def in_time(is_in_time, what):
    __tracebackhide__ = True
    if not is_in_time:
        raise Late(what)


@contextlib.contextmanager
def timeout_is_a_bound(what):
    """For a body whose short timeout is what the test claims, and not a guard against a hang."""
    try:
        yield
    except Exception as error:
        # The driver's errors say so in an attribute.
        if isinstance(error, TimeoutError) or getattr(error, "timeout", None) is True:
            raise Late(what) from error
        raise


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    """Defers a test that missed a bound, if CAIRN_LATE_TESTS names a file in which to list it, with the reason."""
    report = yield
    listing = os.environ.get("CAIRN_LATE_TESTS")
    if listing and call.excinfo and isinstance(call.excinfo.value, Late):
        reason = " ".join(str(call.excinfo.value).split())[:200]
        with open(listing, "a") as file:
            print(f"{item.path}::{item.nodeid.split('::', 1)[1]}\t{reason}", file=file)
        # Of pytest's three outcomes, the one that neither passes the test nor fails the run.
        report.outcome, report.longrepr = "skipped", (str(item.path), item.location[1] + 1, reason)
        report.is_late = True
    return report


@pytest.hookimpl(tryfirst=True)
def pytest_report_teststatus(report):
    return ("late", "L", "LATE") if getattr(report, "is_late", False) else None


def fail_as_hung(*_):
    __tracebackhide__ = True
    with tempfile.TemporaryFile("w+") as stacks:
        faulthandler.dump_traceback(stacks)
        stacks.seek(0)
        print(stacks.read())
    pytest.fail(f"the test has not ended within its limit of {LIMIT_SECONDS:g} s")


@pytest.hookimpl(wrapper=True)
def within_limit():
    """The alarm repeats, unlike that of pytest-timeout: on its way out a test may join the very thread that hangs, and
    it has to get past that to end its nodes."""
    signal.signal(signal.SIGALRM, fail_as_hung)
    signal.setitimer(signal.ITIMER_REAL, LIMIT_SECONDS, min(LIMIT_SECONDS, 60))
    try:
        return (yield)
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)


pytest_runtest_setup = pytest_runtest_call = pytest_runtest_teardown = within_limit
