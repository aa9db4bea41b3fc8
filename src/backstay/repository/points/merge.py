"""Merges runs into the records of a point, and leaves out the records that etcd's compaction would have removed.

    everything  all records above the compact revision C; and each key's last record up to C, if this record is a put (some
                releases of etcd also keep a tombstone at exactly C)
    state       the newest record of each key if it is a put; and the records of the point's own revision, so that the
                restored etcd has the same revision as the source

Both functions leave out the records that a run lists as vanished. If two runs have different data for the same revision, the runs
belong to two histories. This is always an error.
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
    """The records of all runs in the order of keys, without duplicates. Raises `ChainBroken` if two runs contradict each other."""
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
    """All records that bucket `key` of the source had, in the order of keys."""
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
    """The newest record of each key that exists, and the records of `revision`, in the order of keys."""
    newest: StoredRecord | None = None
    for record in records:
        if newest is not None and newest.key != record.key and _is_state(newest, revision, vanished):
            yield newest
        newest = record
    if newest is not None and _is_state(newest, revision, vanished):
        yield newest


def compacted_entries(entries: Iterable[BucketElement], revision: int) -> Iterator[BucketElement]:
    """The elements of the other buckets, as if the source had been compacted at `revision`."""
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
