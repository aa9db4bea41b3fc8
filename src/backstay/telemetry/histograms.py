"""Histograms of durations."""

from bisect import bisect_left
from collections.abc import Sequence


class Durations:
    """A histogram of durations. `bounds` are upper limits in the metric's unit, ascending."""

    __slots__ = ("bounds", "counts", "total")

    def __init__(self, bounds: Sequence[float]) -> None:
        self.bounds = tuple(bounds)
        self.counts = [0] * (len(self.bounds) + 1)
        """For each bound, the number of values up to it and above the previous bound. The last count is for all higher values."""
        self.total = 0.0
        """The sum of all values."""

    def observe(self, value: float, times: int = 1) -> None:
        """Add one value, or the same value several times."""
        self.counts[bisect_left(self.bounds, value)] += times
        self.total += value * times

    def add(self, counts: Sequence[int], total: float) -> None:
        """Add the counts of another histogram with the same bounds."""
        self.counts = [own + more for own, more in zip(self.counts, counts, strict=True)]
        self.total += total


def doubling(first: float, buckets: int) -> tuple[float, ...]:
    """The bounds of a histogram: `first`, and then always twice the previous bound, as in most of etcd's histograms."""
    return tuple(first * 2**power for power in range(buckets))
