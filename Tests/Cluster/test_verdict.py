"""What the benchmarks conclude from noisy rounds (scripts/lib/verdict.py)."""

import random

import pytest
from verdict import Verdict, estimate, unlikely_rank_sums


@pytest.mark.parametrize(("pairs", "critical"), [(5, 0), (6, 2), (10, 10), (20, 60)])
def test_rank_sums_are_those_of_the_signed_rank_test(pairs, critical):
    assert unlikely_rank_sums(pairs) == critical + 1


@pytest.mark.parametrize(("ratios", "verdict"), [
    ([2, 2, 2, 2], Verdict.UNDECIDED),
    ([0.98, 0.99, 1, 1.01, 1.02], Verdict.KEPT),
    ([0.91, 0.92, 0.93, 0.94, 0.95], Verdict.LOST),
    ([0.8, 0.9, 1, 1.1, 1.2], Verdict.UNDECIDED),
    ([0.1] + [1] * 11, Verdict.KEPT),
])
def test_a_verdict_says_no_more_than_the_rounds(ratios, verdict):
    assert estimate(ratios).verdict == verdict


def test_nine_intervals_of_ten_hold_the_true_ratio():
    noise = random.Random(24)
    estimates = [estimate([0.9 * noise.lognormvariate(0, 0.2) for _ in range(12)]) for _ in range(1000)]
    assert 880 <= sum(found.lowest <= 0.9 <= found.highest for found in estimates) <= 940
