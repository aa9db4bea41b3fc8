"""Verification results: signed records of which backups were verified, to which level, when, by whom and with which
software.

    facts/20261125/5d1c9f3a77e2b014

Commands such as `show` take a backup's verification level and date from these records. They do not reveal anything
about a backup's content, so they are not encrypted. Results are ignored unless they are signed by a trusted writer.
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
"""The suffix added to the etcd description in `Fact.engine` when the result of a restore test (drill) is reused. In
that case, etcd was tested on a file that was restored from another repository and has the same SHA-256.
"""

PREFIX = "facts/"
_NAME = re.compile(r"facts/[0-9]{8}/[0-9a-f]{16}")
_LEVEL = "|".join(("none", *LEVELS))


@dataclass(frozen=True, slots=True)
class PointFact:
    """The verification result for one backup: the level that it reached (or `none`), and the level that was requested
    (`wanted`).

    If the database was rebuilt from the backup during verification, `milliseconds` is how long the verification took.
    This is an upper bound for the restore time.
    """

    lineage: str
    sequence: int
    level: str
    wanted: str
    milliseconds: int | None = None

    @property
    def point(self) -> str:
        """The backup ID."""
        return f"{self.lineage}-{self.sequence}"


@dataclass(frozen=True, slots=True)
class Fact:
    """The results of one verification. `engine` identifies the software used, and `by` is the writer that signed the results."""

    time: datetime
    engine: str
    points: tuple[PointFact, ...]
    by: str = ""


def put_fact(repository: Repository, fact: Fact, key: SigningKey, entropy: Entropy) -> None:
    """Sign and store a verification result."""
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
    """Return all valid verification results, oldest first. Corrupt or untrusted results are skipped."""
    return tuple(fact for _, fact in read_named_facts(repository))


def read_named_facts(repository: Repository) -> tuple[tuple[str, Fact], ...]:
    """Return all valid verification results with their object names, oldest first."""
    return read_notes(repository, PREFIX, _NAME, "verification", _decode)


def newest_by_point(facts: Sequence[Fact]) -> Mapping[str, tuple[Fact, PointFact]]:
    """Map each backup to the newest verification result at the highest level it reached. Backups that never reached a
    level are omitted.
    """
    best: dict[str, tuple[Fact, PointFact]] = {}
    for fact in facts:
        for point in fact.points:
            before = best.get(point.point)
            if point.level != "none" and (before is None or rank(point.level) >= rank(before[1].level)):
                best[point.point] = (fact, point)
    return best


def unresolved_failures(facts: Sequence[Fact]) -> Mapping[str, tuple[Fact, PointFact]]:
    """Map each backup to its last failed verification, if that failure is unresolved. Failed drills (restore tests) are
    not included.

    A failure is resolved only when a later verification reaches a higher level than the failed one did. Passing at a
    lower level is not enough, because it does not repeat the check that failed.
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
    """Return the IDs of the backups that have an unresolved verification failure or whose last drill (restore test) failed."""
    drills = {point.point: point.level for fact in facts for point in fact.points if point.wanted == DRILLED}
    return {*unresolved_failures(facts), *(name for name, level in drills.items() if level != DRILLED)}


def rank(level: str) -> int:
    """Return the index of a verification level in `LEVELS`, or -1 for `none`."""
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
