"""The input to retention decisions: backups, their corrected timestamps and groups of related backup chains (lineages).

The clock of the host that took a backup can be wrong, so the backup's signed timestamp is corrected in two steps:

1. It is capped at five minutes after the storage service's timestamp.
2. If it is earlier than the previous backup's time, it is moved forward to that time.

If a few backups are followed by many with earlier timestamps, the clock is assumed to have been ahead for those few.
They are ignored in the second step, so that they do not move all of the later backups forward.

A backup that is dated in the future is retained and does not make other backups appear old.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from backstay.formats.assessment import NOT_ASSESSED, Assessment

STORAGE_TOLERANCE = timedelta(minutes=5)


@dataclass(frozen=True, slots=True)
class Point:
    """A committed backup, as seen by the retention rules.

    * `verified`: the highest verification level that it has passed, or -1 if it has not been verified.
    * `stored`: the storage service's timestamp, or None if unknown.
    * `keys`: the number of etcd keys, or None if unknown.
    * `parent`: the earlier chain of backups (lineage) that this backup's chain continues, or empty if there is none.
    * `replaces_in`: if a repair created this backup to replace a lost one, the lost backup's lineage.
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
        """Whether this backup can cause older backups to expire.

        A backup that a repair created to replace a lost one cannot, because any host with write access could falsely
        label a backup as such a replacement. A stale backup cannot either, because its data may be older than its
        timestamp suggests.
        """
        return not (self.replaces_in or self.assessment.is_stale)

    @property
    def history(self) -> str:
        """The chain of backups (lineage) that this backup's data belongs to. This is normally the backup's own chain.
        For a backup that a repair created to replace a lost one, it is the lost backup's chain.
        """
        return self.replaces_in or self.lineage

    @property
    def id(self) -> str:
        """The backup ID, as used on the command line."""
        return f"{self.lineage}-{self.sequence}"


def corrected_times(points: Iterable[Point]) -> Mapping[str, datetime]:
    """Return the timestamp of each backup, corrected for clock errors and keyed by backup ID.

    Within a chain of backups (lineage), time should not go backwards, so a backup that is dated before a predecessor
    gets that predecessor's time. Predecessors whose timestamps came from a clock that was ahead are ignored.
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
    """Return the indices of the timestamps that were written while the clock was set too far ahead.

    When such a clock is corrected, the timestamps jump back. A sequence of timestamps is therefore considered wrong if
    it is directly followed by a longer sequence of earlier timestamps.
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
    """Group the chains of backups (lineages) into continuous histories. A chain can continue an earlier chain, which is
    called its parent. Each group consists of the last chain of a history and all of its ancestors.

    If two chains have the same parent, they form two groups that both contain the parent. The retention rules therefore
    keep both branches.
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
