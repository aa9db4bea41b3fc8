"""Defines tiers: the four built-in ones, and the type for a tier that a user defines.

A tier states how often a run starts, how long its points are kept, how long a restore may take (RTO) and how much may be
lost (RPO). `schedule` computes the starting times of a tier, and `retention` uses `Tier.retention` to decide which points stay.
Other modules measure whether the promise is kept.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import UTC, timedelta, tzinfo

from backstay.policy.retention.periods import Period
from backstay.policy.retention.policy import DAY, DEFAULT, Count, Policy, Rule
lazy from backstay.policy.cron_schedule import CronSchedule

EVERY_POINT_WITHIN = timedelta(days=7)
"""Every point that is younger than this is kept."""
SHORTEST_RPO = timedelta(minutes=5)
"""A shorter RPO leaves no time to start and finish a run."""


@dataclass(frozen=True, slots=True)
class Thinning:
    """The backups that a tier keeps if it does not keep all for one time: by `rules`, by `counts`, and the `last` ones."""

    rules: tuple[Rule, ...] = ()
    counts: tuple[Count, ...] = ()
    last: int = 0

    def reach(self, every: Period) -> Period:
        """How far back the kept backups reach if one is made `every` so often."""
        spans = [rule.within for rule in self.rules] + [count.within for count in self.counts]
        return max([*spans, Period(every.count * max(self.last, 1), every.unit)], key=lambda period: period.length)

    def __str__(self) -> str:
        rules = (f"one per {rule.every} for {rule.within}" for rule in self.rules)
        return ", ".join([*([f"the last {self.last}"] if self.last else ()), *rules, *map(str, self.counts)])


@dataclass(frozen=True, slots=True)
class Tier:
    """A promise to a cluster. Raises `ValueError` with the reason if its values contradict each other.

    `archive`: for how long any second can be restored; None without an archive. With a `schedule`, `every` is its shortest pause.
    With `thinning`, `keep` is its reach. Days, weeks and months begin in `zone`.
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
    """For how long the runs of a timer keep every change. It comes from `keep_changes` of a cluster."""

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
        """This tier with changes for `period`, but for no longer than their backups. An `archive` already has every change."""
        if self.archive is not None:
            return self
        return replace(self, changes=min(period, self.keep, key=lambda one: one.length))

    @property
    def archived_for(self) -> Period | None:
        """For how long every change is kept, by a service or by a timer."""
        return self.archive or self.changes

    @property
    def retention(self) -> Policy:
        """The retention policy of this tier."""
        thinning = self.thinning
        if thinning is None:
            return retention_of(self.every, self.keep, self.archived_for, self.zone)
        # A rule such as 1h:2d must be able to take effect, and a count promises no more than its backups.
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
        """Which backups are kept, in a few words."""
        return str(self.thinning or self.keep)


def retention_of(every: Period, keep: Period, archive: Period | None = None, zone: tzinfo = UTC) -> Policy:
    """The policy that keeps one point per period `every` for the time `keep`, and all of the youngest points with their history.

    Within the time of the `archive`, no point is deleted: a restore of a moment between two points needs both.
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
"""The tiers that need no definition, weakest first."""
