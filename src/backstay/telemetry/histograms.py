"""Histograms of durations."""

from bisect import bisect_left
from collections.abc import Sequence


class Durations:
    """A histogram of durations. `bounds` are the upper bounds of the buckets in ascending order, in the metric's unit."""

    __slots__ = ("bounds", "counts", "total")

    def __init__(self, bounds: Sequence[float]) -> None:
        self.bounds = tuple(bounds)
        self.counts = [0] * (len(self.bounds) + 1)
        """The non-cumulative count for each bucket. The last element counts the values above the highest bound."""
        self.total = 0.0
        """The sum of all observed values."""

    def observe(self, value: float, times: int = 1) -> None:
        """Record `times` observations of `value`."""
        self.counts[bisect_left(self.bounds, value)] += times
        self.total += value * times

    def add(self, counts: Sequence[int], total: float) -> None:
        """Merge in the counts and sum of another histogram with the same bounds."""
        self.counts = [own + more for own, more in zip(self.counts, counts, strict=True)]
        self.total += total


def doubling(first: float, buckets: int) -> tuple[float, ...]:
    """Return exponential bucket bounds that start at `first` and double each time, as in most of etcd's histograms."""
    return tuple(first * 2**power for power in range(buckets))
