"""Read keys from a backup without restoring it, at any revision that its data files contain.

Data files are sorted by key and have a frame index. Reading one key requires about one frame from each file, reading a
range requires the overlapping frames, and reading all keys requires one pass over the files.

Each frame is authenticated when it is read. Additional checks depend on the type of read:

    read                additional check
    all keys            the digest in the manifest, or each file's SHA-256 for a restore point in the change archive
    a key or prefix     none
    with `seek`         each file matches the manifest (`RunReader.authenticate`)
"""

import heapq
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from itertools import groupby, repeat

from backstay.formats import mvcc
from backstay.formats.mvcc import KeyValue
from backstay.repository.external_sort import by_revision
from backstay.repository.points import merge
from backstay.repository.points.reader import PointReader, vanished_records
from backstay.repository.records import RecordFields, Seek, StoredRecord
from backstay.repository.run.frame_cache import FrameCache
from backstay.repository.run.reader import RunReader
from backstay.runtime import native
lazy from backstay.repository.points.native_records import deleted_keys, streamed_fields, streamed_records

_NEAR_FRAMES = 4
"""The maximum distance, in frames, at which keys are read in one sequential pass. Reading this many frames costs about
as much as a new lookup in every data file.
"""
_CACHE_BYTES, _CACHE_BYTES_PER_RUN = 48 << 20, 1 << 20
_SMALL_BYTES = 256 << 10
"""The total data file size up to which reading a backup is too fast to benefit from threads."""


class PointView:
    """A key reader for one backup. It caches the footers of the data files and does not need to be closed. It raises
    the same errors as `PointReader`.
    """

    def __init__(self, point: PointReader) -> None:
        self.point = point
        self._cache = FrameCache(_CACHE_BYTES + _CACHE_BYTES_PER_RUN * len(point.manifest.runs))
        self._states: dict[int, PointView] = {}

    @property
    def revision(self) -> int:
        """The revision at which the backup was taken."""
        return self.point.facts.revision

    @property
    def compact_revision(self) -> int:
        """The oldest readable revision, or -1 if the source was never compacted."""
        return self.point.facts.compact_revision

    def alive(self, at: int, first: bytes = b"", end: bytes = b"", seek: Seek | None = None) -> Iterator[StoredRecord]:
        """Yield the records of the keys in [`first`, `end`) that exist at revision `at`, in key order.

        An empty `end` means no upper bound. Keys that `seek` skips are omitted.
        """
        # The revision check is needed because, for a restore point in the change archive, the data files also contain
        # later revisions.
        if at == self.revision and self.point.has_digest:
            records = self._state(first, end, seek) if first or end or seek else self._whole(is_state=True)
            return (record for record in records if not record.tombstone)
        return _newest_of_each(self._for_state(at, may_read=True).records(first, end, seek), at)

    def records(
        self, first: bytes = b"", end: bytes = b"", seek: Seek | None = None, *, since: int = 0
    ) -> Iterator[StoredRecord]:
        """Yield all puts and deletions for the keys in [`first`, `end`), in key order.

        The optional `seek` function selects keys to skip. Records older than revision `since` may be omitted.
        """
        readers = [reader for reader in self._readers if since <= 1 or reader.footer.end >= since]
        if first or end or seek:
            runs = [self._within(reader, first, end, seek, since if since > 1 else 0) for reader in readers]
        elif len(readers) == len(self._readers):
            return self._whole(is_state=self._is_state_only)
        else:
            runs = [reader.records() for reader in readers]
        return merge.everything(merge.merged(runs), self.point.facts.rule, self._vanished)

    def deleted_keys(self, revisions: range, seek: Seek) -> Iterator[bytes]:
        """Yield the key of each deletion within `revisions`, in no particular order. Keys that `seek` skips are omitted."""
        deleted, covered = self.point.known_deletions(revisions.stop - 1)
        readers = [one for one in self._readers if one.footer.end >= revisions.start and one.name not in covered]
        yield from (key for key, last in deleted if last >= revisions.start and seek(key) == key)
        for reader in readers:
            reader.authenticate()
            yield from _deleted_keys(reader, revisions, seek)

    def alive_fields(self, at: int) -> Iterator[RecordFields]:
        """Yield the `fields` of all keys that exist at revision `at`. This can be faster than `alive` by not decoding
        values in Python.
        """
        if at == self.revision and self.point.has_digest:
            return (fields for fields in self._whole_fields(is_state=True) if not fields[-1])
        return (record.fields for record in self.alive(at) if record.key)

    def all_fields(self) -> Iterator[RecordFields]:
        """Yield the `fields` of all records that have a key. This is the faster equivalent of `records`."""
        return self._whole_fields(is_state=self._is_state_only)

    def neighbours(self, keys: Sequence[bytes]) -> Iterator[tuple[bytes, bytes]]:
        """Group the sorted `keys` into ranges whose records are close together in the full backup's data file. Yield
        the first and last key of each range.
        """
        frames = self._chain[0].footer.frames
        first, last, before = b"", b"", -1
        for key in keys:
            frame = bisect_right(frames, key, key=lambda index: index.first)
            if before >= 0 and frame > before + _NEAR_FRAMES:
                yield first, last
                before = -1
            first, last, before = key if before < 0 else first, key, frame
        if keys:
            yield first, last

    def shares_base(self, other: PointView) -> bool:
        """Check whether both views show a backup itself, rather than a point in the change archive, and build on the
        same full backup. `differing` requires this.
        """
        return self.point.has_digest and other.point.has_digest and self._chain[0].name == other._chain[0].name

    def differing(
        self, other: PointView, seek: Seek | None = None
    ) -> Iterator[tuple[StoredRecord | None, StoredRecord | None]]:
        """Yield the newest records from this backup and `other` for each key that differs, in key order. None
        represents a missing key.

        Data files shared by both backups are read only once. The records are verified against the SHA-256 in each
        file's name, unless `seek` skips some keys.
        """
        mine, others = ({reader.name: reader for reader in view._chain} for view in (self, other))
        runs = {
            name: reader.records() if seek is None else self._within(reader, b"", b"", seek)
            for name, reader in (mine | others).items()
        }
        marked = (zip(records, repeat((name in mine, name in others))) for name, records in runs.items())
        for _, group in groupby(heapq.merge(*marked), key=lambda entry: entry[0].key):
            old = new = None
            for record, (is_mine, is_other) in group:
                old, new = record if is_mine else old, record if is_other else new
            old, new = self._if_alive(old), other._if_alive(new)
            if old is not new and old != new:
                yield old, new

    def forget_frames(self) -> None:
        """Clear the frame cache to free memory. The backup remains readable."""
        self._cache.clear()

    def _if_alive(self, record: StoredRecord | None) -> StoredRecord | None:
        return None if record is None or record.tombstone or record[1:3] in self._vanished else record

    def versions(self, key: bytes) -> list[StoredRecord]:
        """Return all records of one key, oldest first, including records that etcd compacted after an earlier backup.

        If etcd compacted a key's deletion before the next backup, the exact revision of the deletion is unknown and the
        result contains a deletion at a later revision.
        """
        found: dict[tuple[int, int], StoredRecord] = {}
        ends: dict[tuple[int, int], int] = {}
        for reader in self._readers:
            found |= {record[1:3]: record for record in reader.of_key(key, self._cache)}
            ends |= dict.fromkeys(reader.footer.vanished, reader.footer.end)
        stored = sorted(found)
        for number in found.keys() & ends.keys():
            # A merged file spans several backups, so it may also contain the key's re-creation.
            end = min([ends[number], *(later[0] - 1 for later in stored if later > number)])
            found.setdefault((end, 0), StoredRecord(key, end, 0, True, mvcc.encode_key_value(KeyValue(key))))
        return sorted(found.values(), key=by_revision)

    def newest(self, key: bytes, at: int) -> StoredRecord | None:
        """Return the record of one key at revision `at`, or None if the key did not exist."""
        found: StoredRecord | None = None
        view = self if at == self.revision else self._for_state(at, may_read=False)
        readers = self._chain if at == self.revision else view._readers
        for reader in sorted(readers, key=lambda run_reader: run_reader.footer.end, reverse=True):
            footer = reader.footer
            if footer.start >= at or (found is not None and found.main > footer.end):
                continue
            for record in (reader.newest(key, self._cache),) if footer.end <= at else reader.of_key(key, self._cache):
                if record is not None and record.main <= at and (found is None or record[1:3] > found[1:3]):
                    found = record
        return view._if_alive(found)

    def _for_state(self, at: int, *, may_read: bool) -> PointView:
        """Return a view that is optimised for reading revision `at` and may not contain other revisions. If the backup
        covers a day of changes, this view needs far fewer data files than the full view.
        """
        if (view := self._states.get(at)) is not None:
            return view
        point = self.point.for_state(at, may_read=may_read)
        if point is self.point:
            return self
        view = PointView(point)
        view._cache = self._cache
        self._states = {at: view}
        return view

    def _state(self, first: bytes, end: bytes, seek: Seek | None) -> Iterator[StoredRecord]:
        records = merge.merged(self._within(reader, first, end, seek) for reader in self._chain)
        return merge.state(records, self.revision, self._vanished)

    def _within(
        self, reader: RunReader, first: bytes, end: bytes, seek: Seek | None, since: int = 0
    ) -> Iterator[StoredRecord]:
        if seek is not None:
            reader.authenticate()
        return reader.within(first, end, seek=seek, since=since, cache=self._cache)

    def _whole(self, *, is_state: bool) -> Iterator[StoredRecord]:
        readers = self._chain if is_state else self._readers
        if _is_for_extension(readers):
            return streamed_records(self.point, readers, is_state=is_state)
        return self.point.state() if is_state else self.point.everything()

    def _whole_fields(self, *, is_state: bool) -> Iterator[RecordFields]:
        readers = self._chain if is_state else self._readers
        if _is_for_extension(readers):
            return streamed_fields(self.point, readers, is_state=is_state)
        return (record.fields for record in self._whole(is_state=is_state) if record.key)

    @property
    def _is_state_only(self) -> bool:
        return self.point.has_digest and self.point.manifest.is_state_only

    @cached_property
    def _chain(self) -> Sequence[RunReader]:
        return self.point.chain()

    @cached_property
    def _readers(self) -> Sequence[RunReader]:
        return (*self._chain, *self.point.histories())

    @cached_property
    def _vanished(self) -> frozenset[tuple[int, int]]:
        return vanished_records(self._chain)


def _deleted_keys(reader: RunReader, revisions: range, seek: Seek) -> Iterator[bytes]:
    since = revisions.start
    if (
        native.absent is None
        and (found := deleted_keys(reader.frames_within(seek=seek, since=since), revisions)) is not None
    ):
        return (key for key in found if seek(key) == key)
    records = reader.within(b"", b"", seek=seek, since=since)
    return (record.key for record in records if record.key and record.tombstone and record.main in revisions)


def _is_for_extension(readers: Sequence[RunReader]) -> bool:
    return native.absent is None and sum(reader.size for reader in readers) > _SMALL_BYTES


def _newest_of_each(records: Iterable[StoredRecord], at: int) -> Iterator[StoredRecord]:
    """Yield the newest record of each key at or below revision `at`, unless it is a deletion."""
    newest: StoredRecord | None = None
    for record in records:
        if newest is not None and newest.key != record.key:
            if not newest.tombstone:
                yield newest
            newest = None
        if record.main <= at:
            newest = record
    if newest is not None and not newest.tombstone:
        yield newest
