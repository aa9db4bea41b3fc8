"""The in-memory MVCC state: records newer than the base database file, the key index, leases, users, alarms and
members.

`loader` builds the state from a bbolt file, and `store.apply` updates it for each WAL entry. Records in the base file
are read on demand instead of being held in memory. This module also encodes the state as database buckets.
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
"""The minimum lease TTL in seconds, which is 1.5 times the default election timeout of 1 s, rounded up. Shorter TTLs
are raised to this value.
"""

EMPTY_STORE = Revision(1)

MANY_RECORDS = 1_000
"""If a revision has more records than this, its deletions are added in bulk."""
_RECORDS_PER_STEP = 1_000
"""The number of compacted records whose size is computed per step. Each step takes a few milliseconds."""

_new_item = tuple.__new__
"""Creates a named tuple in half the time of calling its class. This is only used on hot paths."""


@dataclass(slots=True)
class AccessRules:
    """The authentication state: users, roles and whether authentication is enabled."""

    enabled: bool = False
    revision: int = 1
    users: dict[str, User] = field(default_factory=dict)
    roles: dict[str, Role] = field(default_factory=dict)
    unhashed: list[str] = field(default_factory=list)
    """Users whose password appears in plaintext in an etcd 3.4 WAL. Plaintext passwords are not stored, so these users
    cannot log in until their passwords are hashed.
    """


@dataclass(slots=True)
class Membership:
    """The cluster's members and its agreed version. `version` is empty until the members have agreed on one."""

    members: dict[MemberId, Member] = field(default_factory=dict)
    removed: set[MemberId] = field(default_factory=set)
    conf_state: ConfState | None = None
    version: str = ""
    downgrade: bytes = b""

    @property
    def voters(self) -> frozenset[MemberId]:
        """The voters in the Raft configuration or, if no configuration is stored, all members that are not learners."""
        if self.conf_state is not None:
            return frozenset(self.conf_state.voters + self.conf_state.voters_outgoing)
        return frozenset(member.id for member in self.members.values() if not member.is_learner)

    @property
    def is_single(self) -> bool:
        """Whether only one of the current members has ever started, in which case all entries in its WAL are committed.
        A member that has been added but never started has no name and no WAL.

        The member list is used rather than the Raft configuration, because `etcdutl snapshot restore` leaves the old
        cluster's Raft configuration in place.
        """
        if not self.members:
            return len(self.voters) == 1
        return len(self.members) == 1 or sum(bool(member.name) for member in self.members.values()) == 1

    @property
    def is_founded(self) -> bool:
        """Whether the cluster has been bootstrapped, meaning that at least one member is known."""
        return bool(self.members or self.conf_state)


class StoreState:
    """The in-memory MVCC state. Any code can read it, but requests must only modify it through `store.apply` or the
    fast paths for simple puts.

    With encryption at rest, records hold encrypted values, as they do on disk. Use `opened` to decrypt them for
    clients.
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
        """The records that are newer than the database file, indexed by packed revision and kept in revision order."""
        self._recent_revisions: list[int] = []
        """The packed revisions in `_recent`, as a sorted list."""
        self._base_revision = Revision(0)
        """The revision up to which records have been moved from `_recent` to the database file."""
        self.superseded = Superseded()
        self.sealing: Sealing | None = None
        """The keyring that encrypts and decrypts values. None if encryption is not configured, and during WAL replay."""
        self.sealing_note: SealingNote | None = None
        """Metadata that identifies the keys with which the values in the database and the WAL are encrypted."""

    @property
    def compact_revision(self) -> Revision:
        """The revision of the latest compaction, even if it is still in progress, or `NO_COMPACTION` if there has been none."""
        markers = (self.scheduled_compaction, self.finished_compaction)
        return max((marker for marker in markers if marker is not None), default=NO_COMPACTION)

    @property
    def record_count(self) -> int:
        """The number of records that are newer than the database file."""
        return len(self._recent)

    def records(self) -> Iterator[Record]:
        """Iterate over the records that are newer than the database file, in revision order."""
        return (Record(unpack(packed), item) for packed, item in self._recent.items())

    def records_since(self, main: int) -> Iterator[tuple[int, bytes]]:
        """Yield the packed revision and key of every record from revision `main` onwards, in revision order.

        Older records are skipped. The iterator is invalidated by the next write. Raises `FormatError` if the database
        file is corrupt.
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
        """Return the record with its value decrypted. Raises `FormatError` if decryption fails, or `Refused` if the
        encryption key has been lost.
        """
        if self.sealing is None or not item[4]:
            return item
        key, create, mod, version, value, lease = item
        return _new_item(KeyValue, (key, create, mod, version, self.sealing.open(key, value), lease))

    def opened_all(self, items: list[KeyValue]) -> list[KeyValue]:
        """Return the records with their values decrypted."""
        return items if self.sealing is None else list(map(self.opened, items))

    def changes_since(self, revision: Revision, within: KeyRange, most: int) -> dict[bytes, KeyValue | None] | None:
        """Return a mapping from each key in the range that was written after `revision` to its latest decrypted record,
        or to None if the key was deleted.

        Returns None instead of a mapping if more than `most` records would have to be scanned, or if some of them are
        no longer in memory.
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
        """Return a copy of the in-memory records that another thread can read while the state is being modified."""
        # Copying the dictionary is cheaper than building a list of its items, which would allocate a tuple for each
        # record.
        return self._recent.copy().items()

    def read(self, key: bytes, at: Revision | None = None) -> KeyValue | None:
        """Return the value and metadata of `key` at revision `at` (by default the latest), or None if the key does not
        exist at that revision.
        """
        packed = self.index.find(key, at)
        if packed is None or packed & 1:
            return None
        recent = self._recent.get(packed)
        return recent if recent is not None else self.base.record(packed >> MAIN_SHIFT, packed >> SUB_SHIFT & MOST_SUB)

    def prefetch(self, keys: list[bytes]) -> None:
        """Prefetch the given keys into the CPU cache to speed up the next `read` of each. The state is not modified."""
        self.index.prefetch(keys, self._recent)

    def read_all(self, keys: Iterable[bytes], at: Revision | None = None) -> list[KeyValue]:
        """Return the records of the given keys in order, omitting keys that do not exist."""
        return self.puts([packed for packed in self.index.newest_of(keys, at) if not packed & 1])

    def puts(self, revisions: list[int]) -> list[KeyValue]:
        """Return the puts at the given packed revisions, all of which must exist. Raises `FormatError` if the database
        file is corrupt.
        """
        found = list(map(self._recent.get, revisions))
        older = iter(self.base.records([packed for packed, item in zip(revisions, found, strict=True) if item is None]))
        return [item if item is not None else next(older) for item in found]

    def encode_all(self, keys: Sequence[bytes], at: Revision | None = None, *, keys_only: bool = False) -> bytes:
        """Read the given keys and encode them as rows of a range response, with decrypted values. All `keys` must exist."""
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
        """Iterate in order over the keys in a range that exist at revision `at` (by default the latest)."""
        return self.index.live_keys(*within, at)

    def count(self, within: KeyRange, at: Revision | None = None) -> int:
        """Count the keys in a range that exist at revision `at` (by default the latest)."""
        return self.index.count(*within, at)

    def append(self, records: list[Record]) -> None:
        """Append `records`, which must all belong to the next revision."""
        if len(records) <= MANY_RECORDS:
            self._append_each(records)
            return
        for is_deletion, run in groupby(records, attrgetter("revision.tombstone")):
            if is_deletion:
                self._append_tombstones(list(run))
            else:
                self._append_each(run)

    def _append_tombstones(self, records: list[Record]) -> None:
        """Append consecutive deletions of existing keys in bulk, which is several times faster than `_append_each`."""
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
        """Switch to a new base database that contains every record up to `revision`.

        Returns the previous table of in-memory records. Freeing this table is slow, so the server empties it
        incrementally.
        """
        newer = list(takewhile(lambda row: row[0] >> MAIN_SHIFT > revision, reversed(self._recent.items())))
        held, self._recent = self._recent, dict(reversed(newer))
        self._recent_revisions = list(self._recent)
        self._base_revision = revision
        self.base = base
        return held

    def put_plain(self, key: bytes, value: bytes) -> KeyValue:
        """Put a key with no lease or options. This is faster than `WriteBatch.put`. The key must not be attached to a lease."""
        return self.put_over(self.read(key), key, value)

    def put_over(self, before: KeyValue | None, key: bytes, value: bytes) -> KeyValue:
        """Put a key that the caller has already read, without looking it up again. `before` is the key's current
        record, or None if the key does not exist. In all other respects, this is the same as `put_plain`.
        """
        main = self.revision + 1
        fields = (key, main, main, 1, value, 0)
        # Use the key object from the previous record (`before[0]`) instead of `key`. They are equal, and sharing one
        # object between all records of a key saves memory.
        if before is not None:
            fields = (before[0], before[1], main, before[3] + 1, value, 0)
        item = _new_item(KeyValue, fields)
        packed = main << MAIN_SHIFT
        self._recent[packed] = item
        self._recent_revisions.append(packed)
        self.index.add_packed(key, packed)
        self.revision = Revision(main)
        return item

    def compact_in_steps(self, keys_per_step: int) -> Iterator[None]:
        """Incrementally remove compacted records from the index, yielding after each step.

        The records themselves remain in the database file and in memory until a checkpoint rewrites the file. The
        records in memory cannot be dropped earlier, because the file may contain older records of the same key.
        Dropping only the newer ones would leave a gap in the key's version numbers (see `formats.record_scan`).
        """
        at = self.compact_revision
        for removed in self.index.compact_in_steps(at, keys_per_step):
            for start in range(0, max(len(removed), 1), _RECORDS_PER_STEP):
                self.superseded.add(at, self._size_of(removed[start : start + _RECORDS_PER_STEP]))
                yield

    def _size_of(self, revisions: list[int]) -> int:
        """Return the approximate total size in bytes of the puts at the given packed revisions."""
        puts = {packed: self._recent.get(packed) for packed in revisions if not packed & 1}
        in_base = self.base.size_of([packed for packed, item in puts.items() if item is None])
        return in_base + sum(len(item.key) + len(item.value) for item in puts.values() if item is not None)

    def pages(self) -> Iterator[RecordPage]:
        """Iterate over all stored records, including compacted ones, as input for `hashkv`. Records from the database
        file come first.
        """
        return self.frozen_pages()()

    def frozen_pages(self) -> Callable[[], Iterator[RecordPage]]:
        """Capture the current records and return a function that iterates over them in the same way as `pages`. The
        function can safely be called from another thread while the state is being modified.
        """
        return partial(record_pages, self.base, self.frozen_rows())

    def has_alarm(self, kind: schema.AlarmType) -> bool:
        """Check whether any member has an active alarm of the given type."""
        return any(alarm.kind == kind for alarm in self.alarms)

    def bucket_items(self, bucket: bytes) -> list[tuple[bytes, bytes]]:
        """Return the sorted elements of a bucket other than `key`. Elements that backstay does not use are copied
        unchanged from the database file.
        """
        whole = self._whole_bucket(bucket)
        if whole is None:
            whole = dict(self.base.items(bucket)) | self._changed_items(bucket)
            if bucket == schema.META and self.sealing_note is None:
                whole.pop(schema.SEALING, None)
        return sorted(whole.items())

    def frozen_buckets(self, names: Iterable[bytes]) -> Callable[[], dict[bytes, list[tuple[bytes, bytes]]]]:
        """Capture the current contents of the named buckets, and return a function that provides them. The function can
        be called from any thread.

        Encoding the leases is deferred to the returned function because there may be many of them. All other elements
        are encoded immediately.
        """
        leases = list(self.leases.granted.values())
        others = {name: self.bucket_items(name) for name in names if name != schema.LEASE}
        return lambda: others | {schema.LEASE: sorted(map(schema.encode_lease, leases))}

    def _whole_bucket(self, bucket: bytes) -> dict[bytes, bytes] | None:
        """Return the elements of a bucket whose contents are held entirely in memory, or None for any other bucket."""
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
        """Return the keys and values from the in-memory state that override those stored in `bucket`. The bucket may
        also contain other keys.
        """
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
    """Yield the records of `base` followed by the `newer` records, as input for `hashkv`."""
    yield from base.pages()
    for packed, item in newer:
        key, value = mvcc.encode_record(Record(unpack(packed), item))
        yield RecordPage(key + value, [(0, 0, len(key), len(key) + len(value))])


def without_value(item: KeyValue) -> KeyValue:
    """Strip the value and lease from a record for a `keys_only` response. etcd serves these requests from its index,
    which does not contain leases.
    """
    return item._replace(value=b"", lease=0)


def _marker(revision: Revision | None) -> bytes:
    return mvcc.encode_revision(RevisionKey(revision, 0)) if revision is not None else b""


# --- compacted bytes ---
#
# Tracks the disk space still occupied by compacted history, which determines when the database file is rewritten.


class Superseded:
    """The estimated disk space occupied by compacted records, tracked for each compaction. The sizes are not exact,
    because a checkpoint may run during a compaction.
    """

    def __init__(self) -> None:
        self._sizes: Counter[Revision] = Counter()
        self.total = 0
        """The total size in bytes of the compacted records in the database file and the WAL."""

    def add(self, at: Revision, size: int) -> None:
        """Add the size of records that the compaction at revision `at` has removed from the index."""
        self._sizes[at] += size
        self.total += size

    def rewrote_base(self, compacted: Revision) -> None:
        """Update the totals after a checkpoint has rewritten the database without the history before revision `compacted`."""
        self._sizes = Counter({at: size for at, size in self._sizes.items() if at > compacted})
        self.total = self._sizes.total()
