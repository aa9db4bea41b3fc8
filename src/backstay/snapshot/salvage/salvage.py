"""What `examine` has saved of a damaged store: its records and other buckets, and what is lost."""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain

from backstay.formats import mvcc
from backstay.formats.wal.damaged_log import LostEntries
from backstay.snapshot.salvage.missing import Missing, Tally
from backstay.snapshot.salvage.pages import Item, Origin, PageRecords
from backstay.snapshot.salvage.partial_replay import Replayed, logged_items
from backstay.snapshot.salvage.source import DamagedStore
from backstay.text.values import Revision


@dataclass(frozen=True, slots=True)
class MissingEntry:
    """Lost data other than records: the entry `key` of `bucket`, and perhaps the entries after it."""

    bucket: str
    key: bytes


@dataclass(slots=True)
class Salvage:
    """The result of `examine`. With `log_is_whole`, the log contains the whole history."""

    damaged: DamagedStore
    pages: PageRecords
    entries: dict[bytes, dict[bytes, bytes]]
    tally: Tally
    compact_revision: Revision
    found_by: str
    log_is_whole: bool = False
    log_has_the_end: bool = False
    """Whether the log shows that the newest transaction on a readable page was the last one."""
    log_entries: int = 0
    corrected: int = 0
    missing_entries: tuple[MissingEntry, ...] = ()
    notes: tuple[str, ...] = ()
    unknown_until: int = 0
    """The revision at which the log begins, if nothing of the database is left."""
    lost_entries: tuple[LostEntries, ...] = ()
    left_out: frozenset[bytes] = frozenset()
    recovered: tuple[Item, ...] = ()
    """Lost records that were recovered from the log."""
    explained: frozenset[int] = frozenset()
    """Lost revisions whose writes are in the log. They are not reported as missing."""
    incomplete: frozenset[int] = frozenset()
    """Revisions that still lack a record, although the log has supplied others."""
    replayed: Replayed | None = None
    keeps_history: bool = True

    @property
    def revision(self) -> Revision:
        """The newest revision that is known to have existed."""
        missing = max((max(gap.first, gap.last) for gap in self.tally.missing), default=0)
        return Revision(max(self.tally.last, self.compact_revision, missing, 1))

    @property
    def written_compact_revision(self) -> Revision:
        """The compact revision of the salvaged file."""
        return self.compact_revision if self.keeps_history else self.revision

    @property
    def missing(self) -> tuple[Missing, ...]:
        """The known lost records."""
        return tuple(self.tally.missing)

    @property
    def is_complete(self) -> bool:
        """True if there is no sign of missing or outdated data."""
        return not (self.tally.missing or self.tally.doubtful or self.missing_entries or self.lost_entries)

    def items(self) -> Iterator[Item]:
        """The records, in the order of their revisions."""
        found = self.pages.of_tree() if self.log_is_whole else iter(self.pages)
        log = logged_items(self.replayed, self.compact_revision) if self.replayed is not None else iter(())
        for item in merged(found, chain(self.recovered, log), self):
            if not (item.origin is Origin.DOUBTFUL and item.user_key in self.left_out):
                yield item


def merged(found: Iterator[Item], log: Iterator[Item], salvage: Salvage) -> Iterator[Item]:
    """Merge `found` and `log` in order. If a record differs, the one from the log is used, because only the log has checksums."""
    salvage.corrected = 0
    other = next(log, None)
    for item in found:
        while other is not None and other.key < item.key:
            yield other
            other = next(log, None)
        if other is not None and other.key == item.key:
            if other.value != item.value and mvcc.decode_key_value(other.value) != mvcc.decode_key_value(item.value):
                salvage.corrected += 1
                item = other
            other = next(log, None)
        yield item
    while other is not None:
        yield other
        other = next(log, None)
