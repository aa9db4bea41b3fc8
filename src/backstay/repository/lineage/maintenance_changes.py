"""The changes that maintenance commits record in the public part of their manifests (docs/formats/repository.md,
section 3).

    expiry   {"points": [3, 4], "plan": "<sha256>", "reason": "...", "window": 31622400}     marks backups for deletion
    fade     the same fields; `window` is the retention period for revision history          expires revision history
    recall   {"points": [3], "reason": "..."}                                                undoes expiry and fade
    merge    {"rows": [{"run": "runs/...", "replaces": ["runs/...", "runs/..."]}]}           merges data files
    sweep    {"points": [3, 4], "deleted": ["runs/..."], "floor": {"sequence", "sha256"}}    prunes backups and files

`points` contains the sequence numbers of backups in the same lineage. A `sweep` is committed before the listed files
are deleted, so it takes every earlier commit into account and is seen by every later committer. Manifests below `floor`
may be deleted.
"""

from dataclasses import dataclass
from typing import Any

from backstay.crypto.object_encryption import damaged
from backstay.repository import object_names
from backstay.repository.document_fields import Fields

LONGEST_REASON = 500
BY_HAND = "0" * 64
"""The placeholder in `Expiry.plan` which indicates that the backups were deleted manually."""


@dataclass(frozen=True, slots=True)
class Expiry:
    """A repository change that marks backups for deletion, so that they are pruned after the grace period. `window` is
    the policy's retention period in seconds.
    """

    points: tuple[int, ...]
    plan: str
    reason: str
    window: int


@dataclass(frozen=True, slots=True)
class Fade:
    """A maintenance change that marks the revision history of some backups for deletion. Each of these backups can then
    be restored only to its own revision.

    `window` is the retention period for revision history, in seconds.
    """

    points: tuple[int, ...]
    plan: str
    reason: str
    window: int


@dataclass(frozen=True, slots=True)
class Recall:
    """A maintenance change that cancels the pending deletion of some backups, and of their revision history if it still exists."""

    points: tuple[int, ...]
    reason: str


@dataclass(frozen=True, slots=True)
class Row:
    """A merged data file and the consecutive data files that it replaces."""

    run: str
    replaces: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Merge:
    """A repository change that records which data files have been merged. Each row describes one merged file, and the
    manifest lists these files in the same order.
    """

    rows: tuple[Row, ...]


@dataclass(frozen=True, slots=True)
class Floor:
    """The oldest manifest that must still exist after pruning, identified by its sequence number and SHA-256."""

    sequence: int
    sha256: str


@dataclass(frozen=True, slots=True)
class Sweep:
    """A maintenance record that lists the backups that were pruned and the data files that were deleted. Later
    manifests must not refer to those files.
    """

    points: tuple[int, ...]
    deleted: tuple[str, ...]
    floor: Floor | None


type Change = Expiry | Fade | Recall | Merge | Sweep

EXPIRY, FADE, RECALL, MERGE, SWEEP = "expiry", "fade", "recall", "merge", "sweep"
KINDS: dict[type[Change], str] = {Expiry: EXPIRY, Fade: FADE, Recall: RECALL, Merge: MERGE, Sweep: SWEEP}


def is_by_hand(change: Change | None) -> bool:
    """Check whether the change is a manual deletion, which applies regardless of the retention policy."""
    return isinstance(change, Expiry) and change.plan == BY_HAND


def kind_of(change: Change) -> str:
    """Return the manifest kind that corresponds to the change."""
    return KINDS[type(change)]


def encode_change(change: Change) -> dict[str, Any]:
    """Encode a maintenance change as the manifest's `change` field."""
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
    """Decode the `change` field of manifest number `sequence`. Raises `ObjectDamaged` or `RepositoryNewer`."""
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
            # Older backstay versions, up to commit 6084967, also listed unrelated files that were stored among the data
            # files. Ignore those entries.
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
