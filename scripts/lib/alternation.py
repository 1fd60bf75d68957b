"""Measures Cairn and a peer one after the other, round after round."""

import statistics
import sys
from collections.abc import Callable
from typing import Any

Measure = Callable[[], float]


def compared(name: str, unit: str, pair: tuple[Measure, Measure], rounds: int) -> dict[str, Any]:
    """A row of medians. For times the ratio is the peer's over ours, so that more is better in all rows."""
    print(f"{name} ...", file=sys.stderr)
    figures: tuple[list[float], list[float]] = ([], [])
    for number in range(rounds):
        # Whoever comes second finds what the first has left to the disk.
        for side in (number % 2, 1 - number % 2):
            figures[side].append(pair[side]())
    ratios = [theirs / ours if unit == "ms" else ours / theirs for ours, theirs in zip(*figures, strict=True)]
    numbers = {
        "ours": statistics.median(figures[0]),
        "peer": statistics.median(figures[1]),
        "ratio": statistics.median(ratios),
        "lowest": min(ratios),
        "highest": max(ratios),
    }
    return {"row": name, "unit": unit, **{key: round(value, 3) for key, value in numbers.items()}}
