"""The input of retention: points, their corrected times, and the lineages that belong together.

The clock of a writer can be wrong. So the signed time of a point is corrected: it is not before the time of the previous point,
and at most five minutes after the storage's own time. A point from the future is kept, and does not make other points old.
A few points that are dated ahead of many later ones do not move those.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from backstay.formats.assessment import NOT_ASSESSED, Assessment

STORAGE_TOLERANCE = timedelta(minutes=5)


@dataclass(frozen=True, slots=True)
class Point:
    """A committed point. `verified` is the number of the highest level at which the point was verified; -1 if it never was.

    `stored` is when the point was stored, by the clock of the storage, and `keys` is the number of its keys. Each is None if
    unknown. `parent` is the older lineage that the point's lineage continues, or empty. If a repair has stored the point in
    place of a lost one, `replaces_in` is the lineage of that one.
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
    """Whether its own manifest calls it an extra backup."""

    @property
    def may_displace(self) -> bool:
        """Whether it may push other points out. Any writer can claim to replace a backup, and a stale one may have older data."""
        return not (self.replaces_in or self.assessment.is_stale)

    @property
    def history(self) -> str:
        """The lineage to which the data belongs."""
        return self.replaces_in or self.lineage

    @property
    def id(self) -> str:
        """The id that users type."""
        return f"{self.lineage}-{self.sequence}"


def corrected_times(points: Iterable[Point]) -> Mapping[str, datetime]:
    """The corrected time of each point, by its id. Within a lineage, only a misdated point is younger than a later one."""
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
    """The positions of times from a clock that was ahead: more later times contradict them than they are themselves."""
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
    """The points by the key that `of` returns. Their order stays the same."""
    found: dict[str, list[Point]] = {}
    for point in points:
        found.setdefault(of(point), []).append(point)
    return found


def families(points: Sequence[Point]) -> list[set[str]]:
    """Groups of lineages that form one history: a lineage that no other lineage continues, and all lineages before it.

    If two lineages continue the same lineage, there are two groups, and both contain that lineage. So the rules keep both branches.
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
