"""Classifies how each object in a cluster changed between two points in time.

    pairs of stored values that differ  ->  created | deleted | changed | recreated

The caller passes the pairs sorted by key and omits unchanged records, so most values are never decoded. An object with
the same name but a new UID is classified as `RECREATED`.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from enum import Enum
from typing import Any, NamedTuple

from backstay.formats.mvcc import KeyValue
from backstay.kube.compare.fields import FieldChange, compare_objects
from backstay.kube.compare.noise import Noise
from backstay.kube.values import Identity, JsonObject, KubernetesObject


class Pair(NamedTuple):
    """A key and its old and new values. A value is None if the key does not exist on that side."""

    key: bytes
    before: KeyValue | None
    after: KeyValue | None


class Change(Enum):
    """The type of change made to an object."""

    CREATED = "created"
    DELETED = "deleted"
    CHANGED = "changed"
    RECREATED = "recreated"


@dataclass(frozen=True, slots=True)
class ObjectChange:
    """A change to one object. `fields` lists the differences if the object exists on both sides."""

    change: Change
    identity: Identity
    before: KubernetesObject | None
    after: KubernetesObject | None
    fields: tuple[FieldChange, ...] = ()

    @property
    def key(self) -> bytes:
        return self.newest.key

    @property
    def newest(self) -> KubernetesObject:
        """The object after the change, or its last version if it was deleted."""
        found = self.after or self.before
        assert found is not None  # A change always has at least one side.
        return found


Decode = Callable[[KeyValue], KubernetesObject]


def compare_stored(
    pairs: Iterable[Pair], decode_before: Decode, decode_after: Decode, *, noise: Noise | None = None
) -> Iterator[ObjectChange]:
    """Yield the changes in `pairs`, in order. If `noise` is given, objects that differ only in ignored fields are skipped."""
    for pair in pairs:
        before = decode_before(pair.before) if pair.before is not None else None
        after = decode_after(pair.after) if pair.after is not None else None
        newest = after or before
        if newest is None or (noise is not None and noise.leaves_out_object(newest)):
            continue
        if before is None or after is None:
            yield ObjectChange(Change.CREATED if before is None else Change.DELETED, newest.identity, before, after)
            continue
        fields = differences(before, after, noise)
        is_other = uid_of(before.json) != uid_of(after.json)
        if fields or is_other or noise is None:
            yield ObjectChange(
                Change.RECREATED if is_other else Change.CHANGED, newest.identity, before, after, fields
            )  # fmt: skip


def differences(
    before: KubernetesObject, after: KubernetesObject, noise: Noise | None = None
) -> tuple[FieldChange, ...]:
    """Return the fields that differ. If a value is not a Kubernetes object, its text or encoding is compared as a single field."""
    if before.json is not None and after.json is not None:
        return compare_objects(before.json, after.json, noise)
    if before.json is None and after.json is None:
        mine, other = before.text, after.text
        if mine == other:
            return ()
        return (FieldChange("(value)", mine, other),)
    return (FieldChange("(value)", _what(before), _what(after)),)


def uid_of(json: JsonObject | None) -> str:
    """Return the UID of an object, or "" if it has none."""
    metadata: Any = json.get("metadata") if json is not None else None
    uid = metadata.get("uid") if isinstance(metadata, dict) else None
    return uid if isinstance(uid, str) else ""


def _what(obj: KubernetesObject) -> str:
    return str(obj.problem) if obj.json is None and obj.problem is not None else obj.encoding.value
