"""The changes that maintenance commits make, in the public part of their manifests (docs/formats/repository.md, 3).

    expiry   {"points": [3, 4], "plan": "<sha256>", "reason": "...", "window": 31622400}     marked; nothing is deleted yet
    fade     the same fields; `window` is how far back every revision was promised           points become state-only
    recall   {"points": [3], "reason": "..."}                                                undoes expiry and fade
    merge    {"rows": [{"run": "runs/...", "replaces": ["runs/...", "runs/..."]}]}           one run replaces several
    sweep    {"points": [3, 4], "deleted": ["runs/..."], "floor": {"sequence", "sha256"}}    deleted, or about to be

Points are sequences of the manifest's own lineage. A sweep is committed before anything is deleted. So a
later committer has read the sweep, and the sweep has taken every earlier commit into account. Manifests below the floor may be
deleted.
"""

from dataclasses import dataclass
from typing import Any

from backstay.crypto.object_encryption import damaged
from backstay.repository import object_names
from backstay.repository.document_fields import Fields

LONGEST_REASON = 500
BY_HAND = "0" * 64
"""The `plan` of an `Expiry` with which a person deletes backups."""


@dataclass(frozen=True, slots=True)
class Expiry:
    """Points that may be deleted after the grace period. `window` is how many seconds back the policy keeps backups."""

    points: tuple[int, ...]
    plan: str
    reason: str
    window: int


@dataclass(frozen=True, slots=True)
class Fade:
    """Points that keep only their own revision: their history may be deleted. Histories of the last `window` seconds stay."""

    points: tuple[int, ...]
    plan: str
    reason: str
    window: int


@dataclass(frozen=True, slots=True)
class Recall:
    """Points that are kept after all, with their history if it still exists."""

    points: tuple[int, ...]
    reason: str


@dataclass(frozen=True, slots=True)
class Row:
    """A merged run, and the consecutive runs that it replaces."""

    run: str
    replaces: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Merge:
    """Merged rows. The manifest lists their runs in the same order."""

    rows: tuple[Row, ...]


@dataclass(frozen=True, slots=True)
class Floor:
    """The oldest manifest that must still exist, and the SHA-256 of its bytes."""

    sequence: int
    sha256: str


@dataclass(frozen=True, slots=True)
class Sweep:
    """Deleted points, and the runs that no later manifest may name."""

    points: tuple[int, ...]
    deleted: tuple[str, ...]
    floor: Floor | None


type Change = Expiry | Fade | Recall | Merge | Sweep

EXPIRY, FADE, RECALL, MERGE, SWEEP = "expiry", "fade", "recall", "merge", "sweep"
KINDS: dict[type[Change], str] = {Expiry: EXPIRY, Fade: FADE, Recall: RECALL, Merge: MERGE, Sweep: SWEEP}


def is_by_hand(change: Change | None) -> bool:
    """Whether this is the mark of a person, who has deleted the points whatever the policy says."""
    return isinstance(change, Expiry) and change.plan == BY_HAND


def kind_of(change: Change) -> str:
    """The kind of the manifest that makes the change."""
    return KINDS[type(change)]


def encode_change(change: Change) -> dict[str, Any]:
    """The field `change`."""
    match change:
        case Expiry() | Fade():
            return {
                "points": list(change.points),
                "plan": change.plan,
                "reason": change.reason,
                "window": change.window,
            }
        case Recall():
            return {"points": list(change.points), "reason": change.reason}
        case Merge():
            return {"rows": [{"run": row.run, "replaces": list(row.replaces)} for row in change.rows]}
        case Sweep():
            floor = change.floor
            return {
                "points": list(change.points),
                "deleted": list(change.deleted),
                "floor": None if floor is None else {"sequence": floor.sequence, "sha256": floor.sha256},
            }


def decode_change(kind: str, sequence: int, fields: Fields) -> Change:
    """The change in manifest number `sequence`. Raises `ObjectDamaged`, `RepositoryNewer`."""
    change: Change
    if kind == MERGE:
        change = Merge(tuple(_row(row) for row in fields.objects("rows")))
    else:
        points = _points(fields, sequence)
        if kind in (EXPIRY, FADE):
            change = (Expiry if kind == EXPIRY else Fade)(
                points,
                fields.text("plan", f"({object_names.SHA256})?"),
                fields.text("reason", longest=LONGEST_REASON),
                fields.number("window"),
            )
        elif kind == RECALL:
            change = Recall(points, fields.text("reason", longest=LONGEST_REASON))
        else:
            # Releases up to commit 6084967 also named other programs' files that lay between the runs.
            deleted = tuple(filter(object_names.is_run, fields.texts("deleted")))
            change = Sweep(points, deleted, _floor(fields, sequence))
    fields.finish()
    return change


def _points(fields: Fields, sequence: int) -> tuple[int, ...]:
    points = tuple(fields.list("points"))
    if not all(type(point) is int and 1 <= point < sequence for point in points):
        raise damaged(
            fields.where, "this maintenance record refers to backups that did not exist when the record was written"
        )
    return points


def _row(fields: Fields) -> Row:
    row = Row(fields.text("run", object_names.RUN), fields.texts("replaces", object_names.RUN))
    fields.finish()
    if len(row.replaces) < 2:
        raise damaged(fields.where, "it merges fewer than two data files")
    return row


def _floor(fields: Fields, sequence: int) -> Floor | None:
    found = fields.optional_object("floor")
    if found is None:
        return None
    floor = Floor(found.number("sequence", 1, sequence - 1), found.text("sha256", object_names.SHA256))
    found.finish()
    return floor
