"""Reads keys from a backup in a repository, at its latest revision or at an older revision selected by the user.

A backup's records are stored in several sorted data files. Each file consists of independently readable frames, and its
footer lists the first key of each frame. A key lookup therefore usually reads one frame per file, and a prefix scan
reads only the frames that can contain the prefix. `Selection.seek` can narrow the scan further to many small ranges.
Values are not written to disk in plaintext.
"""

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

from backstay.errors.findings import Finding
from backstay.formats import hashkv, mvcc, schema
from backstay.formats.mvcc import KeyValue, Record, RevisionKey
from backstay.repository.external_sort import RecordSorter, by_revision
from backstay.repository.points.key_reader import PointView
from backstay.repository.records import RecordFields, Seek, StoredRecord
from backstay.repository.repository import Entropy
from backstay.runtime.closeable import Closing
from backstay.sources.repository.saved_state import SavedState
from backstay.sources.selection import Selection
from backstay.sources.source import FIRST, NEWEST, Counts, Entry
from backstay.text.values import Revision, after_prefix

_SIZE: Final = 5
_MAIN: Final = 6
_TOMBSTONE: Final = 7
"""Indexes into the `RecordFields` tuple. The fields before `_MAIN` are the fields of an `Entry`."""


class RepositorySource(Closing):
    """A source that reads from a backup in a repository. `spill` is the directory for encrypted temporary files, and
    the `close` callback is invoked when the source is closed.
    """

    def __init__(
        self,
        view: PointView,
        state: SavedState,
        *,
        location: str,
        spill: Path,
        entropy: Entropy,
        close: Callable[[], None] | None = None,
    ) -> None:
        view.point.require_revision(None if state.revision == view.revision else state.revision)
        self.state = state
        self.point = view.point
        self._spill, self._entropy = spill, entropy
        self._view = view
        self._revision = Revision(state.revision)
        self._location = location
        self._close = close

    def describe(self) -> str:
        manifest, state = self.point.manifest, self.state
        if state.is_archived:
            return (
                f"{manifest.cluster} as of {state.time:%Y-%m-%d %H:%M:%S}Z at revision {state.revision}, from the "
                f"changes archived after backup {manifest.id} in {self._location}"
            )
        at = "" if self._revision == self._view.revision else f" at revision {self._revision}"
        return (
            f"backup {manifest.id} of {manifest.cluster}, {manifest.time:%Y-%m-%d %H:%M:%S}Z{at}, in {self._location}"
        )

    @property
    def findings(self) -> tuple[Finding, ...]:
        return ()

    @property
    def revision(self) -> Revision:
        return self._revision

    @property
    def compact_revision(self) -> Revision:
        return Revision(self._view.compact_revision)

    @property
    def salvaged_at(self) -> Revision | None:
        marks = (
            value for bucket, key, value in self.point.entries() if (bucket, key) == (schema.META, schema.SALVAGED)
        )
        return schema.decode_salvaged(next(marks, b""))

    @property
    def file_size(self) -> int:
        return self.point.facts.file.size

    def keys(self, selection: Selection, revision: Revision = NEWEST, *, sizes: bool = True) -> Iterator[Entry]:
        at = self._checked(revision)
        if selection == Selection() and selection.seek is None:
            found = (fields for fields in self._view.alive_fields(at) if fields[_MAIN] >= 1)
        else:
            found = (record.fields for record in self._alive(selection, at))
        return (_entry(fields, sizes) for fields in found)

    def count(self, selection: Selection, revision: Revision = NEWEST, *, sizes: bool = True) -> Counts:
        keys = value_bytes = 0
        for entry in self.keys(selection, revision, sizes=sizes):
            keys += 1
            value_bytes += entry.size or 0
        return Counts(keys, value_bytes if sizes else None)

    def get(self, key: bytes, revision: Revision = NEWEST) -> KeyValue | None:
        at = self._checked(revision)
        record = self._view.newest(key, at) if key else None
        return None if record is None else mvcc.decode_key_value(record.value)

    def items(self, selection: Selection, revision: Revision = NEWEST) -> Iterator[KeyValue]:
        at = self._checked(revision)
        return (mvcc.decode_key_value(record.value) for record in self._alive(selection, at))

    def items_of(self, keys: Sequence[bytes], revision: Revision = NEWEST) -> Iterator[KeyValue]:
        wanted, at = frozenset(keys), self._checked(revision)
        found = (
            record
            for first, last in self._view.neighbours(keys)
            for record in self._view.alive(at, first, last + b"\0")
        )
        return (mvcc.decode_key_value(record.value) for record in found if record.key in wanted and self._shows(record))

    def differing_items(
        self, revision: Revision, other: RepositorySource, other_revision: Revision, seek: Seek | None = None
    ) -> Iterator[tuple[bytes, KeyValue | None, KeyValue | None]] | None:
        """Return the keys that differ between two backups, with both records, sorted by key. Return None unless both
        backups are read at their latest revisions and share a base data file.
        """
        is_whole = (self._checked(revision), other._checked(other_revision)) == (
            self._view.revision,
            other._view.revision,
        )
        if not is_whole or not self._view.shares_base(other._view):
            return None
        pairs = ((self._item(old), other._item(new)) for old, new in self._view.differing(other._view, seek))
        return ((known.key, old, new) for old, new in pairs if (known := old or new) is not None)

    def _item(self, record: StoredRecord | None) -> KeyValue | None:
        return mvcc.decode_key_value(record.value) if record is not None and self._shows(record) else None

    def history(self, key: bytes) -> Iterator[Record]:
        if key:
            yield from (_record(record) for record in self._view.records(key, key + b"\0") if self._shows(record))

    def versions(self, key: bytes) -> Iterator[Record]:
        return (_record(record) for record in self._view.versions(key) if self._shows(record)) if key else iter(())

    def records(self, selection: Selection, first: Revision = FIRST) -> Iterator[Record]:
        matches = selection.matches
        with RecordSorter(by_revision, self._spill, self._entropy) as found:
            view, prefix = self._view, selection.prefix
            for record in view.records(prefix, after_prefix(prefix), selection.seek, since=first):
                if record.main >= first and self._shows(record) and matches(record.key):
                    found.add(record)
            yield from (_record(record) for record in found)

    def deleted_keys(self, first: Revision, seek: Seek) -> set[bytes]:
        """Return the keys that were deleted at or after revision `first`. `seek` identifies the keys to skip. Unlike
        `records`, this method does not have to merge or sort any records.
        """
        return set(self._view.deleted_keys(range(max(first, 1), self._revision + 1), seek))

    def stored_entries(self, revision: Revision = NEWEST) -> Iterator[tuple[Entry, int, bool]]:
        """Iterate over all stored records up to `revision`, sorted by key. Each item is a tuple of the key's metadata,
        the record's revision and whether the record is a deletion.
        """
        at = self._checked(revision)
        found = (fields for fields in self._view.all_fields() if 1 <= fields[_MAIN] <= at)
        return ((_entry(fields, True), fields[_MAIN], fields[_TOMBSTONE]) for fields in found)

    def require_unchanged(self) -> None:
        """Do nothing, because all data in a backup is authenticated when it is read."""

    def close(self) -> None:
        self._view.forget_frames()
        if self._close is not None:
            self._close()
            self._close = None

    def _checked(self, revision: Revision) -> Revision:
        return hashkv.check_revision(revision, self.revision, self.compact_revision)

    def _alive(self, selection: Selection, at: Revision) -> Iterator[StoredRecord]:
        """Yield the records of the selected keys that exist at revision `at`, sorted by key."""
        matches = selection.matches
        for record in self._view.alive(at, selection.prefix, after_prefix(selection.prefix), selection.seek):
            if self._shows(record) and matches(record.key):
                yield record

    def _shows(self, record: StoredRecord) -> bool:
        # Hide two kinds of records that etcd does not serve: the keyless marker that a restore with a revision bump
        # leaves behind, and records at revision 0.
        return bool(record.key) and 1 <= record.main <= self._revision


def _entry(fields: RecordFields, sizes: bool) -> Entry:
    # This is faster than calling `Entry()`.
    return tuple.__new__(Entry, fields[:_MAIN] if sizes else (*fields[:_SIZE], None))


def _record(record: StoredRecord) -> Record:
    return Record(RevisionKey(record.main, record.sub, record.tombstone), mvcc.decode_key_value(record.value))
