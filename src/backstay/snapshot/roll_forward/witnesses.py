"""Compares the records of a rolled-forward backup with other copies of them: in the member's damaged database, and in the archive.

A record never changes, so one record that differs shows that backup and log do not belong together. But bbolt has no checksums,
so a record of a damaged database may also differ because it is damaged. Such a record is not evidence.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import TypeAlias

from backstay.errors import FormatError
from backstay.formats import mvcc, schema
from backstay.formats.bbolt import Database
from backstay.formats.record_scan import compact_revision_from
from backstay.snapshot.canonical import Element
from backstay.snapshot.salvage.pages import Origin, PageRecords, decoded
from backstay.snapshot.salvage.roots import find_roots, read_bucket
from backstay.telemetry import SilentProgress

_Testimony: TypeAlias = tuple[bytes, bytes, bool]
"""Key and value of an element, and whether it is known to have survived the backup's compaction."""

_END: _Testimony = (b"\xff" * mvcc.TOMBSTONE_KEY_SIZE, b"", False)
_TEXT = frozenset((*range(0x20, 0x7F), *b"\t\n\r"))
_NEARLY_ALL = 0.9


class Disagreement(Exception):
    """A witness has another record than the backup or the log."""


class DatabaseRemains:
    """The readable parts of a member's database."""

    name = "the member's database"

    def __init__(self, database: Database) -> None:
        roots = find_roots(database)
        meta, _ = read_bucket(database, roots.headers.get(schema.META, b""))
        self.consistent_index = 0
        with suppress(FormatError):
            self.consistent_index = schema.decode_u64(meta.get(schema.CONSISTENT_INDEX, b""), "consistent_index")
        self._finished = compact_revision_from(
            [meta[schema.FINISHED_COMPACT]] if schema.FINISHED_COMPACT in meta else []
        )
        self._is_current = roots.keeps_its_pages
        self._pages = PageRecords(database, roots, self._finished, SilentProgress())
        self._is_newest = roots.is_newest and self._pages.reaches_the_end and self.consistent_index > 0

    def check_distance(self, newest: int, revision: int, index: int) -> None:
        """Raise `Disagreement` if the database, whose newest record has the revision `newest`, is too far ahead of a replay.

        The replay has `revision` at the entry `index`, and each later entry adds one revision at most. A restore may add more.
        """
        if self._is_newest and newest - revision > max(0, self.consistent_index - index):
            raise Disagreement(
                f"{self.name} has revision {newest} at entry {self.consistent_index}, which the log cannot reach"
            )

    def testimony(self, compact_revision: int) -> Iterator[_Testimony]:
        """The records, in order, for a comparison with a backup that has this compact revision."""
        is_compacted = self._is_current and self._finished >= compact_revision
        for item in self._pages:
            yield item.key, item.value, is_compacted and item.origin is Origin.TREE and item.create > 0


class Witness:
    """Checks the elements that pass through `checked` against its own. Raises `Disagreement`."""

    def __init__(self, name: str, testimony: Iterable[_Testimony], compact_revision: int, logged: range | None) -> None:
        """`logged` is None if the witness is intact. Else it has the revisions that are certain, because they are in the log."""
        self.name = name
        self._testimony = iter(testimony)
        self._next = next(self._testimony, _END)
        self._compact_revision, self._logged = compact_revision, logged

    @classmethod
    def of_archive(cls, records: Iterable[mvcc.Record], compact_revision: int) -> Witness:
        """A witness with the records of the archive, in order."""
        return cls("the archive", ((*mvcc.encode_record(record), False) for record in records), compact_revision, None)

    @property
    def is_silent(self) -> bool:
        """Whether the witness has no more records."""
        return self._next is _END

    def checked(self, elements: Iterable[Element]) -> Iterator[Element]:
        """Pass `elements` on. They must continue those of earlier calls."""
        testimony = self._testimony
        for element in elements:
            key, value = element
            while self._next[0] < key:
                self._skip_missing()
            if self._next[0] == key:
                if self._next[1] != value and not self._is_damaged(key, self._next[1], value):
                    raise self._disagreement()
                self._next = next(testimony, _END)
            yield element

    def newest_revision(self, reached: int) -> int:
        """Call this after all elements up to the revision `reached`. Returns the newest revision that the witness has."""
        while not self.is_silent and mvcc.decode_revision(self._next[0]).main <= reached:
            self._skip_missing()
        keys = (self._next[0], *(key for key, _, _ in self._testimony)) if not self.is_silent else ()
        return mvcc.decode_revision(keys[-1]).main if keys else 0

    def _skip_missing(self) -> None:
        """Skip a record that the result lacks. Only the backup's compaction can explain that."""
        key, _, has_survived = self._next
        if has_survived or mvcc.decode_revision(key).main > self._compact_revision:
            raise self._disagreement()
        self._next = next(self._testimony, _END)

    def _is_damaged(self, key: bytes, found: bytes, expected: bytes) -> bool:
        """Whether damage explains why the witness has `found`, and not another history. Damage never changes the length."""
        if self._logged is None:
            return False
        theirs, ours = decoded(key, found), mvcc.decode_key_value(expected)
        if theirs is None:
            return True
        if len(found) != len(expected) or theirs._replace(key=ours.key, value=ours.value) != ours:
            return False
        if mvcc.decode_revision(key).main in self._logged:
            return True
        # Clients write other text, or other binary values as a whole. Damage writes one byte many times, or noise into a part.
        changed = [byte for byte, right in zip(found, expected, strict=True) if byte != right]
        return not _TEXT.issuperset(changed) and (
            len(set(changed)) == 1 or len(changed) < _NEARLY_ALL * len(ours.value)
        )

    def _disagreement(self) -> Disagreement:
        return Disagreement(f"{self.name} has another record at revision {mvcc.decode_revision(self._next[0]).main}")
