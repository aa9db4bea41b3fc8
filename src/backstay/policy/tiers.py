"""Defines the `Tier` type and the four built-in tiers.

A tier specifies the backup frequency, the retention period, the RTO and the RPO. `schedule` calculates a tier's start
times, and `retention` uses `Tier.retention` to decide which backups to keep. Other modules measure whether the
objectives are met.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import UTC, timedelta, tzinfo

from backstay.policy.retention.periods import Period
from backstay.policy.retention.policy import DAY, DEFAULT, Count, Policy, Rule
lazy from backstay.policy.cron_schedule import CronSchedule

EVERY_POINT_WITHIN = timedelta(days=7)
"""The default period for which every backup is retained. A tier's retention and archive settings can change it."""
SHORTEST_RPO = timedelta(minutes=5)
"""The minimum RPO. A shorter RPO would not leave enough time to start and finish a backup."""


@dataclass(frozen=True, slots=True)
class Thinning:
    """Retention settings that keep fewer backups as the backups get older.

    * `rules` are the rules that apply for a given duration.
    * `counts` are the rules that keep a given number of backups, such as `7 daily`.
    * `last` is the number of most recent backups to keep.
    """

    rules: tuple[Rule, ...] = ()
    counts: tuple[Count, ...] = ()
    last: int = 0

    def reach(self, every: Period) -> Period:
        """Return the time span that the retained backups cover if backups are taken at intervals of `every`."""
        spans = [rule.within for rule in self.rules] + [count.within for count in self.counts]
        return max([*spans, Period(every.count * max(self.last, 1), every.unit)], key=lambda period: period.length)

    def __str__(self) -> str:
        rules = (f"one per {rule.every} for {rule.within}" for rule in self.rules)
        return ", ".join([*([f"the last {self.last}"] if self.last else ()), *rules, *map(str, self.counts)])


@dataclass(frozen=True, slots=True)
class Tier:
    """A named backup policy that defines a schedule, retention, RTO and RPO. Raises `ValueError` if the settings are
    inconsistent.

    `archive` is the point-in-time recovery window, or None if the tier does not set one. If `schedule` is set, `every`
    is its shortest interval. If `thinning` is set, `keep` is the time span that it covers. Days, weeks and months are
    calculated in `zone`.
    """

    name: str
    every: Period
    keep: Period
    rto: Period
    rpo: Period
    archive: Period | None = None
    schedule: CronSchedule | None = None
    thinning: Thinning | None = None
    zone: tzinfo = UTC
    changes: Period | None = None
    """The retention period for changes archived by the timer, taken from the cluster's `keep_changes` setting."""

    def __post_init__(self) -> None:
        if self.rpo.length < SHORTEST_RPO:
            raise ValueError(
                f"an RPO of {self.rpo} is too short; the minimum is {SHORTEST_RPO // timedelta(minutes=1)}m"
            )
        if self.schedule is not None and self.schedule.longest_pause >= self.rpo.length:
            pause = Period.of(self.schedule.longest_pause)
            raise ValueError(
                f"the schedule cannot meet an RPO of {self.rpo} because its backups are up to {pause} apart"
            )
        if self.every.length > self.rpo.length:
            raise ValueError(f"a backup every {self.every} cannot meet an RPO of {self.rpo}")
        if self.keep.length < self.every.length:
            raise ValueError(
                f"backups are kept for {self.keep}, which is shorter than the backup interval of {self.every}"
            )
        if self.archive is not None and self.archive.length > self.keep.length:
            raise ValueError(
                f"backups must be kept at least as long as the change archive ({self.archive}), because restoring "
                f"from the archive requires a backup. Set the retention period to {self.archive} or more instead of "
                f"{self.keep}"
            )

    def keeping_changes(self, period: Period) -> Tier:
        """Return a copy of the tier that retains archived changes for `period`, but no longer than it retains backups.
        If the tier already has its own `archive` setting, it is returned unchanged.
        """
        if self.archive is not None:
            return self
        return replace(self, changes=min(period, self.keep, key=lambda one: one.length))

    @property
    def archived_for(self) -> Period | None:
        """The retention period of the change archive, whether archiving runs as a service or periodically from the timer."""
        return self.archive or self.changes

    @property
    def retention(self) -> Policy:
        """The retention policy of this tier."""
        thinning = self.thinning
        if thinning is None:
            return retention_of(self.every, self.keep, self.archived_for, self.zone)
        # Choose how long every backup is kept before thinning starts. This period is shortened if a rule such as
        # `1h:2d` ends earlier. If there are only count-based rules, it is one day, because such rules do not promise to
        # keep every recent backup. In either case, it is at least as long as the change archive's retention period.
        youngest = (
            min([EVERY_POINT_WITHIN, *(rule.within.length for rule in thinning.rules)]) if thinning.rules else DAY
        )
        return Policy(
            thinning.rules,
            all_within=max(youngest, DAY, DAY if self.archived_for is None else self.archived_for.length),
            minimum_points=thinning.last or DEFAULT.minimum_points,
            zone=self.zone,
            counts=thinning.counts,
        )

    @property
    def kept(self) -> str:
        """A short description of which backups the tier retains."""
        return str(self.thinning or self.keep)


def retention_of(every: Period, keep: Period, archive: Period | None = None, zone: tzinfo = UTC) -> Policy:
    """Build a retention policy that keeps one backup per interval (`every`) for the period `keep`. It also keeps all
    recent backups, including their revision history.

    `archive` is the period covered by the change archive. All its backups are kept, up to `keep`, because restoring to
    a time between two backups requires both.
    """
    youngest = EVERY_POINT_WITHIN if archive is None else max(EVERY_POINT_WITHIN, archive.length)
    return Policy((Rule(every, keep),), all_within=min(youngest, keep.length), zone=zone)


def _tier(name: str, *, every: str, keep: str, rto: str, rpo: str) -> Tier:
    return Tier(name, Period.parse(every), Period.parse(keep), Period.parse(rto), Period.parse(rpo))


BUILT_IN: Mapping[str, Tier] = frozendict(
    {
        tier.name: tier
        for tier in (
            _tier("development", every="1d", keep="7d", rto="2h", rpo="24h"),
            _tier("staging", every="6h", keep="14d", rto="1h", rpo="6h"),
            _tier("production", every="1h", keep="30d", rto="15m", rpo="1h"),
            _tier("critical", every="15m", keep="90d", rto="5m", rpo="15m"),
        )
    }
)
"""The built-in tiers, from least to most strict."""
