"""Estimates how many bytes a schedule will take. The formula is printed with the result.

Two snapshots one interval apart show the cost of one more point: S (the newest record of each key that changed), H (the
other versions that the source still held), X (leases, users, members) and M (the manifest). With n points:

    k        points on one base: those of one day, or fewer if their S reaches 8 times the base
    y        points of the last 7 days; only these keep their history
    total    = n/k * base + (n - n/k) * S + n * (X + M) + y * H
    thinned  = the total for the last 7 days, plus one point for each earlier day. Such a point has a base, X, M, and one run that
               merges the S of the day: an updated key counts once a day, but every created or deleted key counts.

The estimate assumes that the measured interval is a usual one and that the cluster does not grow.
"""

import math
from dataclasses import dataclass, replace
from datetime import timedelta

ALL_KEPT = timedelta(days=7)
"""Points that are younger than this are not thinned, and keep their history."""

THINNED_TO = timedelta(days=1)
BASE_MAX_AGE = timedelta(hours=24)
BASE_MAX_RATIO = 8.0
"""A new base is made at this age or size, as in `repository.points.incremental.BaseRule`."""


@dataclass(frozen=True, slots=True)
class Interval:
    """The measured interval: bytes as they are stored, and the number of keys that were updated, created and deleted."""

    base: int
    state: int
    history: int
    entries: int
    manifest: int
    updated: int
    created: int
    deleted: int
    compacts: bool = False
    """Whether the source is compacted within an interval. If so, a longer interval does not have more history."""

    @property
    def each(self) -> int:
        """Bytes of one more point, with its history."""
        return self.state + self.history + self.entries + self.manifest

    def stretched(self, times: float) -> Interval:
        """An interval that is `times` as long. An updated key counts once, however often it changes."""
        changed = self.updated + self.created + self.deleted
        distinct = self.updated * min(times, 1.0) + (self.created + self.deleted) * times
        state = round(self.state * distinct / changed) if changed else self.state
        # The number of versions grows with the interval. Every version that is not the newest of its key is history.
        history = max(0, round((self.state + self.history) * times) - state)
        if self.compacts:
            history = min(history, self.history)
        return replace(
            self,
            state=state,
            history=history,
            updated=round(self.updated * min(times, 1.0)),
            created=round(self.created * times),
            deleted=round(self.deleted * times),
        )


@dataclass(frozen=True, slots=True)
class Estimate:
    """The estimate for one schedule. `total` is the number of bytes of all points.

    `thinned_points` and `thinned` are the numbers of points and bytes after old points were thinned. `longest_chain` is the
    number of bytes that the longest restore reads.
    """

    points: int
    bases: int
    total: int
    thinned_points: int
    thinned: int
    longest_chain: int

    def monthly(self, price_per_gb: float) -> float:
        """The price of all points for a month. `price_per_gb` is for 10^9 bytes and one month."""
        return self.total / 1e9 * price_per_gb


def estimate(interval: Interval, every: timedelta, keep: timedelta) -> Estimate:
    """Estimate a schedule with one point per `every`, kept for `keep`. Raises `ValueError` if `keep` is shorter than `every`."""
    if every <= timedelta(0) or keep < every:
        raise ValueError("the retention period must be at least as long as the backup interval")
    points = keep // every
    on_one_base = points_on_one_base(interval, every)
    bases = math.ceil(points / on_one_base)
    young = min(points, ALL_KEPT // every)
    bare = interval.entries + interval.manifest
    total = bases * interval.base + (points - bases) * interval.state + points * bare + young * interval.history
    days = max(0, (keep - young * every) // THINNED_TO) if every < THINNED_TO else points - young
    in_a_day = max(1, THINNED_TO // every)
    chained = min(in_a_day, on_one_base) - 1
    each_day = interval.base + (_merged(interval, chained) if chained else 0) + bare
    young_bases = math.ceil(young / on_one_base)
    thinned = young_bases * (interval.base - interval.state) + young * interval.each + days * each_day
    chain = interval.base + min(on_one_base - 1, points - 1) * interval.state + interval.history + interval.entries
    return Estimate(points, bases, total, young + days, min(thinned, total), chain)


def points_on_one_base(interval: Interval, every: timedelta) -> int:
    """How many points share a base."""
    by_age = max(1, math.ceil(BASE_MAX_AGE / every))
    by_size = by_age if not interval.state else int(BASE_MAX_RATIO * interval.base / interval.state) + 2
    return max(1, min(by_age, by_size))


def _merged(interval: Interval, intervals: int) -> int:
    """The bytes of one run that merges the state runs of `intervals` intervals."""
    changed = interval.updated + interval.created + interval.deleted
    if not changed:
        return interval.state
    distinct = interval.updated + intervals * (interval.created + interval.deleted)
    return round(interval.state * min(distinct / changed, intervals))
