"""Dated facts: which points were verified up to which level, when, by whom, and with what. Signed by a trusted writer.

    facts/20261125/5d1c9f3a77e2b014

Wherever backstay shows "verified", it takes the level and the date from these facts. A fact reveals nothing about the
content of a point, so it is public like the names of runs. Facts are ignored unless a trusted writer has signed them.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from backstay.crypto.signatures import SigningKey, sign_document
from backstay.repository import object_names
from backstay.repository.document_fields import Fields, time_text
from backstay.repository.lineage.commit import put_once
from backstay.repository.repository import Entropy, Repository
lazy from backstay.repository.notes.note import read_notes

LEVELS = ("listed", "intact", "authentic", "coherent", "rebuilt", "drilled")
"""The levels of verification, from lowest to highest. Each level includes all lower levels."""
DRILLED = LEVELS[-1]
"""The level that requires a real etcd."""
SAME_FILE = " on an identical file"
"""Follows the etcd in `Fact.engine` if it was started only on a restore from another repository, which had the same SHA-256."""

PREFIX = "facts/"
_NAME = re.compile(r"facts/[0-9]{8}/[0-9a-f]{16}")
_LEVEL = "|".join(("none", *LEVELS))


@dataclass(frozen=True, slots=True)
class PointFact:
    """The level that a point reached in one verification, or `none`; `wanted` is the level that was requested.

    `milliseconds` is how long the verification took, for points that were rebuilt. A restore takes no longer than that.
    """

    lineage: str
    sequence: int
    level: str
    wanted: str
    milliseconds: int | None = None

    @property
    def point(self) -> str:
        """The id of the point."""
        return f"{self.lineage}-{self.sequence}"


@dataclass(frozen=True, slots=True)
class Fact:
    """One verification. `engine` names the programs that did it, `by` the writer who signed."""

    time: datetime
    engine: str
    points: tuple[PointFact, ...]
    by: str = ""


def put_fact(repository: Repository, fact: Fact, key: SigningKey, entropy: Entropy) -> None:
    """Store a fact."""
    document = sign_document(
        repository.head_of("verification")
        | {
            "time": time_text(fact.time),
            "engine": fact.engine,
            "points": [_point_fields(point) for point in fact.points],
        },
        key,
    )
    name = f"{PREFIX}{fact.time.astimezone(UTC):%Y%m%d}/{entropy(8).hex()}"
    put_once(repository.store, name, document)


def read_facts(repository: Repository) -> tuple[Fact, ...]:
    """All valid facts, oldest first. Damaged or untrusted ones are left out."""
    return tuple(fact for _, fact in read_named_facts(repository))


def read_named_facts(repository: Repository) -> tuple[tuple[str, Fact], ...]:
    """All valid facts, oldest first, each with the name of its object."""
    return read_notes(repository, PREFIX, _NAME, "verification", _decode)


def newest_by_point(facts: Sequence[Fact]) -> Mapping[str, tuple[Fact, PointFact]]:
    """For each point the newest fact with its highest level. Points that never reached a level are absent."""
    best: dict[str, tuple[Fact, PointFact]] = {}
    for fact in facts:
        for point in fact.points:
            before = best.get(point.point)
            if point.level != "none" and (before is None or rank(point.level) >= rank(before[1].level)):
                best[point.point] = (fact, point)
    return best


def unresolved_failures(facts: Sequence[Fact]) -> Mapping[str, tuple[Fact, PointFact]]:
    """For each point its last failed verification, unless a later one has got further. Failed drills are left out.

    A pass at a lower level proves nothing about the check that failed.
    """
    failed: dict[str, tuple[Fact, PointFact]] = {}
    for fact in facts:
        for point in fact.points:
            if rank(point.level) < rank(point.wanted) and point.wanted != DRILLED:
                failed[point.point] = (fact, point)
            elif point.point in failed and rank(point.level) > rank(failed[point.point][1].level):
                del failed[point.point]
    return failed


def failed_points(facts: Sequence[Fact]) -> set[str]:
    """The ids of the points with a standing failure, or whose last drill has failed."""
    drills = {point.point: point.level for fact in facts for point in fact.points if point.wanted == DRILLED}
    return {*unresolved_failures(facts), *(name for name, level in drills.items() if level != DRILLED)}


def rank(level: str) -> int:
    """The index of a level in `LEVELS`; -1 for `none`."""
    return LEVELS.index(level) if level in LEVELS else -1


def _decode(fields: Fields, by: str) -> Fact:
    points = tuple(_point(point) for point in fields.objects("points"))
    return Fact(fields.time("time"), fields.text("engine", longest=200), points, by)


def _point(fields: Fields) -> PointFact:
    point = PointFact(
        fields.text("lineage", object_names.LINEAGE),
        fields.number("sequence", 1),
        fields.text("level", _LEVEL),
        fields.text("wanted", _LEVEL),
        fields.number("milliseconds") if fields.has("milliseconds") else None,
    )
    fields.finish()
    return point


def _point_fields(point: PointFact) -> dict[str, str | int]:
    fields: dict[str, str | int] = {
        "lineage": point.lineage,
        "sequence": point.sequence,
        "level": point.level,
        "wanted": point.wanted,
    }
    return fields if point.milliseconds is None else {**fields, "milliseconds": point.milliseconds}
