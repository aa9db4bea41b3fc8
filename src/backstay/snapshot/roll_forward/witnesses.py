"""Cross-check a rolled-forward backup against independent sources ("witnesses"): the member's corrupt database and the
change archive.

Records are immutable, so a single mismatch shows that the backup and the WAL do not belong together. However, bbolt has
no checksums, so a record in a corrupt database may differ because of the corruption. Mismatches of that kind are
ignored.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain

from backstay.errors import FormatError
from backstay.formats import mvcc, schema
from backstay.formats.bbolt import Database
from backstay.formats.bbolt.damaged_file import Found
from backstay.formats.record_scan import compact_revision_from
from backstay.snapshot.canonical import Element
from backstay.snapshot.salvage.pages import PageRecords, decoded
from backstay.snapshot.salvage.roots import find_roots, read_bucket
from backstay.telemetry import SilentProgress

type _Stored = tuple[bytes, bytes, Found | None]
"""An element's key, value and leaf page. The page is None unless it is reachable in a database's B+tree."""

_END: _Stored = (b"\xff" * (mvcc.TOMBSTONE_KEY_SIZE + 1), b"", None)
_TEXT = frozenset((*range(0x20, 0x7F), *b"\t\n\r"))
_NEARLY_ALL = 0.9
_NEWEST_CANDIDATES = 16


class Disagreement(Exception):
    """Raised if the change archive or the member's database contradicts the backup or the WAL."""


class Witness:
    """An independent source of intact records against which a WAL replay is cross-checked. The `checked` method
    compares the replayed records with this source and raises `Disagreement` on a mismatch.
    """

    def __init__(self, name: str, elements: Iterable[_Stored], compact_revision: int) -> None:
        """Initialise the cross-check. `compact_revision` is the backup's compact revision."""
        self.name = name
        self._elements = iter(elements)
        self._next = next(self._elements, _END)
        self._compact_revision = compact_revision

    @classmethod
    def of_archive(cls, records: Iterable[mvcc.Record], compact_revision: int) -> Witness:
        """Create a cross-check from the change archive's records, which must be in revision order."""
        return cls("the change archive", ((*mvcc.encode_record(record), None) for record in records), compact_revision)

    @property
    def is_silent(self) -> bool:
        """Whether there are no records left to compare."""
        return self._next is _END

    def checked(self, elements: Iterable[Element]) -> Iterator[Element]:
        """Yield `elements` unchanged, checking each one against this source's record for the same revision. The
        comparison resumes where the previous call stopped, so successive calls must pass the elements in order.
        """
        own = self._elements
        for element in elements:
            key, value = element
            while self._next[0] < key:
                self._skip_missing()
            if self._next[0] == key:
                if self._next[1] != value and self._is_valid(self._next) and not self._is_damage(self._next, value):
                    raise self._disagreement()
                self._next = next(own, _END)
            yield element

    def finish(self, revision: int, index: int) -> int:
        """Finish the cross-check after the replay has ended at `revision` and WAL entry `index`. Return this source's
        latest revision if it is ahead of the replay, and 0 otherwise.
        """
        while self._next[0] < mvcc.encode_revision(mvcc.RevisionKey(revision + 1, 0)):
            self._skip_missing()
        if self.is_silent:
            return 0
        newest = filter(self._is_valid, deque(chain([self._next], self._elements), maxlen=_NEWEST_CANDIDATES))
        return max((mvcc.decode_revision(key).main for key, _, _ in newest), default=0)

    def _skip_missing(self) -> None:
        if not self._may_be_compacted(self._next) and self._is_valid(self._next):
            raise self._disagreement()
        self._next = next(self._elements, _END)

    def _may_be_compacted(self, element: _Stored) -> bool:
        """Check whether a record is old enough to have been removed by the backup's last compaction. That would explain
        why it is missing from the rolled-forward data.
        """
        return int.from_bytes(element[0][:8]) <= self._compact_revision

    def _is_valid(self, element: _Stored) -> bool:
        return True

    def _is_damage(self, element: _Stored, expected: bytes) -> bool:
        return False

    def _disagreement(self) -> Disagreement:
        return Disagreement(
            f"{self.name} has a different record at revision {mvcc.decode_revision(self._next[0]).main}"
        )


class DatabaseRemains:
    """The parts of a member's database that can still be read. `consistent_index` is 0 if that value is unreadable."""

    def __init__(self, database: Database) -> None:
        self.roots = find_roots(database)
        meta, _ = read_bucket(database, self.roots.headers.get(schema.META, b""))
        self.consistent_index = 0
        with suppress(FormatError):
            self.consistent_index = schema.decode_u64(meta.get(schema.CONSISTENT_INDEX, b""), "consistent_index")
        self.finished_compaction = compact_revision_from(
            meta[name] for name in (schema.FINISHED_COMPACT,) if name in meta
        )
        self.pages = PageRecords(database, self.roots, self.finished_compaction, SilentProgress())
        self.revision: int | None = None
        """The revision at `consistent_index`, or None if either value is unknown."""
        if self.roots.is_newest and self.pages.reaches_the_end and self.consistent_index:
            markers = (meta.get(schema.SCHEDULED_COMPACT, b""), self.pages.last_key)
            self.revision = max(int.from_bytes(key[:8]) for key in markers)


class DatabaseWitness(Witness):
    """A cross-check against the member's database, which may be corrupt. `logged` is the range of revisions whose
    writes are in the WAL. Within that range, the WAL is trusted more than the database.
    """

    def __init__(self, remains: DatabaseRemains, compact_revision: int, logged: range) -> None:
        super().__init__("the member's database", _until_changed(remains.pages.unchecked()), compact_revision)
        self._remains, self._logged = remains, logged
        self._is_compacted = remains.roots.keeps_its_pages and remains.finished_compaction >= compact_revision

    def finish(self, revision: int, index: int) -> int:
        """Finish the cross-check, and also check that the revision of the member's database is plausible. Comparing
        records is not enough, because after a restore with a revision bump, the database and the backup may have no
        revision in common.

        Each WAL entry adds at most one revision, which limits the revision that the database can have reached. The
        check allows for etcd not having applied the last entry yet (see `overlap.applied_indexes`).
        """
        newest, own = super().finish(revision, index), self._remains.revision
        ahead = self._remains.consistent_index - index
        if own is None:
            return newest
        if own > revision + max(0, ahead) or own < min(revision + min(0, ahead) - 1, self._compact_revision):
            raise Disagreement(
                f"{self.name} is inconsistent with the backup because it has revision {own} at WAL entry "
                f"{index + ahead}, which is outside the expected range for that entry"
            )
        return newest

    def _may_be_compacted(self, element: _Stored) -> bool:
        key, value, leaf = element
        has_survived = self._is_compacted and leaf is not None and len(key) == mvcc.KEY_SIZE and bool(value)
        return super()._may_be_compacted(element) and not has_survived

    def _is_valid(self, element: _Stored) -> bool:
        key, _, leaf = element
        return leaf is None or self._remains.pages.is_intact(key, leaf)

    def _is_damage(self, element: _Stored, expected: bytes) -> bool:
        """Check whether a mismatch is explained by corruption rather than by a different history. Corruption does not
        change a record's length.
        """
        key, found, _ = element
        theirs, ours = decoded(key, found), mvcc.decode_key_value(expected)
        if theirs is None or len(found) != len(expected) or theirs._replace(key=ours.key, value=ours.value) != ours:
            return False
        if mvcc.decode_revision(key).main in self._logged:
            return True
        # Decide whether the value is corrupt or was written by a cluster with a different history. Corruption typically
        # fills a region with one repeated byte or overwrites part of the value with noise. In a different history, the
        # value would contain other text or completely different binary data.
        changed = [byte for byte, right in zip(found, expected, strict=True) if byte != right]
        return not _TEXT.issuperset(changed) and (
            len(set(changed)) == 1 or len(changed) < _NEARLY_ALL * len(ours.value)
        )


def _until_changed(elements: Iterator[_Stored]) -> Iterator[_Stored]:
    """Yield `elements`, stopping at the first format error because a running etcd may reuse a page while it is being read."""
    with suppress(FormatError):
        yield from elements
