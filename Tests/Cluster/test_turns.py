"""How the benchmarks let two loads share a machine (scripts/lib/turns.py)."""

import subprocess
import sys

import pytest
from timing import in_time
from turns import run_in_turns

# Prints the milliseconds in which it had the processor.
SPINS = """
import sys, time
end, seen = time.monotonic() + float(sys.argv[1]), set()
while (now := time.monotonic()) < end:
    seen.add(int(now * 1000))
print(*seen)
"""


def test_programs_do_not_run_at_once_and_gain_nothing_from_the_end_of_another():
    printed = run_in_turns([[sys.executable, "-c", SPINS, seconds] for seconds in ("0.5", "2")])
    short, long = (set(text.split()) for text in printed)
    assert short
    assert long
    in_time(len(short & long) < len(short) / 3, "they ran at once")
    in_time(len(long) < 1_500, "one took the turns of the other")


def test_a_program_that_fails_is_reported():
    with pytest.raises(subprocess.CalledProcessError):
        run_in_turns([["true"], ["false"]])
