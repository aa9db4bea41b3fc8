"""The input to retention decisions: backups, their corrected timestamps and groups of related lineages (chains of
backups).

The clock of the host that took a backup can be wrong, so the backup's signed timestamp is corrected. The corrected time
is at most five minutes later than the storage service's timestamp, and is then raised if necessary to the time of the
previous backup. The exception is a few backups that are dated later than many of their successors: these are treated as
misdated and do not affect the successors' times.

A backup that is dated in the future is retained and does not make other backups appear old.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from backstay.formats.assessment import NOT_ASSESSED, Assessment

STORAGE_TOLERANCE = timedelta(minutes=5)


@dataclass(frozen=True, slots=True)
class Point:
    """A committed backup, as seen by the retention rules. `verified` is the highest verification level that it has
    passed, or -1 if it has not been verified.

    `stored` is the storage service's timestamp and `keys` is the number of etcd keys; either is None if unknown.
    `parent` is the lineage that this backup's lineage continues, or empty if there is none. If a repair created this
    backup to replace a lost one, `replaces_in` is the lost backup's lineage.
    """

    lineage: str
    sequence: int
    cluster: str
    signed: datetime
    stored: datetime | None = None
    verified: int = -1
    keys: int | None = None
    parent: str = ""
    replaces_in: str = ""
    assessment: Assessment = NOT_ASSESSED
    is_extra: bool = False
    """Whether the backup's manifest identifies it as an extra backup."""

    @property
    def may_displace(self) -> bool:
        """Whether this backup can cause older backups to expire. Replacement backups cannot, because any writer can
        claim to replace a backup. Stale backups cannot either, because they may contain older data.
        """
        return not (self.replaces_in or self.assessment.is_stale)

    @property
    def history(self) -> str:
        """The lineage that the backup's data belongs to. For a replacement backup, this is the lineage of the backup
        that it replaces.
        """
        return self.replaces_in or self.lineage

    @property
    def id(self) -> str:
        """The backup ID, as used on the command line."""
        return f"{self.lineage}-{self.sequence}"


def corrected_times(points: Iterable[Point]) -> Mapping[str, datetime]:
    """Return the corrected timestamp of each backup, keyed by ID. Within a lineage, timestamps do not decrease, except
    after a backup that is identified as misdated.
    """
    times: dict[str, datetime] = {}
    ordered = sorted(points, key=lambda backup: (backup.lineage, backup.sequence))
    for lineage in grouped(ordered, lambda point: point.lineage).values():
        dated = [_dated(point) for point in lineage]
        misdated = _misdated(dated)
        latest = min(dated)
        for number, point in enumerate(lineage):
            times[point.id] = max(dated[number], latest)
            if number not in misdated:
                latest = times[point.id]
    return times


def _dated(point: Point) -> datetime:
    return point.signed if point.stored is None else min(point.signed, point.stored + STORAGE_TOLERANCE)


def _misdated(times: Sequence[datetime]) -> set[int]:
    """Return the indices of timestamps that came from a clock that was ahead. A sequence of timestamps is considered
    wrong if it is followed by a longer sequence of earlier timestamps.
    """
    misdated: set[int] = set()
    for step in range(1, len(times)):
        first = step
        while first and times[first - 1] > times[step]:
            first -= 1
        ahead = range(first, step)
        following = times[step : step + len(ahead) + 1]
        if ahead and len(following) > len(ahead) and max(following) < min(times[first:step]):
            misdated.update(ahead)
    return misdated


def grouped(points: Iterable[Point], of: Callable[[Point], str]) -> Mapping[str, Sequence[Point]]:
    """Group backups by the key that `of` returns, preserving their order."""
    found: dict[str, list[Point]] = {}
    for point in points:
        found.setdefault(of(point), []).append(point)
    return found


def families(points: Sequence[Point]) -> list[set[str]]:
    """Group lineages (chains of backups) into continuous histories. Each group contains a lineage that has no
    successor, together with all of its ancestors.

    If two lineages continue the same parent, both groups contain the parent, so the retention rules keep both branches.
    """
    parents = {point.history: "" for point in points}
    for point in points:
        if point.parent and not point.replaces_in:
            parents[point.lineage] = point.parent
    found = []
    for tip in sorted(set(parents) - set(parents.values())) or sorted(parents):
        family, at = set[str](), tip
        while at in parents and at not in family:
            family.add(at)
            at = parents[at]
        found.append(family)
    return found
