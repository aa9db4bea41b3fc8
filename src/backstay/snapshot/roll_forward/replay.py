"""Apply WAL entries to a database, yielding the new records instead of storing them.

The WAL can be larger than the memory available on a failing host. Later entries depend only on the latest record of
each key, so normally only that record's metadata and the WAL position of its value are kept.
"""

import struct
from collections.abc import Iterable, Iterator

from backstay.errors import FormatError
from backstay.formats import mvcc, requests
from backstay.formats.bbolt import Database
from backstay.formats.mvcc import KeyValue, Record
from backstay.formats.requests import decode_plain_write, decode_request
from backstay.formats.wal.stretches import Stretch
from backstay.snapshot.canonical import Element
from backstay.snapshot.opened.data_directory import counts_without_commit
from backstay.snapshot.roll_forward.releases import depends_on_release
from backstay.store import request_errors
from backstay.store.apply import apply_entry, apply_request
from backstay.store.base import Base
from backstay.store.key_index import MAIN_SHIFT, pack
from backstay.store.loader import load_into
from backstay.store.state import StoreState
from backstay.telemetry import Progress
from backstay.text.values import Revision

_NEWEST = struct.Struct("=qqqqqI")
"""The packed metadata of a key's latest record: create revision, mod revision, version, lease, and the value's WAL
offset and size.
"""
_NOT_IN_THE_ENTRY = -1

_ENTRIES_PER_STEP = 1_000


class Replay(StoreState):
    """The state of a database while WAL entries are replayed on top of it. It does not keep history, so it cannot serve
    read requests.

    The key index contains all records from the database, but only those replayed records that create or delete a key.
    """

    def __init__(self, database: Database, stretch: Stretch) -> None:
        super().__init__(Base(database))
        load_into(self)
        self.added_records = 0
        self.unusable = ""
        """The reason why the replay cannot apply the next WAL entry, which is the one after `consistent_index`. Empty
        if all entries so far could be applied.
        """
        self._stretch = stretch
        self._newest: dict[bytes, bytes] = {}
        """The latest metadata of each key that the replay has written and that still exists, packed in the `_NEWEST` format."""
        self._kept_values: dict[bytes, bytes] = {}
        """The existing values of keys that were put with `ignore_value`. Such a put keeps the old value, so its WAL
        entry does not contain one.
        """
        self._place, self._data = 0, b""
        """The WAL offset and data of the entry being applied."""
        self._assumed_compaction = self.compact_revision if self.compact_revision == self.revision else None
        """The backup's compact revision if it may not come from a real compaction, and None otherwise.

        When a repository drops a backup's history, it marks the backup as compacted at its latest revision. The cluster
        itself may never have compacted that far.
        """

    def elements(self, last_index: int, commit: int, progress: Progress) -> Iterator[Element]:
        """Apply the entries after `consistent_index`, and yield their records as elements of the `key` bucket.

        The replay stops early at an entry that cannot be applied or, in a multi-member cluster, at an entry above
        `commit`.
        """
        for first in range(self.consistent_index + 1, last_index + 1, _ENTRIES_PER_STEP):
            step = range(first, min(first + _ENTRIES_PER_STEP, last_index + 1))
            yield from self._apply_all(step, commit)
            if self.consistent_index >= first:
                self.term = self._stretch.term(self.consistent_index)
            if self.consistent_index != step[-1]:
                return
            progress.advance(self._stretch.size(step))

    def _apply_all(self, indexes: range, commit: int) -> Iterator[Element]:
        for index, place, data in self._stretch.requests(indexes):
            if index > commit and not counts_without_commit(self, self._stretch.entry(index)):
                return
            plain = None if self.access.enabled or self.alarms else decode_plain_write(data)
            if plain is not None and not self.leases.is_attached(plain[0]):
                key, value, expected = plain
                if element := self._put_plainly(key, value, expected, place + _find(data, value)):
                    yield element
            else:
                self._place, self._data = place, data
                records = self._apply(index, data)
                if self.unusable:
                    return
                yield from map(mvcc.encode_record, records)
            self.consistent_index = index

    def _put_plainly(self, key: bytes, value: bytes, expected: int | None, place: int) -> Element | None:
        """Apply a simple write recognised by `decode_plain_write`. This is a much faster equivalent of `_apply`."""
        if (newest := self._newest.get(key)) is not None:
            create, mod, version, _, _, _ = _NEWEST.unpack(newest)
        else:
            _, create, mod, version, _, _ = super().read(key) or KeyValue(key)
        if expected is not None and expected != mod:
            return None
        self.revision = main = Revision(self.revision + 1)
        if not version:
            create = main
            self.index.add_packed(key, main << MAIN_SHIFT)
        self._newest[key] = _NEWEST.pack(create, main, version + 1, 0, place, len(value))
        self.added_records += 1
        item = KeyValue(key, create, main, version + 1, value, 0)
        return mvcc.REVISION_STRUCT.pack(main, mvcc.SEPARATOR, 0), mvcc.encode_key_value(item)

    def _apply(self, index: int, data: bytes) -> tuple[Record, ...]:
        """Apply one entry. If it cannot be applied, set `unusable` and leave the data unchanged."""
        try:
            if not data:
                return apply_entry(self, self._stretch.entry(index)).records
            request = decode_request(data)
        except FormatError as problem:
            self.unusable = f"it cannot be decoded: {problem.what}"
            return ()
        is_assumed = self.compact_revision == self._assumed_compaction
        applied = None if depends_on_release(self, request) else apply_request(self, request)
        if applied is None or applied.refused is request_errors.INVALID_SORT:
            self.unusable = "the result of the request depends on the etcd version and is not recorded in the WAL"
        elif applied.refused in (request_errors.UNKNOWN_REQUEST, request_errors.UNKNOWN_ACTION):
            self.unusable = "this version of backstay does not support its request"
        elif applied.refused is request_errors.COMPACTED and is_assumed and isinstance(request.body, requests.Txn):
            self.unusable = (
                "the request reads an old revision, and backstay cannot determine from the backup whether that "
                "revision had been compacted"
            )
        return applied.records if applied is not None else ()

    def read(self, key: bytes, at: Revision | None = None) -> KeyValue | None:
        """Return the latest record of `key`, ignoring `at`."""
        newest = self._newest.get(key)
        if newest is None:
            return super().read(key)
        create, mod, version, lease, place, size = _NEWEST.unpack(newest)
        value = self._kept_values[key] if place == _NOT_IN_THE_ENTRY else self._stretch.read(place, size)
        return KeyValue(key, create, mod, version, value, lease)

    def read_all(self, keys: Iterable[bytes], at: Revision | None = None) -> list[KeyValue]:
        """Return an empty list without reading anything. The values are only needed for responses, which are discarded
        during a replay.
        """
        return []

    def append(self, records: list[Record]) -> None:
        """Store each of `records` as the latest record of its key."""
        for revision, (key, create, mod, version, value, lease) in records:
            self._kept_values.pop(key, None)
            if revision.tombstone:
                self._newest.pop(key, None)
            else:
                offset = _find(self._data, value)
                if offset < 0:
                    self._kept_values[key] = value
                place = self._place + offset if offset >= 0 else _NOT_IN_THE_ENTRY
                self._newest[key] = _NEWEST.pack(create, mod, version, lease, place, len(value))
            if revision.tombstone or version == 1:
                self.index.add_packed(key, pack(revision))
            self.leases.attach(key, lease)
            self.revision = Revision(revision.main)
        self.added_records += len(records)


def _find(data: bytes, value: bytes) -> int:
    """Find `value` in `data`, searching for a short prefix first because `bytes.find` is slow to prepare a large pattern."""
    offset = data.find(value[:16])
    return offset if data.startswith(value, offset) else data.find(value)
