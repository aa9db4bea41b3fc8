"""The state of a store: the records that are newer than its base, the index of all keys, leases, users, alarms and members.

`loader` makes a state from a bbolt file, and `store.apply` changes it entry by entry. Records in the base are read from the file
and not kept in memory. This module also encodes the state as buckets of a database.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import groupby, takewhile
from operator import attrgetter

from backstay.formats import membership, mvcc, schema
from backstay.formats.encryption_metadata import SealingNote, encode_sealing_note
from backstay.formats.hashkv import RecordPage
from backstay.formats.membership import ConfState, Member
from backstay.formats.mvcc import KeyValue, Record, RevisionKey
from backstay.formats.schema import Alarm, Role, User
from backstay.store.base import Base
from backstay.store.encryption import Sealing
from backstay.store.key_index import MAIN_SHIFT, MOST_SUB, SUB_SHIFT, KeyIndex, pack, unpack
from backstay.store.key_ranges import KeyRange
from backstay.store.leases import LeaseTable
from backstay.store.record_leaves import Row
from backstay.text.values import NO_COMPACTION, MemberId, Revision

DEFAULT_MINIMUM_LEASE_TTL = 2
"""Seconds: one and a half election timeouts of the default 1 s, rounded up. A lease with a shorter TTL gets this TTL."""

EMPTY_STORE = Revision(1)

MANY_RECORDS = 1_000
"""In a larger revision, the deletions are added together."""
_RECORDS_PER_STEP = 1_000
"""Compacted records to measure in one step, which takes a few milliseconds."""

_new_item = tuple.__new__
"""Creates a named tuple in half the time that a call of its class takes. Used only in methods that run for most requests."""


@dataclass(slots=True)
class AccessRules:
    """Users, roles, and whether access control is on."""

    enabled: bool = False
    revision: int = 1
    users: dict[str, User] = field(default_factory=dict)
    roles: dict[str, Role] = field(default_factory=dict)
    unhashed: list[str] = field(default_factory=list)
    """Users whose password is in plain text in a log of etcd 3.4. Such passwords are not stored, so these users cannot log in."""


@dataclass(slots=True)
class Membership:
    """The members of the cluster, and the version that they have agreed on. `version` is empty until they agree."""

    members: dict[MemberId, Member] = field(default_factory=dict)
    removed: set[MemberId] = field(default_factory=set)
    conf_state: ConfState | None = None
    version: str = ""
    downgrade: bytes = b""

    @property
    def voters(self) -> frozenset[MemberId]:
        """The voters in the raft configuration or, if none is stored, all members that are not learners."""
        if self.conf_state is not None:
            return frozenset(self.conf_state.voters + self.conf_state.voters_outgoing)
        return frozenset(member.id for member in self.members.values() if not member.is_learner)

    @property
    def is_single(self) -> bool:
        """Whether only one member has ever started, so that all entries in its log are committed.

        The list of members decides, not the raft configuration, because `etcdutl snapshot restore` keeps the raft configuration of
        the old cluster. A member without a name was added but has never started, so it has no log.
        """
        if not self.members:
            return len(self.voters) == 1
        return len(self.members) == 1 or sum(bool(member.name) for member in self.members.values()) == 1

    @property
    def is_founded(self) -> bool:
        """Whether the cluster has been created, so that at least one member is known."""
        return bool(self.members or self.conf_state)


class StoreState:
    """The state of one store. Read it freely; change it through `store.apply` only.

    With encryption at rest, all records have sealed values, as on disk. `opened` returns them as clients see them.
    """

    def __init__(self, base: Base) -> None:
        self.revision = EMPTY_STORE
        self.scheduled_compaction: Revision | None = None
        self.finished_compaction: Revision | None = None
        self.consistent_index = 0
        self.term = 0
        self.leases = LeaseTable()
        self.access = AccessRules()
        self.alarms: set[Alarm] = set()
        self.cluster = Membership()
        self.minimum_lease_ttl = DEFAULT_MINIMUM_LEASE_TTL
        self.index = KeyIndex()
        self.base = base
        """The records in the database file."""
        self._recent: dict[int, KeyValue] = {}
        """The newer records by packed revision, in order."""
        self._recent_revisions: list[int] = []
        """The keys of `_recent`."""
        self._base_revision = Revision(0)
        """Records up to this revision were moved from `_recent` into the base."""
        self.superseded = Superseded()
        self.sealing: Sealing | None = None
        """Seals and opens values. None for a store without encryption, and while a log is replayed."""
        self.sealing_note: SealingNote | None = None
        """Identifies the encryption keys of the values in the base and in the log."""

    @property
    def compact_revision(self) -> Revision:
        """The newest compaction, finished or not; `NO_COMPACTION` before the first."""
        markers = (self.scheduled_compaction, self.finished_compaction)
        return max((marker for marker in markers if marker is not None), default=NO_COMPACTION)

    @property
    def record_count(self) -> int:
        """How many records are newer than the base."""
        return len(self._recent)

    def records(self) -> Iterator[Record]:
        """The records newer than the base, in order."""
        return (Record(unpack(packed), item) for packed, item in self._recent.items())

    def records_since(self, main: int) -> Iterator[tuple[int, bytes]]:
        """The packed revision and the key of every record from revision `main` on, in order.

        Older records are not read. The result is valid until the next write. Raises `FormatError` if the base is damaged.
        """
        first = main << MAIN_SHIFT
        for heads in self.base.heads_since(main):
            for packed, key, _ in heads:
                if packed >= first:
                    yield packed, key
        for position in range(bisect_left(self._recent_revisions, first), len(self._recent_revisions)):
            packed = self._recent_revisions[position]
            yield packed, self._recent[packed].key

    def opened(self, item: KeyValue) -> KeyValue:
        """A record with its value as clients see it. Raises `FormatError`, and `Refused` if the key of the value is lost."""
        if self.sealing is None or not item[4]:
            return item
        key, create, mod, version, value, lease = item
        return _new_item(KeyValue, (key, create, mod, version, self.sealing.open(key, value), lease))

    def opened_all(self, items: list[KeyValue]) -> list[KeyValue]:
        """The same as `opened` for many records."""
        return items if self.sealing is None else list(map(self.opened, items))

    def changes_since(self, revision: Revision, within: KeyRange, most: int) -> dict[bytes, KeyValue | None] | None:
        """Map each key of a range that was written after `revision` to its newest record, with the value as clients see it.

        Deleted keys map to None. Returns None instead of a mapping if more than `most` records would have to be searched, or if
        some of these records are no longer in memory.
        """
        revisions = self._recent_revisions
        first = bisect_left(revisions, (revision + 1) << MAIN_SHIFT)
        if revision < self._base_revision or len(revisions) - first > most:
            return None
        start, end = within
        changes: dict[bytes, KeyValue | None] = {}
        recent = self._recent
        for packed in revisions[first:]:
            item = recent[packed]
            if start <= item[0] and (end is None or item[0] < end):
                changes[item[0]] = None if packed & 1 else self.opened(item)
        return changes

    def frozen_rows(self) -> Collection[Row]:
        """A copy of `records`, which another thread can read while the state changes."""
        return self._recent.copy().items()  # a list would need a new tuple for each record

    def read(self, key: bytes, at: Revision | None = None) -> KeyValue | None:
        """The value and metadata of `key`, now or at revision `at`; None if the key does not exist at that revision."""
        packed = self.index.find(key, at)
        if packed is None or packed & 1:
            return None
        recent = self._recent.get(packed)
        return recent if recent is not None else self.base.record(packed >> MAIN_SHIFT, packed >> SUB_SHIFT & MOST_SUB)

    def prefetch(self, keys: list[bytes]) -> None:
        """Make the next `read` of each of these keys faster. This changes nothing."""
        self.index.prefetch(keys, self._recent)

    def read_all(self, keys: Iterable[bytes], at: Revision | None = None) -> list[KeyValue]:
        """The same as `read` for many keys, in order, without those that do not exist."""
        return self.puts([packed for packed in self.index.newest_of(keys, at) if not packed & 1])

    def puts(self, revisions: list[int]) -> list[KeyValue]:
        """The puts at these packed revisions, which the store must have. Raises `FormatError` if the base is damaged."""
        found = list(map(self._recent.get, revisions))
        older = iter(self.base.records([packed for packed, item in zip(revisions, found, strict=True) if item is None]))
        return [item if item is not None else next(older) for item in found]

    def encode_all(self, keys: Sequence[bytes], at: Revision | None = None, *, keys_only: bool = False) -> bytes:
        """The same as `read_all`, encoded as rows of the answer to a range, with opened values. All `keys` must exist."""
        if keys_only and (versions := self.base.versions) is not None:
            return versions.encode(keys, self.index.newest_of(keys, at), self._recent)
        ciphers = self.sealing.native_ciphers if self.sealing is not None and not keys_only else ()
        if ciphers is not None:
            packed = self.index.newest_of(keys, at)
            encoded = self.base.encode(packed, self._recent, keys_only=keys_only, ciphers=ciphers)
            if encoded is not None:
                return encoded
        return mvcc.encode_rows(map(without_value if keys_only else self.opened, self.read_all(keys, at)))

    def keys(self, within: KeyRange, at: Revision | None = None) -> Iterator[bytes]:
        """The keys that exist inside a range now or at revision `at`, in order."""
        return self.index.live_keys(*within, at)

    def count(self, within: KeyRange, at: Revision | None = None) -> int:
        """The number of keys that `keys` would return."""
        return self.index.count(*within, at)

    def append(self, records: list[Record]) -> None:
        """Add `records`, which all belong to the next revision."""
        if len(records) <= MANY_RECORDS:
            self._append_each(records)
            return
        for is_deletion, run in groupby(records, attrgetter("revision.tombstone")):
            if is_deletion:
                self._append_tombstones(list(run))
            else:
                self._append_each(run)

    def _append_tombstones(self, records: list[Record]) -> None:
        """The same as `_append_each` for consecutive deletions of existing keys, several times faster."""
        revisions = list(range(pack(records[0].revision), pack(records[-1].revision) + 1, 1 << SUB_SHIFT))
        items = [record.item for record in records]
        keys = [item.key for item in items]
        self._recent.update(zip(revisions, items, strict=True))
        self._recent_revisions += revisions
        self.index.add_tombstones(keys, revisions)
        self.leases.detach_all(keys)
        self.revision = Revision(records[0].revision.main)

    def _append_each(self, records: Iterable[Record]) -> None:
        for revision, item in records:
            packed = pack(revision)
            self._recent[packed] = item
            self._recent_revisions.append(packed)
            self.index.add_packed(item.key, packed)
            self.leases.attach(item.key, 0 if revision.tombstone else item.lease)
            self.revision = Revision(revision.main)

    def adopt_base(self, base: Base, revision: Revision) -> dict[int, KeyValue]:
        """Use a new base, which has every record up to `revision`.

        Returns the table of records that were in memory so far. Freeing this table takes long, so a server empties it in steps.
        """
        newer = list(takewhile(lambda row: row[0] >> MAIN_SHIFT > revision, reversed(self._recent.items())))
        held, self._recent = self._recent, dict(reversed(newer))
        self._recent_revisions = list(self._recent)
        self._base_revision = revision
        self.base = base
        return held

    def put_plain(self, key: bytes, value: bytes) -> KeyValue:
        """Put a key without lease and options, faster than `WriteBatch.put`. The key must not be attached to a lease."""
        return self.put_over(self.read(key), key, value)

    def put_over(self, before: KeyValue | None, key: bytes, value: bytes) -> KeyValue:
        """The same as `put_plain`, for callers that have already read the key. `before` is its record; None if it did not exist."""
        main = self.revision + 1
        fields = (key, main, main, 1, value, 0)
        if before is not None:  # before[0] equals `key`. All records of a key share one object, which saves memory
            fields = (before[0], before[1], main, before[3] + 1, value, 0)
        item = _new_item(KeyValue, fields)
        packed = main << MAIN_SHIFT
        self._recent[packed] = item
        self._recent_revisions.append(packed)
        self.index.add_packed(key, packed)
        self.revision = Revision(main)
        return item

    def compact_in_steps(self, keys_per_step: int) -> Iterator[None]:
        """Remove the compacted records from the index, some keys at a time.

        The records themselves stay, in the base and in memory, until a checkpoint rewrites the base. The base may have older
        records of the same key, so a file without the newer ones would have a version gap (`formats.record_scan`).
        """
        at = self.compact_revision
        for removed in self.index.compact_in_steps(at, keys_per_step):
            for start in range(0, max(len(removed), 1), _RECORDS_PER_STEP):
                self.superseded.add(at, self._size_of(removed[start : start + _RECORDS_PER_STEP]))
                yield

    def _size_of(self, revisions: list[int]) -> int:
        """About how many bytes the puts at these packed revisions take."""
        puts = {packed: self._recent.get(packed) for packed in revisions if not packed & 1}
        in_base = self.base.size_of([packed for packed, item in puts.items() if item is None])
        return in_base + sum(len(item.key) + len(item.value) for item in puts.values() if item is not None)

    def pages(self) -> Iterator[RecordPage]:
        """All stored records for `hashkv`, including compacted ones; those of the base come first."""
        return self.frozen_pages()()

    def frozen_pages(self) -> Callable[[], Iterator[RecordPage]]:
        """A function that returns `pages` as they are now. Another thread can call it while the state changes."""
        return partial(record_pages, self.base, self.frozen_rows())

    def has_alarm(self, kind: schema.AlarmType) -> bool:
        """Whether any member raised an alarm of this kind."""
        return any(alarm.kind == kind for alarm in self.alarms)

    def bucket_items(self, bucket: bytes) -> list[tuple[bytes, bytes]]:
        """The elements of a bucket other than `key`, in order. Elements that backstay does not use are copied from the base."""
        whole = self._whole_bucket(bucket)
        if whole is None:
            whole = dict(self.base.items(bucket)) | self._changed_items(bucket)
            if bucket == schema.META and self.sealing_note is None:
                whole.pop(schema.SEALING, None)
        return sorted(whole.items())

    def frozen_buckets(self, names: Iterable[bytes]) -> Callable[[], dict[bytes, list[tuple[bytes, bytes]]]]:
        """A function that returns `bucket_items` of all `names` as they are now, on any thread.

        Only the leases are encoded by that function, because a store may have many of them. This method encodes all other elements.
        """
        leases = list(self.leases.granted.values())
        others = {name: self.bucket_items(name) for name in names if name != schema.LEASE}
        return lambda: others | {schema.LEASE: sorted(map(schema.encode_lease, leases))}

    def _whole_bucket(self, bucket: bytes) -> dict[bytes, bytes] | None:
        """The elements of a bucket that this state replaces completely; None for all other buckets."""
        if bucket == schema.LEASE:
            return dict(map(schema.encode_lease, self.leases.granted.values()))
        if bucket == schema.ALARM:
            return dict(map(schema.encode_alarm, self.alarms))
        if bucket == schema.AUTH_USERS:
            return dict(map(schema.encode_user, self.access.users.values()))
        if bucket == schema.AUTH_ROLES:
            return dict(map(schema.encode_role, self.access.roles.values()))
        if bucket == schema.MEMBERS:
            return dict(map(membership.encode_member, self.cluster.members.values()))
        if bucket == schema.MEMBERS_REMOVED:
            return {membership.encode_member_key(member_id): schema.REMOVED for member_id in self.cluster.removed}
        return None

    def _changed_items(self, bucket: bytes) -> dict[bytes, bytes]:
        """The elements that this state replaces in a bucket that may also contain other elements."""
        items: dict[bytes, bytes] = {}
        if bucket == schema.AUTH:
            items[schema.AUTH_ENABLED] = b"\1" if self.access.enabled else b"\0"
            items[schema.AUTH_REVISION] = schema.encode_u64(self.access.revision)
        elif bucket == schema.CLUSTER:
            items[schema.CLUSTER_VERSION] = self.cluster.version.encode()
            items[schema.DOWNGRADE] = self.cluster.downgrade
        elif bucket == schema.META:
            items[schema.CONSISTENT_INDEX] = schema.encode_u64(self.consistent_index)
            items[schema.TERM] = schema.encode_u64(self.term) if self.term else b""
            items[schema.SCHEDULED_COMPACT] = _marker(self.scheduled_compaction)
            items[schema.FINISHED_COMPACT] = _marker(self.finished_compaction)
            if self.sealing_note is not None:
                items[schema.SEALING] = encode_sealing_note(self.sealing_note, self.consistent_index)
            if self.cluster.conf_state is not None:
                items[schema.CONF_STATE] = membership.encode_conf_state(self.cluster.conf_state)
        return {key: value for key, value in items.items() if value}


def record_pages(base: Base, newer: Iterable[Row]) -> Iterator[RecordPage]:
    """All records of a base, and the newer ones, for `hashkv`."""
    yield from base.pages()
    for packed, item in newer:
        key, value = mvcc.encode_record(Record(unpack(packed), item))
        yield RecordPage(key + value, [(0, 0, len(key), len(key) + len(value))])


def without_value(item: KeyValue) -> KeyValue:
    """A row for a range request with keys_only. etcd answers such requests from its index, which has no leases."""
    return item._replace(value=b"", lease=0)


def _marker(revision: Revision | None) -> bytes:
    return mvcc.encode_revision(RevisionKey(revision, 0)) if revision is not None else b""


# --- compacted bytes ---
#
# Counts the bytes that compacted history still takes on disk, to decide when to rewrite the base.


class Superseded:
    """The bytes of compacted records, by compaction. They are estimates, because a checkpoint may run during a compaction."""

    def __init__(self) -> None:
        self._sizes: Counter[Revision] = Counter()
        self.total = 0
        """Bytes in the base and in the log."""

    def add(self, at: Revision, size: int) -> None:
        """Add the size of records that the compaction at `at` has removed from the index."""
        self._sizes[at] += size
        self.total += size

    def rewrote_base(self, compacted: Revision) -> None:
        """Call this after a checkpoint has rewritten the base without the history below `compacted`."""
        self._sizes = Counter({at: size for at, size in self._sizes.items() if at > compacted})
        self.total = self._sizes.total()
