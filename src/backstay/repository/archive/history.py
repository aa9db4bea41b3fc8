"""Gives a new backup all records since the last backup, including records that etcd has compacted meanwhile.

First, the batches are compared with the snapshot: after the same compaction, they must have exactly the records of the
snapshot. Then the records that the state run of the backup lacks become its history, and the batches are no longer
needed.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from backstay.repository.archive.batches import Batch
from backstay.repository.archive.notes import Notes
from backstay.repository.records import StoredRecord, digest_of
lazy from backstay.repository.points.merge import CompactionRule, everything


class Archived(NamedTuple):
    """The batches that follow the last backup, at least up to the revision of the new one."""

    batches: Iterable[Batch]
    """They are iterated several times."""

    def records(self, start: int, end: int) -> Iterator[StoredRecord]:
        """Every record above `start` up to `end`."""
        for batch in self.batches:
            if batch.notes.start < end:
                yield from (record for record in batch.reader.records() if start < record.main <= end)

    def notes(self, lineage: str, root: int, start: int, end: int, records: int) -> Notes:
        """The seconds and leases of the batches, for a backup that has all `records` of these revisions."""
        own = [batch.notes for batch in self.batches if batch.notes.start <= end]
        # The seconds keep the order in which they were noted, because the clock of the host may have been set back.
        seconds = dict.fromkeys(pair for notes in own for pair in notes.seconds if start <= pair[1] <= end)
        leases = {lease: ttl for notes in own for lease, ttl in notes.leases.items()}
        return Notes(lineage, start, end, "", root, records, tuple(seconds), leases, is_complete=True)


def is_same_history(archived: Iterable[StoredRecord], rule: CompactionRule, wanted: str) -> bool:
    """Whether compaction leaves exactly the records with the digest `wanted`. `archived` are in the order of keys."""
    return digest_of(everything(archived, rule, frozenset())) == wanted


def without_state(archived: Iterable[StoredRecord], rule: CompactionRule) -> Iterator[StoredRecord]:
    """The records that the state run lacks: the older records of each key, and its newest record if compaction has removed it."""
    newest: StoredRecord | None = None
    for record in archived:
        if newest is not None and (newest.key == record.key or not _survives(newest, rule)):
            yield newest
        newest = record
    if newest is not None and not _survives(newest, rule):
        yield newest


def _survives(newest: StoredRecord, rule: CompactionRule) -> bool:
    """Whether the newest record of a key still exists after the compaction."""
    if not newest.tombstone or newest.main > rule.compact_revision:
        return True
    return rule.keeps_tombstones and newest.main == rule.compact_revision
