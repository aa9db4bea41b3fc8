"""Adds all key-value records since the previous backup to a new backup, including those that etcd has since compacted.

The archive batches are first verified against the snapshot: after applying the same compaction, they must contain
exactly the snapshot's records. Any records that are not part of the backup's current state are then stored as its
revision history. This normally makes the batches redundant.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from backstay.repository.archive.batches import Batch
from backstay.repository.archive.notes import Notes
from backstay.repository.records import StoredRecord, digest_of
lazy from backstay.repository.points.merge import CompactionRule, everything


class Archived(NamedTuple):
    """The archive batches that cover the period from the previous backup up to at least the revision of the new backup."""

    batches: Iterable[Batch]
    """The archive batches. The iterable must support repeated iteration."""

    def records(self, start: int, end: int) -> Iterator[StoredRecord]:
        """Yield every record with a revision greater than `start` and at most `end`."""
        for batch in self.batches:
            if batch.notes.start < end:
                yield from (record for record in batch.reader.records() if start < record.main <= end)

    def notes(self, lineage: str, root: int, start: int, end: int, records: int) -> Notes:
        """Build the archive metadata for a backup that stores all changes in this revision range. `records` is the
        number of changes. The timestamps and leases are copied from the archive batches.
        """
        own = [batch.notes for batch in self.batches if batch.notes.start <= end]
        # Keep the timestamps in recorded order, because the host's clock may have been set back.
        seconds = dict.fromkeys(pair for notes in own for pair in notes.seconds if start <= pair[1] <= end)
        leases = {lease: ttl for notes in own for lease, ttl in notes.leases.items()}
        return Notes(lineage, start, end, "", root, records, tuple(seconds), leases, is_complete=True)


def is_same_history(archived: Iterable[StoredRecord], rule: CompactionRule, wanted: str) -> bool:
    """Check whether the archived records match the expected data: after compaction, their digest must equal `wanted`.
    The records must be sorted by key.
    """
    return digest_of(everything(archived, rule, frozenset())) == wanted


def without_state(archived: Iterable[StoredRecord], rule: CompactionRule) -> Iterator[StoredRecord]:
    """Yield the records that belong in the backup's revision history rather than its current data. These are all
    records of a key except the newest, and also the newest if compaction has removed it.
    """
    newest: StoredRecord | None = None
    for record in archived:
        if newest is not None and (newest.key == record.key or not _survives(newest, rule)):
            yield newest
        newest = record
    if newest is not None and not _survives(newest, rule):
        yield newest


def _survives(newest: StoredRecord, rule: CompactionRule) -> bool:
    """Check whether a key's newest record survives compaction."""
    if not newest.tombstone or newest.main > rule.compact_revision:
        return True
    return rule.keeps_tombstones and newest.main == rule.compact_revision
