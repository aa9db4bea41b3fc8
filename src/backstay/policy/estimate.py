"""Estimates the storage that a backup schedule will use. The formula is printed with the result.

Two snapshots taken one interval apart give the size of an incremental backup: S (the latest record of each changed
key), H (the other versions that the source still retained), X (leases, users and members) and M (the backup manifest).
For n backups:

    k        backups per base (full backup): one day's worth, or fewer if their total S reaches 8 times the base
    y        backups from the last 7 days, which are the only ones that keep their history
    total    = n/k * base + (n - n/k) * S + n * (X + M) + y * H
    thinned  = the total for the last 7 days plus one backup for each earlier day. Such a backup consists of a base,
               X, M and one data file that merges the day's S, in which an updated key counts once and every
               created or deleted key counts.

The estimate assumes that the measured interval is typical and that the cluster does not grow.
"""

import math
from dataclasses import dataclass, replace
from datetime import timedelta

ALL_KEPT = timedelta(days=7)
"""The age below which backups are not thinned and keep their revision history."""

THINNED_TO = timedelta(days=1)
BASE_MAX_AGE = timedelta(hours=24)
BASE_MAX_RATIO = 8.0
"""The limits that trigger a new full backup: the age of the last one, and the size of the incremental backups relative
to it. They match `repository.points.incremental.BaseRule`.
"""


@dataclass(frozen=True, slots=True)
class Interval:
    """Measurements for one backup interval: stored sizes in bytes, and the numbers of keys that were updated, created
    and deleted.
    """

    base: int
    state: int
    history: int
    entries: int
    manifest: int
    updated: int
    created: int
    deleted: int
    compacts: bool = False
    """Whether etcd is compacted between two consecutive backups. If so, compaction limits the revision history in each
    backup, and a longer backup interval does not increase it.
    """

    @property
    def each(self) -> int:
        """The size in bytes of one incremental backup, including its revision history."""
        return self.state + self.history + self.entries + self.manifest

    def stretched(self, times: float) -> Interval:
        """Extrapolate the measurements to an interval that is `times` as long. An updated key is counted once, however
        often it changes.
        """
        changed = self.updated + self.created + self.deleted
        distinct = self.updated * min(times, 1.0) + (self.created + self.deleted) * times
        state = round(self.state * distinct / changed) if changed else self.state
        # The amount of data written is proportional to the backup interval. Subtract the latest version of each key to
        # get the size of the revision history.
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
    """The storage estimate for a schedule. `total` is the size of all backups in bytes.

    `thinned_points` and `thinned` are the number of backups and their size after old backups have been thinned.
    `longest_chain` is the maximum number of bytes that a restore reads.
    """

    points: int
    bases: int
    total: int
    thinned_points: int
    thinned: int
    longest_chain: int

    def monthly(self, price_per_gb: float) -> float:
        """Return the monthly cost of storing all backups. `price_per_gb` is the price per 10^9 bytes per month."""
        return self.total / 1e9 * price_per_gb


def estimate(interval: Interval, every: timedelta, keep: timedelta) -> Estimate:
    """Estimate the storage for backups that are taken at intervals of `every` and retained for `keep`. Raises
    `ValueError` if `keep` is shorter than `every`.
    """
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
    """Return the number of backups that share one full backup as their base."""
    by_age = max(1, math.ceil(BASE_MAX_AGE / every))
    by_size = by_age if not interval.state else int(BASE_MAX_RATIO * interval.base / interval.state) + 2
    return max(1, min(by_age, by_size))


def _merged(interval: Interval, intervals: int) -> int:
    """Estimate the size in bytes of a data file that merges the changes from `intervals` backup intervals."""
    changed = interval.updated + interval.created + interval.deleted
    if not changed:
        return interval.state
    distinct = interval.updated + intervals * (interval.created + interval.deleted)
    return round(interval.state * min(distinct / changed, intervals))
