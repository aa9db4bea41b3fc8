"""The result of salvaging a corrupt database: the recovered records and buckets, and a list of what was lost."""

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
    """Lost data outside the `key` bucket: the entry `key` in `bucket`, and possibly the entries after it."""

    bucket: str
    key: bytes


@dataclass(slots=True)
class Salvage:
    """The data recovered by `examine`. `log_is_whole` is true if the WAL contains the entire history."""

    damaged: DamagedStore
    pages: PageRecords
    entries: dict[bytes, dict[bytes, bytes]]
    tally: Tally
    compact_revision: Revision
    found_by: str
    log_is_whole: bool = False
    log_has_the_end: bool = False
    """Whether the WAL confirms that the latest transaction on the readable pages was also the database's last transaction."""
    log_entries: int = 0
    corrected: int = 0
    missing_entries: tuple[MissingEntry, ...] = ()
    notes: tuple[str, ...] = ()
    unknown_until: int = 0
    """The estimated revision at which the WAL starts, if no records could be recovered from the database."""
    lost_entries: tuple[LostEntries, ...] = ()
    left_out: frozenset[bytes] = frozenset()
    recovered: tuple[Item, ...] = ()
    """The lost records that were recovered from the WAL."""
    explained: frozenset[int] = frozenset()
    """The lost revisions whose writes were found in the WAL. Any of their records that are absent because of compaction
    are not reported as missing.
    """
    incomplete: frozenset[int] = frozenset()
    """The revisions for which the WAL supplied only some of the records."""
    replayed: Replayed | None = None
    keeps_history: bool = True

    @property
    def revision(self) -> Revision:
        """The highest revision that was recovered, compacted or reported as missing."""
        missing = max((max(gap.first, gap.last) for gap in self.tally.missing), default=0)
        return Revision(max(self.tally.last, self.compact_revision, missing, 1))

    @property
    def written_compact_revision(self) -> Revision:
        """The compact revision of the salvaged file."""
        return self.compact_revision if self.keeps_history else self.revision

    @property
    def missing(self) -> tuple[Missing, ...]:
        """The records that are known or suspected to have been lost."""
        return tuple(self.tally.missing)

    @property
    def is_complete(self) -> bool:
        """Whether the salvaged data shows no sign of being incomplete or stale."""
        return not (self.tally.missing or self.tally.doubtful or self.missing_entries or self.lost_entries)

    def items(self) -> Iterator[Item]:
        """Yield the salvaged records in revision order."""
        found = self.pages.of_tree() if self.log_is_whole else iter(self.pages)
        log = logged_items(self.replayed, self.compact_revision) if self.replayed is not None else iter(())
        for item in merged(found, chain(self.recovered, log), self):
            if not (item.origin is Origin.DOUBTFUL and item.user_key in self.left_out):
                yield item


def merged(found: Iterator[Item], log: Iterator[Item], salvage: Salvage) -> Iterator[Item]:
    """Merge the records from the database and the WAL in revision order. If they differ, the WAL's record is used
    because only the WAL has checksums.
    """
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
