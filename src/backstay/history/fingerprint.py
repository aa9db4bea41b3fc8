"""Fingerprints, which are compact summaries of etcd's data at one revision, with a few numbers per record and per key.

Apart from the names of resources and namespaces, a fingerprint contains only hashes of the keys and values, so a host
can keep it on its local disk. The host can then compare etcd with a backup even if it cannot decrypt that backup.
"""

import hashlib
import re
from array import array
from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator
from dataclasses import dataclass, field, replace
from enum import IntEnum
from itertools import compress
from typing import NamedTuple

from backstay.formats.kubernetes_storage import KUBERNETES_PREFIXES, POD_MARKS, has_controller, is_of_pod
from backstay.text.values import Revision, after_prefix
lazy from backstay.formats import schema
lazy from backstay.formats.encryption_metadata import decode_sealing_note, encode_sealing_note
lazy from backstay.formats.recovery_record import RecoveryRecord, decode_recoveries
lazy from backstay.repository.points.source import RecordIndex, classify
lazy from backstay.runtime import native
lazy from backstay.snapshot import native_walk
lazy from backstay.snapshot.opened import OpenedStore
lazy from backstay.sources.prefilter import Sieve
lazy from backstay.sources.selection import Selection
lazy from backstay.sources.source import NEWEST, EntryFields, Source
lazy from backstay.sources.stored import StoredSource

_OF_CONTROL_PLANE = re.compile(
    rb"compact_rev_key|(?:%b)(?:%b)"
    % (
        b"|".join(map(re.escape, KUBERNETES_PREFIXES)),
        rb"""
        (?P<event>events/.*)
        | health
        | (apiregistration\.k8s\.io|certificatesigningrequests|clusterrolebindings|clusterroles|clustertrustbundles|csinodes
           |flowschemas|ipaddresses|leases|masterleases|minions|peerserverleases|priorityclasses
           |prioritylevelconfigurations|ranges|servicecidrs)/.*
        | namespaces/(default|kube-(system|public|node-lease))
        | (pods|rolebindings|roles|serviceaccounts)/kube-(system|public)/.*
        | serviceaccounts/[^/]+/default
        | configmaps/[^/]+/(kube-root-ca\.crt|extension-apiserver-authentication|kube-apiserver-legacy-[a-z-]+)
        | (endpointslices|services/endpoints|services/specs)/default/kubernetes
        """,
    ),
    re.VERBOSE | re.DOTALL,
)
"""Matches the keys that a Kubernetes control plane and its kubelets create automatically, even in an empty etcd."""
_RESOURCE = re.compile(
    rb"(?:%b)(services/endpoints|[a-z0-9-]+\.[a-z0-9.-]+/[a-z0-9-]+|[a-z0-9-]+)/(?:(?<=/services/)specs/)?(?:([a-z0-9-]{1,63})/)?"
    % b"|".join(map(re.escape, KUBERNETES_PREFIXES))
)
"""Extracts the resource (such as `secrets` or `example.com/widgets`) and the namespace from a Kubernetes key."""
_WORKLOADS = frozenset(
    (b"pods", b"replicasets", b"jobs", b"controllerrevisions", b"services/endpoints", b"endpointslices")
)
"""Resources that controllers routinely create and delete in bulk, such as during a node upgrade. A drop in their count
does not indicate data loss.
"""
_NEVER_COUNTED = re.compile(
    rb"(?:%b)(?:events|leases|minions|%b)/" % (b"|".join(map(re.escape, KUBERNETES_PREFIXES)), b"|".join(_WORKLOADS))
)
_ROLLOUTS = ("replicasets", "controllerrevisions")
_ALSO_OF_USERS = frozenset(("clusterroles", "clusterrolebindings", "priorityclasses", "roles", "rolebindings"))
"""Resource types whose objects are created by both users and the control plane. An object that is classified as
built-in may therefore belong to a user, in which case it is not recreated automatically. Such objects are excluded from
key counts, but are still tracked after a deletion.
"""
MOST_RESOURCES = 2000
_MOST_FOLDERS = 50_000
"""The maximum number of resource and namespace groups, which limits the length of a fingerprint file's header line."""


class KeyKind(IntEnum):
    """The classification of an etcd key by who wrote it and whether it expires. The values are part of the storage format."""

    USER = 0
    BUILT_IN = 1
    USER_EXPIRING = 2
    BUILT_IN_EXPIRING = 3


LASTING = (KeyKind.USER, KeyKind.BUILT_IN)
"""The kinds of key that do not expire. Events and leased keys are removed automatically, so their absence is not data loss."""


def kind_of(key: bytes, lease: int) -> KeyKind:
    """Classify a key by who wrote it and whether it expires. `lease` is 0 if the key has no lease."""
    built_in = _OF_CONTROL_PLANE.fullmatch(key)
    if built_in is None:
        return KeyKind.USER_EXPIRING if lease else KeyKind.USER
    return KeyKind.BUILT_IN_EXPIRING if lease or built_in["event"] else KeyKind.BUILT_IN


def is_counted(key: bytes, lease: int) -> bool:
    """Check whether the loss of this key could count towards `max_key_loss`. Only keys written by users count,
    excluding workloads and keys that expire.
    """
    return kind_of(key, lease) is KeyKind.USER and resource_of(key) not in _WORKLOADS


def seek_counted(key: bytes) -> bytes:
    """Return the next key to read, skipping high-churn resources. Their keys never count towards the mass deletion
    threshold (`max_key_loss`). For use as `Selection.seek`.
    """
    while found := _NEVER_COUNTED.match(key):
        key = after_prefix(found[0])
    return key


def is_workload(resource: str) -> bool:
    """Check whether objects of `resource` are routinely created and deleted by controllers."""
    return resource.encode() in _WORKLOADS


def resource_of(key: bytes) -> bytes:
    """Return the resource name from a Kubernetes key, or `b""` for any other key."""
    found = _RESOURCE.match(key)
    return found[1] if found else b""


def key_hash(key: bytes) -> int:
    """Return the 64-bit hash that identifies a key in `RecordIndex` and `KeyTable`."""
    return int.from_bytes(hashlib.sha256(key).digest()[:8], "big")


BUMP_KEY = key_hash(b"")
"""The hash of the empty key, which a restore writes to bump the revision."""


def _numbers() -> array[int]:
    return array("Q")


class Folder(NamedTuple):
    """A group of non-expiring keys with the same resource and namespace. It extends from index `start` in a `KeyTable`
    to the start of the next group.
    """

    start: int
    resource: str
    namespace: str


@dataclass(slots=True)
class KeyTable:
    """The live keys of a fingerprint, normally in key order. They are stored in parallel arrays because objects use far
    more memory.
    """

    hashes: array[int] = field(default_factory=_numbers)
    create_revisions: array[int] = field(default_factory=_numbers)
    mod_revisions: array[int] = field(default_factory=_numbers)
    versions: array[int] = field(default_factory=_numbers)
    kinds: bytearray = field(default_factory=bytearray)
    resources: dict[str, int] | None = None
    """The number of keys that count towards `max_key_loss`, per Kubernetes resource, with all other keys under `""`.
    None if an older release wrote the table.
    """
    folders: tuple[Folder, ...] = ()
    """The keys grouped by resource and namespace. Empty if an older release wrote the table, or if there are more than
    `_MOST_FOLDERS` groups.
    """
    unmanaged: list[int] = field(default_factory=list)
    """The indexes of user workloads, such as a bare pod or Job, that no known controller would re-create."""
    of_pods: dict[str, list[int]] | None = None
    """The positions in this table of the objects that are owned by pods, grouped by resource. None if etcd's values
    were not read, so that the owners are unknown.

    These objects are still counted in `resources`, so that the total remains comparable with counts from older backstay
    releases.
    """
    is_sorted: bool = True
    """Whether the keys are sorted. A table built by `fingerprint_after` is unsorted, because changed keys are appended
    at the end. Such a table is never stored.
    """

    @classmethod
    def of(
        cls,
        entries: Iterable[EntryFields],
        is_managed: Callable[[bytes], bool] = lambda _: False,
        of_pods: Container[bytes] | None = None,
    ) -> KeyTable:
        """Build a key table from `entries`, which must be sorted by key.

        `is_managed` returns whether the workload at a key has a controller. `of_pods` contains the keys of objects
        owned by pods.
        """
        table, counts = cls(), Counter[bytes]()
        positions: dict[str, list[int]] = {}
        folders: list[Folder] = []
        last: tuple[bytes, ...] = ()
        for key, create_revision, mod_revision, version, lease, _ in entries:
            table.hashes.append(key_hash(key))
            table.create_revisions.append(max(0, create_revision))
            table.mod_revisions.append(max(0, mod_revision))
            table.versions.append(max(0, version))
            table.kinds.append(kind := kind_of(key, lease))
            if kind not in LASTING:
                continue
            found = _RESOURCE.match(key)
            resource, namespace = names = found.groups(b"") if found else (b"", b"")
            if names != last:
                last = names
                folders.append(Folder(len(table.hashes) - 1, resource.decode(), namespace.decode()))
            if kind is KeyKind.USER and resource not in _WORKLOADS:
                counted = resource if resource in counts or len(counts) < MOST_RESOURCES else b""
                counts[counted] += 1
                if of_pods and namespace and key in of_pods:
                    positions.setdefault(counted.decode(), []).append(len(table.hashes) - 1)
            elif kind is KeyKind.USER and key not in (of_pods or ()) and not is_managed(key):
                table.unmanaged.append(len(table.hashes) - 1)
        table.resources = {resource.decode(): count for resource, count in counts.items()}
        table.of_pods = None if of_pods is None else positions
        if len(folders) <= _MOST_FOLDERS:
            table.folders = tuple(folders)
        return table

    def followed_keys(self, *, with_rollouts: bool = False) -> Iterator[tuple[int, Folder]]:
        """Yield the keys that would have to be restored after a deletion, each as its hash and its group (resource and
        namespace). If the table has no groups (`folders`), user workloads are not filtered out.

        Set `with_rollouts` to include ReplicaSets and ControllerRevisions, which a restore also recreates.
        """
        folders = self.folders or (Folder(start=0, resource="", namespace=""),)
        ends = [*(folder.start for folder in folders[1:]), len(self.hashes)]
        unmanaged = set(self.unmanaged)
        of_pods = {at for positions in (self.of_pods or {}).values() for at in positions}
        for folder, end in zip(folders, ends, strict=True):
            if is_workload(folder.resource) and not (with_rollouts and folder.resource in _ROLLOUTS):
                yield from ((self.hashes[at], folder) for at in range(folder.start, end) if at in unmanaged)
            else:
                kinds = LASTING if folder.resource in _ALSO_OF_USERS else (KeyKind.USER,)
                own = (at for at in range(folder.start, end) if at not in of_pods)
                yield from ((self.hashes[at], folder) for at in own if self.kinds[at] in kinds)

    def counted_hashes(self) -> Iterator[int]:
        """Yield the hashes of the keys that count towards `max_key_loss`. This requires a table with `folders`."""
        of_users = set(self.hashes_of(KeyKind.USER))
        return (key for key, folder in self.followed_keys() if key in of_users and not is_workload(folder.resource))

    def resources_without_pods(self) -> dict[str, int]:
        """Return the key counts per resource, excluding objects that are known to be owned by pods."""
        of_pods = self.of_pods or {}
        return {name: count - len(of_pods.get(name, ())) for name, count in (self.resources or {}).items()}

    def count(self, *kinds: KeyKind) -> int:
        """Return the number of keys of the given kinds."""
        return sum(map(self.kinds.count, kinds))

    def hashes_of(self, *kinds: KeyKind) -> Iterator[int]:
        """Return the hashes of the keys of the given kinds."""
        is_wanted = bytes(kind in kinds for kind in range(256))
        return compress(self.hashes, self.kinds.translate(is_wanted))


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Fingerprint:
    """A summary of etcd's data at one revision, used for comparisons. A field that is None is unknown and is not used
    as evidence either way.
    """

    revision: int
    compact_revision: int = -1
    raft_index: int | None = None
    records: RecordIndex | None = None
    keys: KeyTable | None = None
    recoveries: tuple[RecoveryRecord, ...] = ()
    """The recoveries that this data has been through, oldest first."""
    encryption: str = ""
    """A hash of the encryption metadata. It changes when `backstay serve` re-encrypts all values, which rewrites
    records without changing the revision.
    """

    @property
    def key_count(self) -> int | None:
        """The number of live keys, or None if unknown."""
        if self.keys is not None:
            return len(self.keys.hashes)
        if self.records is None:
            return None
        last_marks = dict(zip(self.records.keys, self.records.marks, strict=True))
        return sum(not mark & 1 for key, mark in last_marks.items() if key != BUMP_KEY)

    @property
    def counted_keys(self) -> int | None:
        """The number of etcd keys that can count towards a mass deletion (`max_key_loss`), or None if unknown."""
        return None if self.keys is None or self.keys.resources is None else sum(self.keys.resources.values())

    @property
    def is_empty(self) -> bool:
        """Whether etcd is known to contain only keys that are classified as built into Kubernetes."""
        return self.keys is not None and not self.keys.count(KeyKind.USER, KeyKind.USER_EXPIRING)

    @property
    def raised_to(self) -> int:
        """The revision to which the most recent restore bumped this database, or 0 if no bump is known."""
        if self.records is None or BUMP_KEY not in self.records.keys:
            return 0
        return self.records.mains[-1 - self.records.keys[::-1].index(BUMP_KEY)]

    def recoveries_since(self, earlier: Fingerprint) -> list[RecoveryRecord]:
        """Return the recoveries that etcd's data has been through since the state `earlier`, that is, the ones recorded
        here but not there.
        """
        known = {recovery.member for recovery in earlier.recoveries}
        return [recovery for recovery in self.recoveries if recovery.member not in known]


def fingerprint_of(store: OpenedStore, records: RecordIndex | None = None) -> Fingerprint:
    """Compute the fingerprint of `store`. Pass `records` to reuse an existing record index. Raises `FormatError` if the
    data is corrupt.
    """
    if records is None:
        fast = native_walk.classified(store) if native.absent is None else None
        records = (fast or classify(store)).index
    source = StoredSource(store)

    def is_managed(key: bytes) -> bool:
        return (item := source.get(key)) is not None and has_controller(item.value)

    return Fingerprint(
        revision=store.revision,
        compact_revision=store.compact_revision,
        raft_index=raft_index_of(store) or None,
        records=records,
        keys=KeyTable.of(source.key_fields(NEWEST), is_managed, keys_of_pods(source)),
        recoveries=recoveries_of(store),
        encryption=_encryption_hash(store),
    )


def _encryption_hash(store: OpenedStore) -> str:
    """Return a hash that changes when `backstay serve` re-encrypts its values, or an empty string if it does not encrypt.

    The metadata's Raft index changes with every write, so it is included only during a re-encryption, when the same
    keys do not imply the same ciphertexts.
    """
    stored = store.item(schema.META, schema.SEALING)
    if not stored:
        return ""
    note = decode_sealing_note(stored)
    index = 0 if note.rule else note.consistent_index
    return hashlib.sha256(encode_sealing_note(note, index)).hexdigest()[:16]


def keys_of_pods(source: Source, revision: Revision = NEWEST) -> set[bytes]:
    """Return the keys of the non-expiring objects that are owned by pods. High-churn resources may be skipped (see
    `seek_counted`).
    """
    if isinstance(source, StoredSource):
        items = source.sifted_items(Selection(), revision, Sieve(needles=POD_MARKS, lets_through=lambda _: False))
    else:
        items = source.items(Selection(seek=seek_counted), revision)
    return {item.key for item in items if not item.lease and is_of_pod(item.value)}


def before_unused_bump(state: Fingerprint, store: OpenedStore) -> Fingerprint:
    """Discount a revision bump made by another tool, if nothing has been written since the bump.

    In that case, return the fingerprint (the revisions and hashes of the data) as it was before the bump. Otherwise,
    return `state` unchanged.
    """
    if state.raised_to != state.revision or any(own.raised_to == state.revision for own in state.recoveries):
        return state
    written = max((record.revision.main for record in store.records() if record.item.key), default=1)
    assert state.records is not None
    old = state.records
    records = RecordIndex(mains=old.mains[:-1], marks=old.marks[:-1], digests=old.digests[:-1], keys=old.keys[:-1])
    return replace(state, revision=written, compact_revision=written, raft_index=None, records=records)


def raft_index_of(store: OpenedStore) -> int:
    """Return the index of the last Raft entry applied to `store`, or 0 if it is not recorded."""
    value = store.item(schema.META, schema.CONSISTENT_INDEX)
    return schema.decode_u64(value, "consistent_index") if value is not None else 0


def recoveries_of(store: OpenedStore) -> tuple[RecoveryRecord, ...]:
    """Return the recoveries recorded in `store`, oldest first."""
    return decode_recoveries(store.item(schema.META, schema.RECOVERIES))


def file_digest(name: str, size: int, revision: int | None) -> str:
    """Return the digest that identifies a snapshot file or data directory in a `RecoveryRecord`. `name` is its base name."""
    return hashlib.sha256(ascii((name, size, revision)).encode()).hexdigest()[:16]
