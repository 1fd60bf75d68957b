"""Says whether a build has lost against the one before it, as far as the noise of a machine lets one tell."""

import enum
import itertools
import math
import statistics
from collections.abc import Mapping, Sequence
from typing import NamedTuple

# What a row has to keep of the build before.
SHARE_MIN = 0.97
# How often the true ratio may lie beyond each end of an interval.
RISK = 0.05


class Verdict(enum.StrEnum):
    KEPT = "kept"
    LOST = "lost"
    UNDECIDED = "undecided"


class Estimate(NamedTuple):
    ratio: float
    lowest: float
    highest: float

    @property
    def verdict(self) -> Verdict:
        if self.lowest >= SHARE_MIN:
            return Verdict.KEPT
        return Verdict.LOST if self.highest < SHARE_MIN else Verdict.UNDECIDED


def unlikely_rank_sums(pairs: int) -> int:
    """How many of the smallest sums of Wilcoxon's signed ranks have a chance of at most RISK together."""
    ways = [1]
    for rank in range(1, pairs + 1):
        ways = [left + taken for left, taken in zip(ways + [0] * rank, [0] * rank + ways, strict=True)]
    return sum(total / 2**pairs <= RISK for total in itertools.accumulate(ways))


def estimate(ratios: Sequence[float]) -> Estimate:
    """That of Hodges and Lehmann, over logarithms: a round in which the machine stalled hardly moves it."""
    means = sorted(math.sqrt(one * other) for one, other in itertools.combinations_with_replacement(ratios, 2))
    cut = unlikely_rank_sums(len(ratios))
    lowest, highest = (means[cut - 1], means[-cut]) if cut else (0, math.inf)
    return Estimate(statistics.median(means), lowest, highest)


def print_verdicts(rows: Mapping[str, Sequence[float]]) -> None:
    """rows: for each the ratios of its pairs of measurements, above 1 where this build is better."""
    estimates = {name: estimate(ratios) for name, ratios in rows.items()}
    width = max(map(len, estimates))
    print(f"\nDoes a row keep {SHARE_MIN:.0%} of the build before? Ratios with their {1 - 2 * RISK:.0%} intervals:\n")
    for name, found in estimates.items():
        interval = f"{found.lowest:.2f} to {found.highest:.2f}" if found.highest < math.inf else "too few rounds"
        print(f"{name:<{width}}  {found.ratio:5.2f}  {interval:>14}  {found.verdict}")
    verdicts = [found.verdict for found in estimates.values()]
    print("\n" + ", ".join(f"{verdicts.count(verdict)} {verdict}" for verdict in Verdict) + "\n")
