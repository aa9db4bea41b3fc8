"""The input of retention: points, their corrected times, and the lineages that belong together.

The clock of a writer can be wrong. So the signed time of a point is corrected: it is not before the time of the previous point,
and at most five minutes after the storage's own time. A point from the future is kept, and does not make other points old.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

STORAGE_TOLERANCE = timedelta(minutes=5)


@dataclass(frozen=True, slots=True)
class Point:
    """A committed point. `verified` is the number of the highest level at which the point was verified; -1 if it never was.

    `stored` is when the point was stored, by the clock of the storage, and `keys` is the number of its keys. Each is None if
    unknown. `parent` is the older lineage that the point's lineage continues, or empty.
    """

    lineage: str
    sequence: int
    cluster: str
    signed: datetime
    stored: datetime | None = None
    verified: int = -1
    keys: int | None = None
    parent: str = ""

    @property
    def id(self) -> str:
        """The id that users type."""
        return f"{self.lineage}-{self.sequence}"


def corrected_times(points: Iterable[Point]) -> Mapping[str, datetime]:
    """The corrected time of each point, by its id. Within a lineage, no point is older than the point before it."""
    times: dict[str, datetime] = {}
    latest: dict[str, datetime] = {}
    for point in sorted(points, key=lambda backup: (backup.lineage, backup.sequence)):
        time = point.signed
        if point.stored is not None:
            time = min(time, point.stored + STORAGE_TOLERANCE)
        time = max(time, latest.get(point.lineage, time))
        times[point.id] = latest[point.lineage] = time
    return times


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
    parents = {point.lineage: "" for point in points}
    for point in points:
        if point.parent:
            parents[point.lineage] = point.parent
    found = []
    for tip in sorted(set(parents) - set(parents.values())) or sorted(parents):
        family, at = set[str](), tip
        while at in parents and at not in family:
            family.add(at)
            at = parents[at]
        found.append(family)
    return found
