"""A pytest plugin that adds the ends of the nodes' logs to the report of a test that has failed.

Each line begins with `log| `, by which `scripts/test` finds it again for the last lines of its run."""

import collections
import pathlib

import pytest

LINES_PER_NODE = 12

folders = set()
# Of the clusters that the running test has removed already.
kept = []


def watch(folder):
    """Names the folder of a cluster, which has a `node-N/log` for each node."""
    folders.add(folder)


def keep(folder):
    """Reads the logs of a cluster that is about to be removed: a test does that before its failure is reported."""
    folders.discard(folder)
    kept.extend(ends_of(pathlib.Path(folder).glob("node-*/log")))


def ends_of(logs):
    for log in sorted(logs):
        with log.open(errors="replace") as lines:
            # A busy node writes so many of these that they would push out what tells why it failed.
            end = collections.deque((line for line in lines if "slow operation" not in line), LINES_PER_NODE)
        yield from (f"{log.parent.name}: {line.rstrip()[:400]}" for line in end)


def pytest_runtest_logstart():
    kept.clear()


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.failed:
        logs = [log for folder in folders for log in pathlib.Path(folder).glob("node-*/log")]
        # Pages and runs of scripts/faults have their clusters there.
        if own := getattr(item, "funcargs", {}).get("tmp_path"):
            logs += own.rglob("node-*/log")
        if lines := [*kept, *ends_of(logs)]:
            text = "\n".join(f"log| {line}" for line in [f"== {item.name}", *lines])
            report.sections.append(("the nodes' logs", text))
    return report
