"""A cluster's backup objectives and intervals: the settings of its tier, and how often its backups are verified.

Most intervals can be shortened in a demo.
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
"""Restore tests and the deletion of expired backups are considered overdue after this many `rebuild_every` intervals."""
VERIFIED_WITHIN = timedelta(days=30)
MAX_WAIT = timedelta(hours=1)
MIN_WAIT = timedelta(seconds=10)
LEAST_REACH = timedelta(seconds=5)
PROBLEM_RECHECK_INTERVAL = timedelta(minutes=10)
"""How often `backstay run` rechecks an open backup problem to see whether it has been resolved."""


def report_lifetime(rpo: timedelta) -> timedelta:
    """Return how long problems logged by another host remain valid. Active hosts refresh most of them before they expire."""
    return min(rpo, timedelta(days=1)) + 2 * PROBLEM_RECHECK_INTERVAL


@dataclass(frozen=True, slots=True)
class Promised:
    """The backup objectives and intervals of one cluster.

    `check_every` is how often backups are verified and expired ones are marked for deletion. `catch_up` normally limits
    the delay before a failed destination is retried while another is up to date. `rebuild_every` is how often the
    newest backup is rebuilt to measure the RTO. `verified_within` is the maximum time for which a backup may go
    unverified.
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
    """The backup intervals of destinations that are backed up less often than the tier requires."""
    has_archive: bool = False
    """Whether changes are also archived to the repositories continuously, within seconds."""
    is_own_tier: bool = False
    """Whether the tier (backup policy) is defined in backstay.toml rather than built in. With such a tier, an RTO that
    no restore test has measured is reported as a problem from the first day.
    """
    schedule: CronSchedule | None = None
    """The cron schedule for backups, if any. When it is set, `every` is the shortest interval between scheduled times."""
    maintains: bool = False
    """Whether the agent also runs restore tests and deletes expired backups."""
    changes_kept: timedelta | None = None
    """The retention period for changes that scheduled runs archive, or None if they do not archive changes. This
    archiving is best-effort, unlike the continuous archiving that `has_archive` indicates.
    """

    def scheduled(self, copy: str, last: datetime) -> datetime:
        """Return the time of a destination's next backup according to the cron schedule. `last` is the time of its
        previous backup.
        """
        assert self.schedule is not None
        is_slower = self.every_of(copy) > self.every
        return self.schedule.after(last + self.every_of(copy) - self.every / 2 if is_slower else last)

    def next_backup(self, copy: str, last: datetime) -> datetime:
        """Return the time of a destination's next backup after the one at `last`, assuming no failures."""
        return last + self.interval_of(copy) if self.schedule is None else self.scheduled(copy, last)

    def every_of(self, copy: str) -> timedelta:
        """Return the configured backup interval of a destination."""
        return max(self.paces.get(copy, self.every), self.every)

    def rpo_of(self, copy: str) -> timedelta:
        """Return the RPO of a single destination. The cluster's RPO is determined by its most up-to-date destination."""
        if self.schedule is not None and self.every_of(copy) > self.every:
            return self.every_of(copy) + self.rpo
        return max(self.paces.get(copy, self.rpo), self.rpo)

    def interval_of(self, copy: str) -> timedelta:
        """Return the time between two backups to a destination, assuming no failures."""
        if self.schedule is not None:
            return self.every_of(copy)
        return usual_interval(self.every_of(copy), self.rpo_of(copy), self.timing)

    def tolerance_of(self, copy: str) -> timedelta:
        """Return how far a destination's newest backup can lag behind another destination's before it is considered to
        have missed a backup.
        """
        # Allow for scheduled runs starting slightly late, and for the hour lost when daylight saving time begins.
        return self.interval_of(copy) * (1 if self.schedule is None else 0.9)

    @property
    def interval(self) -> timedelta:
        """The time between two backups, assuming no failures."""
        return self.every if self.schedule is not None else usual_interval(self.every, self.rpo, self.timing)

    @property
    def reach(self) -> timedelta:
        """The timeout for a destination's first response. It is short because backups to the other destinations are
        delayed in the meantime.
        """
        usual = min(self.timing.usual_allowance, self.rpo / 10)
        return max(usual / 6, LEAST_REACH)

    @property
    def copy_timeout(self) -> timedelta:
        """How long a scheduled run waits for its slowest destination. The limit is derived from the RPO, so that a slow
        destination does not hold up the next run for too long.
        """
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
    """Build the backup objectives, such as the RPO and RTO, for `tier`.

    To speed up a demo, the intervals are divided by `times`, but the retention period is not. `paces` contains the
    intervals of destinations that are backed up less often than the tier requires.
    """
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
