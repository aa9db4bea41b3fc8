"""The fingerprint of one state of an etcd: its revisions, and a few numbers for each record and each key.

It has hashes instead of keys and values, so a host can keep it, and compare a state with a backup that it cannot decrypt.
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
"""The keys that a control plane and its kubelets write by themselves, even into an empty etcd."""
_RESOURCE = re.compile(
    rb"(?:%b)(services/endpoints|[a-z0-9-]+\.[a-z0-9.-]+/[a-z0-9-]+|[a-z0-9-]+)/(?:(?<=/services/)specs/)?(?:([a-z0-9-]{1,63})/)?"
    % b"|".join(map(re.escape, KUBERNETES_PREFIXES))
)
"""The resource in a key of Kubernetes, such as `secrets` or `example.com/widgets`, and the namespace."""
_WORKLOADS = frozenset(
    (b"pods", b"replicasets", b"jobs", b"controllerrevisions", b"services/endpoints", b"endpointslices")
)
"""Controllers create and delete these by the hundred, in a node upgrade or overnight. So their number shows no loss."""
_NEVER_COUNTED = re.compile(
    rb"(?:%b)(?:events|leases|minions|%b)/" % (b"|".join(map(re.escape, KUBERNETES_PREFIXES)), b"|".join(_WORKLOADS))
)
_ROLLOUTS = ("replicasets", "controllerrevisions")
_ALSO_OF_USERS = frozenset(("clusterroles", "clusterrolebindings", "priorityclasses", "roles", "rolebindings"))
"""A control plane writes some of these, so they are not counted. Nothing brings back those that people wrote."""
MOST_RESOURCES = 2000
_MOST_FOLDERS = 50_000
"""With more, the first line of a stored fingerprint could get too long."""


class KeyKind(IntEnum):
    """Who has written a key, and whether it expires. The numbers are stored."""

    USER = 0
    BUILT_IN = 1
    USER_EXPIRING = 2
    BUILT_IN_EXPIRING = 3


LASTING = (KeyKind.USER, KeyKind.BUILT_IN)
"""Events and keys with a lease disappear by themselves, so their absence is not a loss."""


def kind_of(key: bytes, lease: int) -> KeyKind:
    """The kind of a key; `lease` is 0 if it has none."""
    built_in = _OF_CONTROL_PLANE.fullmatch(key)
    if built_in is None:
        return KeyKind.USER_EXPIRING if lease else KeyKind.USER
    return KeyKind.BUILT_IN_EXPIRING if lease or built_in["event"] else KeyKind.BUILT_IN


def is_counted(key: bytes, lease: int) -> bool:
    """Whether a key counts for the rule of `key_loss`: a user has written it, it does not expire, and it is not a workload."""
    return kind_of(key, lease) is KeyKind.USER and resource_of(key) not in _WORKLOADS


def seek_counted(key: bytes) -> bytes:
    """A `Selection.seek` that skips the busiest resources, of which no key `is_counted`."""
    while found := _NEVER_COUNTED.match(key):
        key = after_prefix(found[0])
    return key


def is_workload(resource: str) -> bool:
    """Whether the objects of `resource` come and go in ordinary life."""
    return resource.encode() in _WORKLOADS


def resource_of(key: bytes) -> bytes:
    """The resource in a key of Kubernetes; empty for another key."""
    found = _RESOURCE.match(key)
    return found[1] if found else b""


def key_hash(key: bytes) -> int:
    """The hash by which `RecordIndex` and `KeyTable` name a key."""
    return int.from_bytes(hashlib.sha256(key).digest()[:8], "big")


BUMP_KEY = key_hash(b"")
"""A restore raises the revision by writing a record without a key."""


def _numbers() -> array[int]:
    return array("Q")


class Folder(NamedTuple):
    """The resource and the namespace of the lasting keys from the position `start` of a `KeyTable` up to the next folder."""

    start: int
    resource: str
    namespace: str


@dataclass(slots=True)
class KeyTable:
    """The keys that exist, in the order of their names. Arrays take a fraction of the memory of objects."""

    hashes: array[int] = field(default_factory=_numbers)
    create_revisions: array[int] = field(default_factory=_numbers)
    mod_revisions: array[int] = field(default_factory=_numbers)
    versions: array[int] = field(default_factory=_numbers)
    kinds: bytearray = field(default_factory=bytearray)
    resources: dict[str, int] | None = None
    """The number of counted keys of each resource of Kubernetes; "" has all others. None in a table of an earlier release."""
    folders: tuple[Folder, ...] = ()
    """Empty in a table of an earlier release."""
    unmanaged: list[int] = field(default_factory=list)
    """The positions of the users' workloads that no controller is known to replace, such as a bare Pod or Job."""
    of_pods: dict[str, list[int]] | None = None
    """For each of the `resources`, the positions of the keys that go with a Pod. None if no values were read for that.

    `resources` still includes them, because its sum is compared with numbers that earlier releases have stored.
    """
    is_sorted: bool = True
    """False for the table of `fingerprint_after`, which has the changed keys at its end. Such a table is never stored."""

    @classmethod
    def of(
        cls,
        entries: Iterable[EntryFields],
        is_managed: Callable[[bytes], bool] = lambda _: False,
        of_pods: Container[bytes] | None = None,
    ) -> KeyTable:
        """The table of `entries`, which are sorted by key. `is_managed` tells whether a key's workload has a controller.

        `of_pods` has the keys of the objects that go with a Pod.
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
        """The hash and the folder of each key that must come back after a deletion. Without `folders`, that is every key.

        `with_rollouts` adds the revisions of workloads, which a restore brings back too.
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

    def resources_without_pods(self) -> dict[str, int]:
        """`resources`, without the objects that are known to go with a Pod."""
        of_pods = self.of_pods or {}
        return {name: count - len(of_pods.get(name, ())) for name, count in (self.resources or {}).items()}

    def count(self, *kinds: KeyKind) -> int:
        """How many keys have one of these kinds."""
        return sum(map(self.kinds.count, kinds))

    def hashes_of(self, *kinds: KeyKind) -> Iterator[int]:
        """The hashes of the keys that have one of these kinds."""
        is_wanted = bytes(kind in kinds for kind in range(256))
        return compress(self.hashes, self.kinds.translate(is_wanted))


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Fingerprint:
    """The fingerprint of one state of an etcd. A part that is None is unknown: it proves nothing, and contradicts nothing."""

    revision: int
    compact_revision: int = -1
    raft_index: int | None = None
    records: RecordIndex | None = None
    keys: KeyTable | None = None
    recoveries: tuple[RecoveryRecord, ...] = ()
    """The recoveries by which this data came about, the oldest first."""
    encryption: str = ""
    """Changes when `backstay serve` encrypts all values anew, which rewrites records without a new revision."""

    @property
    def key_count(self) -> int | None:
        """How many keys exist."""
        if self.keys is not None:
            return len(self.keys.hashes)
        if self.records is None:
            return None
        last_marks = dict(zip(self.records.keys, self.records.marks, strict=True))
        return sum(not mark & 1 for key, mark in last_marks.items() if key != BUMP_KEY)

    @property
    def counted_keys(self) -> int | None:
        """How many keys count for the rule of `key_loss`."""
        return None if self.keys is None or self.keys.resources is None else sum(self.keys.resources.values())

    @property
    def is_empty(self) -> bool:
        """Whether the state is known to have only what a control plane writes by itself."""
        return self.keys is not None and not self.keys.count(KeyKind.USER, KeyKind.USER_EXPIRING)

    @property
    def raised_to(self) -> int:
        """The revision to which the last restore has raised this store; 0 if none did."""
        if self.records is None or BUMP_KEY not in self.records.keys:
            return 0
        return self.records.mains[-1 - self.records.keys[::-1].index(BUMP_KEY)]

    def recoveries_since(self, earlier: Fingerprint) -> list[RecoveryRecord]:
        """The recoveries that this state has gone through, and `earlier` has not."""
        known = {recovery.member for recovery in earlier.recoveries}
        return [recovery for recovery in self.recoveries if recovery.member not in known]


def fingerprint_of(store: OpenedStore, records: RecordIndex | None = None) -> Fingerprint:
    """The fingerprint of `store`. A caller that has classified it passes its `records`. Raises `FormatError`."""
    if records is None:
        fast = native_walk.classified(store) if native.absent is None else None
        records = (fast or classify(store)).index
    sealing = store.item(schema.META, schema.SEALING)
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
        encryption=hashlib.sha256(sealing).hexdigest()[:16] if sealing else "",
    )


def keys_of_pods(source: Source, revision: Revision = NEWEST) -> set[bytes]:
    """The keys of the lasting objects that go with a Pod."""
    if isinstance(source, StoredSource):
        items = source.sifted_items(Selection(), revision, Sieve(needles=POD_MARKS, lets_through=lambda _: False))
    else:
        items = source.items(Selection(seek=seek_counted), revision)
    return {item.key for item in items if not item.lease and is_of_pod(item.value)}


def before_unused_bump(state: Fingerprint, store: OpenedStore) -> Fingerprint:
    """The state that was restored, if another tool has raised the revision and nobody has written since; otherwise `state`."""
    if state.raised_to != state.revision or any(own.raised_to == state.revision for own in state.recoveries):
        return state
    written = max((record.revision.main for record in store.records() if record.item.key), default=1)
    assert state.records is not None
    old = state.records
    records = RecordIndex(mains=old.mains[:-1], marks=old.marks[:-1], digests=old.digests[:-1], keys=old.keys[:-1])
    return replace(state, revision=written, compact_revision=written, raft_index=None, records=records)


def raft_index_of(store: OpenedStore) -> int:
    """The index of the last raft entry that `store` has applied; 0 if it names none."""
    value = store.item(schema.META, schema.CONSISTENT_INDEX)
    return schema.decode_u64(value, "consistent_index") if value is not None else 0


def recoveries_of(store: OpenedStore) -> tuple[RecoveryRecord, ...]:
    """The recoveries that `store` has gone through, the oldest first."""
    return decode_recoveries(store.item(schema.META, schema.RECOVERIES))


def file_digest(name: str, size: int, revision: int | None) -> str:
    """Identifies a snapshot file or a data directory in a `RecoveryRecord`. `name` is the last part of its path."""
    return hashlib.sha256(ascii((name, size, revision)).encode()).hexdigest()[:16]
