"""The promised intervals of one cluster: those of its tier, and how often its backups are verified.

A demonstration can shorten all intervals.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from backstay.policy.cron_schedule import CronSchedule
from backstay.policy.retention.policy import Policy
from backstay.policy.schedule import Timing, usual_interval
from backstay.policy.tiers import BUILT_IN, Tier

CHECK_EVERY = timedelta(hours=6)
CATCH_UP = timedelta(hours=1)
REBUILD_EVERY = timedelta(hours=24)
OVERDUE_AFTER = 3
"""Drills and deletions are overdue after so many times `rebuild_every`."""
VERIFIED_WITHIN = timedelta(days=30)
MAX_WAIT = timedelta(hours=1)
MIN_WAIT = timedelta(seconds=10)
LEAST_REACH = timedelta(seconds=5)
PROBLEM_RECHECK_INTERVAL = timedelta(minutes=10)
"""While the backups have a trouble, `run` checks this often whether it has ended."""


def report_lifetime(rpo: timedelta) -> timedelta:
    """How long the troubles count that another host has recorded. A host that is still there renews them sooner."""
    return min(rpo, timedelta(days=1)) + 2 * PROBLEM_RECHECK_INTERVAL


@dataclass(frozen=True, slots=True)
class Promised:
    """The promised intervals of one cluster.

    `check_every` is how often points are verified and old ones marked. `catch_up` is the longest pause before a failed
    copy is tried again while others are up to date. `rebuild_every` is how often the newest point is rebuilt, which
    measures the RTO. `verified_within` is the longest time without a verification of a point.
    """

    cluster: str
    site: str
    every: timedelta
    rpo: timedelta
    rto: timedelta
    keep: timedelta
    retention: Policy
    timing: Timing = field(default_factory=Timing)
    check_every: timedelta = CHECK_EVERY
    catch_up: timedelta = CATCH_UP
    rebuild_every: timedelta = REBUILD_EVERY
    verified_within: timedelta = VERIFIED_WITHIN
    paces: Mapping[str, timedelta] = field(default_factory=dict)
    """The intervals of copies that get backups less often than the tier requires."""
    has_archive: bool = False
    """Whether repositories also get every change within seconds."""
    is_own_tier: bool = False
    """Whether the tier is defined in backstay.toml. Then its RTO must be measured from the first day."""
    schedule: CronSchedule | None = None
    """The fixed times of the backups. With them, `every` is their shortest pause."""
    maintains: bool = False
    """Whether the agent also drills and deletes."""
    changes_kept: timedelta | None = None
    """For how long the runs keep every change; None if they do not. Nothing is promised about that, unlike `has_archive`."""

    def scheduled(self, copy: str, last: datetime) -> datetime:
        """The time in `schedule` at which a copy gets its next point after one at `last`."""
        assert self.schedule is not None
        is_slower = self.every_of(copy) > self.every
        return self.schedule.after(last + self.every_of(copy) - self.every / 2 if is_slower else last)

    def next_backup(self, copy: str, last: datetime) -> datetime:
        """When a copy gets its next point after one at `last`, while nothing fails."""
        return last + self.interval_of(copy) if self.schedule is None else self.scheduled(copy, last)

    def every_of(self, copy: str) -> timedelta:
        """How often a copy should get a point."""
        return max(self.paces.get(copy, self.every), self.every)

    def rpo_of(self, copy: str) -> timedelta:
        """The RPO of this copy alone. The RPO of the cluster is that of its freshest copy."""
        if self.schedule is not None and self.every_of(copy) > self.every:
            return self.every_of(copy) + self.rpo
        return max(self.paces.get(copy, self.rpo), self.rpo)

    def interval_of(self, copy: str) -> timedelta:
        """The time between two points of a copy while nothing fails."""
        if self.schedule is not None:
            return self.every_of(copy)
        return usual_interval(self.every_of(copy), self.rpo_of(copy), self.timing)

    def tolerance_of(self, copy: str) -> timedelta:
        """A copy has missed a backup if its newest one is so much older than that of another copy."""
        # Scheduled runs start a little late, and one night of the year is an hour shorter.
        return self.interval_of(copy) * (1 if self.schedule is None else 0.9)

    @property
    def interval(self) -> timedelta:
        """The time between two backups while nothing fails."""
        return self.every if self.schedule is not None else usual_interval(self.every, self.rpo, self.timing)

    @property
    def reach(self) -> timedelta:
        """How long to wait for the first answer of a place. This is short, because the backups at other places wait meanwhile."""
        usual = min(self.timing.usual_allowance, self.rpo / 10)
        return max(usual / 6, LEAST_REACH)

    @property
    def copy_timeout(self) -> timedelta:
        """How long a run waits for its slowest copy. The run must end before the next one is due."""
        return max(min(self.rpo / 2, MAX_WAIT), MIN_WAIT)


def promised(
    cluster: str,
    site: str,
    tier: Tier,
    times: float = 1,
    paces: Mapping[str, timedelta] | None = None,
    *,
    maintains: bool = False,
) -> Promised:
    """The intervals of `tier`, divided by `times` for a demonstration. Retention is not scaled. `paces` is as in `Promised`."""
    return Promised(
        cluster=cluster,
        site=site,
        every=tier.every.length / times,
        rpo=tier.rpo.length / times,
        rto=tier.rto.length / times,
        keep=tier.keep.length,
        retention=tier.retention,
        timing=Timing().faster(times),
        check_every=CHECK_EVERY / times,
        catch_up=CATCH_UP / times,
        rebuild_every=REBUILD_EVERY / times,
        verified_within=VERIFIED_WITHIN / times,
        paces={name: every / times for name, every in (paces or {}).items()},
        has_archive=tier.archive is not None,
        is_own_tier=tier.name not in BUILT_IN,
        schedule=tier.schedule,
        maintains=maintains,
        changes_kept=None if tier.changes is None else tier.changes.length,
    )
