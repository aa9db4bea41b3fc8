"""Defines tiers: the four built-in ones, and the type for a tier that a user defines.

A tier states how often a run starts, how long its points are kept, how long a restore may take (RTO) and how much may be
lost (RPO). `schedule` computes the starting times of a tier, and `retention` uses `Tier.retention` to decide which points stay.
Other modules measure whether the promise is kept.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import timedelta
from types import MappingProxyType

from backstay.policy.retention.periods import Period
from backstay.policy.retention.policy import Policy, Rule
from backstay.runtime.quick_dataclass import dataclass

EVERY_POINT_WITHIN = timedelta(days=7)
"""Every point that is younger than this is kept."""
SHORTEST_RPO = timedelta(minutes=5)
"""A shorter RPO leaves no time to start and finish a run."""


@dataclass(frozen=True, slots=True)
class Tier:
    """A promise to a cluster. Raises `ValueError` with the reason if its values contradict each other.

    `archive`: for how long any second can be restored; None without an archive.
    """

    name: str
    every: Period
    keep: Period
    rto: Period
    rpo: Period
    archive: Period | None = None

    def __post_init__(self) -> None:
        if self.rpo.length < SHORTEST_RPO:
            raise ValueError(
                f"an RPO of {self.rpo} is too short: the shortest is {SHORTEST_RPO // timedelta(minutes=1)}m"
            )
        if self.every.length > self.rpo.length:
            raise ValueError(f"a backup every {self.every} cannot meet an RPO of {self.rpo}")
        if self.keep.length < self.every.length:
            raise ValueError(f"backups are kept for {self.keep}, but the next backup is made only after {self.every}")
        if self.archive is not None and self.archive.length > self.keep.length:
            raise ValueError(
                f"an archive of {self.archive} needs backups that are kept for {self.archive}, "
                f"but they are kept for only {self.keep}"
            )

    @property
    def retention(self) -> Policy:
        """The retention policy of this tier."""
        return retention_of(self.every, self.keep, self.archive)


def retention_of(every: Period, keep: Period, archive: Period | None = None) -> Policy:
    """The policy that keeps one point per period `every` for the time `keep`, and all of the youngest points with their history.

    Within the time of the `archive`, no point is deleted: a restore of a moment between two points needs both.
    """
    youngest = EVERY_POINT_WITHIN if archive is None else max(EVERY_POINT_WITHIN, archive.length)
    return Policy((Rule(every, keep),), all_within=min(youngest, keep.length))


def _tier(name: str, *, every: str, keep: str, rto: str, rpo: str) -> Tier:
    return Tier(name, Period.parse(every), Period.parse(keep), Period.parse(rto), Period.parse(rpo))


BUILT_IN: Mapping[str, Tier] = MappingProxyType(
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
