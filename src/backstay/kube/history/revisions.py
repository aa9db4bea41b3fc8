"""Reconstruct the history of an object from its stored revisions: when it changed, what changed, and which field
manager made the change.

`metadata.managedFields` lists each manager with the time of its last write. A revision is attributed to the managers
whose entries have a new timestamp or additional fields. If there are none, it may be attributed to the manager that
owns the changed fields. Compacted revisions are not stored, so the first stored revision may not be the object's
creation.
"""

from collections.abc import Iterable, Iterator, Sequence
from enum import Enum
from typing import Any, NamedTuple

from backstay.kube.compare import FieldChange, compare_objects
from backstay.kube.compare.redaction import hidden_field
from backstay.kube.export import ExportContext
from backstay.kube.export.drift import drift
from backstay.kube.export.strip_by_kind import LAST_APPLIED
from backstay.kube.finalizers import is_terminating
from backstay.kube.printers.columns import items, text
from backstay.kube.redaction import is_secret
from backstay.kube.secret_values import SecretValues
from backstay.kube.values import JsonObject, KubernetesObject
from backstay.text.values import Revision

_LEFT_OUT = ("metadata.managedFields", "metadata.resourceVersion")


class Event(Enum):
    """The type of change that a revision made to an object."""

    CREATED = "created"
    CHANGED = "changed"
    DELETED = "deleted"
    FOUND = "found"
    """The oldest stored revision of an object whose creation is no longer in the history."""


class Author(NamedTuple):
    """A field manager, with the operation and subresource that it used for a write."""

    manager: str
    operation: str
    subresource: str

    def __str__(self) -> str:
        return f"{self.manager} ({self.subresource})" if self.subresource else self.manager


class ObjectRevision(NamedTuple):
    """The change that one revision made to an object."""

    revision: Revision
    event: Event
    time: str
    """The time of the write as recorded in the object's metadata, or an empty string if it is unknown."""
    authors: tuple[Author, ...]
    fields: tuple[FieldChange, ...]
    object: KubernetesObject | None


class EarlierVersion(NamedTuple):
    """An earlier version of an object that the user may want to restore. `is_deleted` indicates whether the object has
    since been deleted.
    """

    revision: Revision
    object: KubernetesObject
    is_deleted: bool


def revisions_of(
    past: Iterable[tuple[Revision, KubernetesObject | None]], *, show_secrets: bool = False
) -> Iterator[ObjectRevision]:
    """Yield an object's revisions, oldest first. Without `show_secrets`, the `fields` of Secrets are redacted."""
    proven = ""
    for entry in _revisions(past, show_secrets=show_secrets):
        # Omit a timestamp that is earlier than the previous one. This can happen because a restore writes old
        # timestamps, and because removing a field does not update the field manager's timestamp.
        yield entry if entry.time >= proven else entry._replace(time="")
        proven = max(proven, entry.time)


def without_last_applied(fields: tuple[FieldChange, ...]) -> tuple[FieldChange, ...]:
    """Return `fields` without kubectl's last-applied annotation, which duplicates the other changes, unless it is the
    only change.
    """
    return tuple(field for field in fields if LAST_APPLIED not in field.path) or fields


def version_to_restore(past: Sequence[tuple[Revision, KubernetesObject | None]]) -> EarlierVersion | None:
    """Return the last version before the object was deleted or, if it still exists, before its content last changed."""
    last = past[-1][1] if past else None
    is_deleted = last is None or is_terminating(last.json)
    for revision, obj in reversed(past):
        if obj is None or obj.json is None or is_terminating(obj.json):
            continue
        if is_deleted or (last and last.json and drift(obj.identity, obj.json, last.json, ExportContext())):
            return EarlierVersion(revision, obj, is_deleted)
    return None


def _revisions(
    past: Iterable[tuple[Revision, KubernetesObject | None]], *, show_secrets: bool
) -> Iterator[ObjectRevision]:
    before: KubernetesObject | None = None
    for revision, after in past:
        if after is None:
            yield ObjectRevision(revision, Event.DELETED, "", (), (), None)
        elif before is None:
            is_first = after.create_revision == after.mod_revision
            event = Event.CREATED if is_first else Event.FOUND
            time = text(after.json, "metadata", "creationTimestamp") if is_first else ""
            yield ObjectRevision(revision, event, time, authors(None, after.json), (), after)
        else:
            yield _changed(revision, before, after, show_secrets=show_secrets)
        before = after


def _changed(
    revision: Revision, before: KubernetesObject, after: KubernetesObject, *, show_secrets: bool
) -> ObjectRevision:
    fields = tuple(
        change for change in compare_objects(before.json, after.json) if not change.path.startswith(_LEFT_OUT)
    )
    if is_secret(after.identity, after.json) and not show_secrets:
        values = SecretValues(before.json, after.json)
        fields = tuple(hidden_field(field, values) for field in fields)
    wrote = authors(before.json, after.json) or _owner(after.json, fields)
    times = [text(entry, "time") for entry in items(after.json, "metadata", "managedFields") if _author(entry) in wrote]
    return ObjectRevision(revision, Event.CHANGED, max(times, default=""), wrote, fields, after)


def authors(before: JsonObject | None, after: JsonObject | None) -> tuple[Author, ...]:
    """Return the field managers that made the change from `before` to `after`.

    These are the managers whose entries have a new timestamp or additional fields. A manager that only lost fields to
    another manager is not included.
    """
    known = {_author(old_entry): old_entry for old_entry in items(before, "metadata", "managedFields")}
    found = []
    for entry in items(after, "metadata", "managedFields"):
        earlier = known.get(_author(entry))
        if (
            earlier is None
            or earlier.get("time") != entry.get("time")
            or not _owned(entry.get("fieldsV1")) <= _owned(earlier.get("fieldsV1"))
        ):
            found.append(_author(entry))
    return tuple(dict.fromkeys(found))


def _owner(after: JsonObject | None, fields: tuple[FieldChange, ...]) -> tuple[Author, ...]:
    """Return a tuple with the only field manager that owns all changed fields, or an empty tuple. Only two levels of
    each path are compared.

    Normally, `authors` identifies the writer by its updated `managedFields` entry. This fallback is needed because the
    entry does not change if a manager writes twice within one second.
    """
    changed = {tuple(f"f:{name}" for name in field.path.partition("[")[0].split(".")[:2]) for field in fields}
    found = [
        _author(entry)
        for entry in items(after, "metadata", "managedFields")
        if changed and changed <= _owned(entry.get("fieldsV1"))
    ]
    return tuple(found) if len(found) == 1 else ()


def _owned(fields: Any) -> set[tuple[str, ...]]:
    """Return all paths in a `fieldsV1` field set."""
    paths: set[tuple[str, ...]] = set()
    waiting: list[tuple[tuple[str, ...], Any]] = [((), fields)]
    while waiting:
        path, value = waiting.pop()
        paths.add(path)
        if isinstance(value, dict):
            waiting += [((*path, name), child) for name, child in value.items()]
    return paths


def _author(entry: JsonObject) -> Author:
    return Author(text(entry, "manager"), text(entry, "operation"), text(entry, "subresource"))
