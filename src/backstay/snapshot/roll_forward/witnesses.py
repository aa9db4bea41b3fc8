"""Compares the records of a rolled-forward backup with other copies of them: in the member's damaged database, and in the archive.

A record never changes, so one record that differs shows that backup and log do not belong together. But bbolt has no checksums,
so a record of a damaged database may also differ because it is damaged. Such a record is not evidence.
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
"""Key and value of an element, and its leaf if that is in the tree of a database."""

_END: _Stored = (b"\xff" * (mvcc.TOMBSTONE_KEY_SIZE + 1), b"", None)
_TEXT = frozenset((*range(0x20, 0x7F), *b"\t\n\r"))
_NEARLY_ALL = 0.9
_NEWEST_CANDIDATES = 16


class Disagreement(Exception):
    """A witness has another record than the backup or the log."""


class Witness:
    """Checks the elements that pass through `checked` against its own, which are intact. Raises `Disagreement`."""

    def __init__(self, name: str, elements: Iterable[_Stored], compact_revision: int) -> None:
        """`compact_revision` is that of the backup."""
        self.name = name
        self._elements = iter(elements)
        self._next = next(self._elements, _END)
        self._compact_revision = compact_revision

    @classmethod
    def of_archive(cls, records: Iterable[mvcc.Record], compact_revision: int) -> Witness:
        """A witness with the records of the archive, in order."""
        return cls("the change archive", ((*mvcc.encode_record(record), None) for record in records), compact_revision)

    @property
    def is_silent(self) -> bool:
        """Whether the witness has no more records."""
        return self._next is _END

    def checked(self, elements: Iterable[Element]) -> Iterator[Element]:
        """Pass `elements` on. They must continue those of earlier calls."""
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
        """Call this after the replay has reached `revision` at the entry `index`. Returns a newer revision of the witness, or 0."""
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
        """Whether the backup's compaction explains why the result lacks a record."""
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
    """The readable parts of a member's database. `consistent_index` is 0 if it is lost."""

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
        """The revision at `consistent_index`; None if either is not known."""
        if self.roots.is_newest and self.pages.reaches_the_end and self.consistent_index:
            markers = (meta.get(schema.SCHEDULED_COMPACT, b""), self.pages.last_key)
            self.revision = max(int.from_bytes(key[:8]) for key in markers)


class DatabaseWitness(Witness):
    """A witness whose records may be damaged. The records of the revisions `logged` are certain, because the log has them."""

    def __init__(self, remains: DatabaseRemains, compact_revision: int, logged: range) -> None:
        super().__init__("the member's database", _until_changed(remains.pages.unchecked()), compact_revision)
        self._remains, self._logged = remains, logged
        self._is_compacted = remains.roots.keeps_its_pages and remains.finished_compaction >= compact_revision

    def finish(self, revision: int, index: int) -> int:
        """Also compares the revisions, because after a restore with a bump the two may have no revision in common.

        Each entry adds one revision at most. The database may lack the effect of its last entry (`overlap.applied_indexes`).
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
        """Whether damage explains why the database differs, and not another history. Damage never changes the length."""
        key, found, _ = element
        theirs, ours = decoded(key, found), mvcc.decode_key_value(expected)
        if theirs is None or len(found) != len(expected) or theirs._replace(key=ours.key, value=ours.value) != ours:
            return False
        if mvcc.decode_revision(key).main in self._logged:
            return True
        # Clients write other text, or other binary values as a whole. Damage writes one byte many times, or noise into a part.
        changed = [byte for byte, right in zip(found, expected, strict=True) if byte != right]
        return not _TEXT.issuperset(changed) and (
            len(set(changed)) == 1 or len(changed) < _NEARLY_ALL * len(ours.value)
        )


def _until_changed(elements: Iterator[_Stored]) -> Iterator[_Stored]:
    """An etcd that runs on the database may reuse a page while it is read. The witness then has no more records."""
    with suppress(FormatError):
        yield from elements
