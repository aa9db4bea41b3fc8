"""Applies entries of a log to a database, and yields the new records instead of keeping them.

A log can be larger than the memory that a damaged host has to spare. Later entries depend only on the newest record of each key,
so the state has just its numbers, and the place of its value in the log.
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
"""Create revision, mod revision, version, lease, and the place and size of the value."""
_NOT_IN_THE_ENTRY = -1

_ENTRIES_PER_STEP = 1_000


class Replay(StoreState):
    """The state of `database`, to which entries of `stretch` are applied. It has no history, so reads give no useful answers.

    Its index has the records of the database, and only those later records that create or delete a key.
    """

    def __init__(self, database: Database, stretch: Stretch) -> None:
        super().__init__(Base(database))
        load_into(self)
        self.added_records = 0
        self.unusable = ""
        """Why the entry after `consistent_index` cannot be applied; empty if the replay has not met such an entry."""
        self._stretch = stretch
        self._newest: dict[bytes, bytes] = {}
        """`_NEWEST` of each existing key that an entry has written."""
        self._kept_values: dict[bytes, bytes] = {}
        """The values that a put with `ignore_value` has taken over."""
        self._place, self._data = 0, b""
        """Of the entry that is being applied."""
        self._assumed_compaction = self.compact_revision if self.compact_revision == self.revision else None
        """A repository marks a backup as compacted when it drops its history. The cluster may have had that history still."""

    def elements(self, last_index: int, commit: int, progress: Progress) -> Iterator[Element]:
        """Apply the entries after `consistent_index`, and yield their records as elements of bucket `key`.

        This ends early at an entry that is unusable, or that is above `commit` in a cluster of several members.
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
        """Does the same as `_apply` for the writes of `decode_plain_write`, but many times as fast."""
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
        """Apply one entry, or set `unusable` and change nothing."""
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
        """The newest record of `key`, whatever `at` is."""
        newest = self._newest.get(key)
        if newest is None:
            return super().read(key)
        create, mod, version, lease, place, size = _NEWEST.unpack(newest)
        value = self._kept_values[key] if place == _NOT_IN_THE_ENTRY else self._stretch.read(place, size)
        return KeyValue(key, create, mod, version, value, lease)

    def read_all(self, keys: Iterable[bytes], at: Revision | None = None) -> list[KeyValue]:
        """Nothing: only the answers to ranges need this."""
        return []

    def append(self, records: list[Record]) -> None:
        """Note `records` as the newest of their keys."""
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
    """Like `data.find(value)`, which takes long to prepare the search for a large value."""
    offset = data.find(value[:16])
    return offset if data.startswith(value, offset) else data.find(value)
