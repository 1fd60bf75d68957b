"""How slow this machine's processors are just now, for checks whose bounds are times."""

import time

# What the loop below takes on a usual server.
USUAL_SECONDS = 0.08
FACTOR_MAX = 3.0


def slowness() -> float:
    """A factor for such a bound: 1 on a usual machine and on any that is faster."""
    began = time.thread_time()
    sum(number * number for number in range(1_000_000))
    return min(max((time.thread_time() - began) / USUAL_SECONDS, 1.0), FACTOR_MAX)
