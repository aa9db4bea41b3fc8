"""Merge data files into a backup's key-value records, omitting the records that etcd's compaction would have removed.

* `everything` yields all records above the compact revision C, plus each key's last record up to C if it is a put. Some
  etcd releases also keep a tombstone at exactly C.
* `state` yields the newest record of each key if it is a put, plus the records at the backup's own revision so that the
  restored etcd has the same revision as the source.

Both functions omit records that a data file lists as vanished (deleted without a tombstone). If two files contain
different data for the same revision, they belong to different revision histories, which is always an error.
"""

import heapq
from collections.abc import Iterable, Iterator, Set
from dataclasses import dataclass

from backstay import errors
from backstay.formats import mvcc, schema
from backstay.repository.records import BucketElement, StoredRecord
from backstay.text.values import Revision


@dataclass(frozen=True, slots=True)
class CompactionRule:
    """How the source was compacted. `compact_revision` is -1 if the source was never compacted."""

    compact_revision: int
    keeps_tombstones: bool = False


def merged(runs: Iterable[Iterable[StoredRecord]]) -> Iterator[StoredRecord]:
    """Yield the records of all data files in key order, without duplicates. Raises `ChainBroken` if two files conflict."""
    previous: StoredRecord | None = None
    for record in heapq.merge(*runs):
        if previous is not None and previous.main == record.main and previous[:3] == record[:3]:
            if previous != record:
                raise errors.ChainBroken(
                    "two files in the repository contain different data for the same revision",
                    where=f"revision {record.main}",
                    why="the files may come from different clusters, or from before and after a restore",
                )
            continue
        previous = record
        yield record


def everything(
    records: Iterable[StoredRecord], rule: CompactionRule, vanished: Set[tuple[int, int]]
) -> Iterator[StoredRecord]:
    """Yield all records that were in the source's `key` bucket, in key order."""
    compact = rule.compact_revision
    candidate: StoredRecord | None = None
    for record in records:
        if candidate is not None and candidate.key != record.key:
            if _stays(candidate, rule, vanished):
                yield candidate
            candidate = None
        if record.main <= compact:
            candidate = record
            continue
        if candidate is not None:
            if _stays(candidate, rule, vanished):
                yield candidate
            candidate = None
        yield record
    if candidate is not None and _stays(candidate, rule, vanished):
        yield candidate


def state(records: Iterable[StoredRecord], revision: int, vanished: Set[tuple[int, int]]) -> Iterator[StoredRecord]:
    """Yield the newest record of each existing key, and the records at `revision`, in key order."""
    newest: StoredRecord | None = None
    for record in records:
        if newest is not None and newest.key != record.key and _is_state(newest, revision, vanished):
            yield newest
        newest = record
    if newest is not None and _is_state(newest, revision, vanished):
        yield newest


def compacted_entries(entries: Iterable[BucketElement], revision: int) -> Iterator[BucketElement]:
    """Return the entries of all bbolt buckets except the `key` bucket, with the metadata changed to show a compaction
    at `revision`.
    """
    found = {(element.bucket, element.key): element for element in entries}
    value = mvcc.encode_revision(mvcc.RevisionKey(Revision(revision), 0))
    for key in (schema.SCHEDULED_COMPACT, schema.FINISHED_COMPACT):
        found[schema.META, key] = BucketElement(schema.META, key, value)
    return (found[place] for place in sorted(found))


def _stays(record: StoredRecord, rule: CompactionRule, vanished: Set[tuple[int, int]]) -> bool:
    if record.tombstone:
        return rule.keeps_tombstones and record.main == rule.compact_revision
    return (record.main, record.sub) not in vanished


def _is_state(record: StoredRecord, revision: int, vanished: Set[tuple[int, int]]) -> bool:
    if record.tombstone:
        return record.main == revision
    return (record.main, record.sub) not in vanished
