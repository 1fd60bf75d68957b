"""Runs a program of Swift Testing within a time limit, and names the tests that had not ended when it ran out.

usage: swift_tests.py SECONDS PROGRAM [ARGUMENT...]

The trait `.timeLimit` would have to stand on every suite, and it only cancels a task: a test in an endless loop or in a
system call would go on.
"""

import json
import subprocess
import sys
import tempfile
from collections.abc import Iterable


def unfinished_tests(records: Iterable[str]) -> list[str]:
    """The test functions that an event stream starts and does not end."""
    running: set[str] = set()
    for record in records:
        # The program may have been killed in the middle of its last line.
        if not record.endswith("\n"):
            break
        event = json.loads(record)["payload"]
        if event.get("kind") == "testStarted":
            running.add(event["testID"])
        elif event.get("kind") == "testEnded":
            running.discard(event["testID"])
    # A suite's identifier has no parameter list.
    return sorted(test for test in running if "(" in test)


def main(seconds: float, program: list[str]) -> int:
    with tempfile.NamedTemporaryFile("r") as events:
        options = ["--testing-library", "swift-testing", "--event-stream-output-path", events.name]
        try:
            return subprocess.run([*program, *options], timeout=seconds, check=False).returncode
        except subprocess.TimeoutExpired:
            for test in unfinished_tests(events):
                print(f"error: {test} has not ended")
            print(f"error: the tests were stopped at their limit of {seconds:g} s")
            return 1


if __name__ == "__main__":
    sys.exit(main(float(sys.argv[1]), sys.argv[2:]))
