"""Runs programs in short turns, so that all of them meet the machine in the same state.

The speed of a shared machine changes by a tenth from one second to the next, which hides any smaller difference
between two loads that follow each other.
"""

import contextlib
import itertools
import signal
import subprocess
import tempfile
import time
from collections.abc import Sequence

# No simple share of 100 ms: a machine may stall in that rhythm, and one program would get every stall.
TURN_SECONDS = 0.031


def run_in_turns(commands: Sequence[Sequence[str]], turn_seconds: float = TURN_SECONDS) -> list[str]:
    """What each command printed. One runs while the others are stopped; the turns of one that has ended stay empty."""
    with contextlib.ExitStack() as stack:
        outputs = [stack.enter_context(tempfile.TemporaryFile("w+")) for _ in commands]
        processes = []
        for command, output in zip(commands, outputs, strict=True):
            process = stack.enter_context(subprocess.Popen(command, stdout=output))
            stack.callback(process.kill)
            process.send_signal(signal.SIGSTOP)
            processes.append(process)
        # By the clock, so that a late wake-up does not add up.
        turn_ends = time.monotonic()
        for process in itertools.cycle(processes):
            if all(other.poll() is not None for other in processes):
                break
            turn_ends += turn_seconds
            process.send_signal(signal.SIGCONT)
            time.sleep(max(0, turn_ends - time.monotonic()))
            process.send_signal(signal.SIGSTOP)
        for process, output in zip(processes, outputs, strict=True):
            if process.returncode != 0:
                raise subprocess.CalledProcessError(process.returncode, process.args)
            output.seek(0)
        return [output.read() for output in outputs]
