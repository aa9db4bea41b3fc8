"""Determines how two versions of etcd's data are related, using only records, revisions, Raft indexes and recorded
recoveries (docs/decisions/0093).

Clocks, names, addresses and sizes are not used. Revisions alone are not sufficient either, because a restore bumps or
reuses them, and even an empty cluster increments its revision by renewing Leases.
"""

from array import array
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from enum import Enum

from backstay.history.fingerprint import BUMP_KEY, LASTING, Fingerprint, KeyKind, KeyTable
from backstay.repository.points.source import RecordIndex

_BLOCK = 1024
"""The block size, in records, for comparing the record hashes of two fingerprints. Identical blocks can be skipped."""


class Relation(Enum):
    """The relationship between two versions of etcd's data."""

    SAME = "same"
    AHEAD = "ahead"
    """This data descends from the other data."""
    BEHIND = "behind"
    DIVERGED = "diverged"
    """The two data sets share a common history, but neither can be produced from the other just by applying further writes."""
    UNRELATED = "unrelated"
    """The two data sets contradict each other, and none of their records indicates a common history."""
    UNKNOWN = "unknown"
    """A common history can be neither confirmed nor ruled out."""

    @property
    def contains(self) -> bool:
        """Whether this relation means that the first data set includes every write in the second."""
        return self in (Relation.SAME, Relation.AHEAD)


def compare(state: Fingerprint, other: Fingerprint) -> Relation:
    """Return the relationship of `state` to `other`, such as ahead, behind or diverged."""
    if state is other and state.records is not None:
        return Relation.SAME
    if state.revision < other.revision:
        mirrored = compare(other, state)
        return Relation.BEHIND if mirrored is Relation.AHEAD else mirrored
    overlap = _overlap(state, other)
    is_possible = _may_follow(state, other, overlap)
    if is_possible and state.revision == other.revision:
        is_possible = _may_follow(other, state, _overlap(other, state))
    if not is_possible:
        return Relation.DIVERGED if overlap.has_witness else Relation.UNRELATED
    if not overlap.has_witness and not has_revision_of(state, other):
        return Relation.UNKNOWN
    return Relation.SAME if state.revision == other.revision else Relation.AHEAD


def may_continue(state: Fingerprint, earlier: Fingerprint) -> bool:
    """Check whether `state` could be a later state of the same etcd history as `earlier`. Return False only if the
    evidence rules this out.
    """
    return state.revision >= earlier.revision and compare(state, earlier) not in (Relation.DIVERGED, Relation.UNRELATED)


def missing_keys(state: Fingerprint, other: Fingerprint) -> int | None:
    """Return the number of non-expiring keys in `other` that are missing from `state`, or None if unknown."""
    if state.keys is None or other.keys is None:
        return None
    if state is other:
        return 0
    present = set(state.keys.hashes)
    return sum(key not in present for key in other.keys.hashes_of(*LASTING))


def last_common_write(state: Fingerprint, other: Fingerprint) -> int:
    """Return the revision of the last write that both versions of the data are known to share, or 0 if there is none.
    This compares the create and mod revisions of keys that have the same create revision in both.
    """
    own = state.keys
    others = other.keys
    if own is None or others is None:
        return 0
    positions = {key: at for at, key in enumerate(others.hashes)}
    last = 0
    for key, created, modified in zip(own.hashes, own.create_revisions, own.mod_revisions, strict=True):
        if (at := positions.get(key)) is not None and others.create_revisions[at] == created:
            last = max(last, modified if others.mod_revisions[at] == modified else created)
    return last


def unique_keys(state: Fingerprint, others: Iterable[Fingerprint]) -> int | None:
    """Return the number of keys in `state` that are not in any of `others`, or None if unknown."""
    tables = [other.keys for other in others]
    if state.keys is None or None in tables:
        return None
    return len(set(state.keys.hashes).difference(*(table.hashes for table in tables if table is not None)))


def differing_values(state: Fingerprint, other: Fingerprint) -> int:
    """Count the writes whose content differs between two summaries of etcd's data (fingerprints), although the key and
    revision are the same. If both summaries come from the same etcd history, such a difference indicates corruption.

    Return 0 if the encryption metadata differs, because re-encryption also changes the content.
    """
    return _overlap(state, other).rewritten


@dataclass(slots=True)
class _Overlap:
    """The result of comparing the records of two etcd states, up to the revision of the earlier state. The arrays
    contain positions in a `RecordIndex`.
    """

    has_witness: bool = False
    """Whether the same write by a user appears in both versions of the data, which confirms that they have a common history."""
    rewritten: int = 0
    """The number of records that have the same revision and key in both versions of the data, but a different value.
    This is always 0 if the two versions have different encryption metadata.
    """
    has_other_keys: bool = False
    """Whether the two summaries of etcd's data (fingerprints) disagree about the keys at the same revision."""
    only_earlier: array[int] = field(default_factory=lambda: array("Q"))
    only_later: array[int] = field(default_factory=lambda: array("Q"))


def _overlap(later: Fingerprint, earlier: Fingerprint) -> _Overlap:
    """Compare the records of two fingerprints, revision by revision."""
    overlap = _Overlap()
    old, new = earlier.records, later.records
    if old is None or new is None:
        return overlap
    # Any new cluster may write the same built-in keys at the same revisions, so these keys are not evidence of a common
    # history.
    built_in = {BUMP_KEY}
    for table in filter(None, (earlier.keys, later.keys)):
        built_in.update(table.hashes_of(KeyKind.BUILT_IN, KeyKind.BUILT_IN_EXPIRING))
    for at_old, at_new in _pairs(old, new, earlier.revision, overlap):
        if old.keys[at_old] != new.keys[at_new]:
            overlap.has_other_keys = True
        elif old.digests[at_old] != new.digests[at_new]:
            overlap.rewritten += later.encryption == earlier.encryption
        elif not old.marks[at_old] & 1 and old.keys[at_old] not in built_in:
            overlap.has_witness = True
    return overlap


def _pairs(old: RecordIndex, new: RecordIndex, revision: int, overlap: _Overlap) -> Iterator[tuple[int, int]]:
    """Match the records of `old` and `new` by revision, and yield the two indexes of each match. Records without a
    match are added to `overlap`.

    Once the two are known to share a history, blocks of identical records are skipped.
    """
    at_old = 0
    end = bisect_right(new.mains, revision)
    for block in range(0, end, _BLOCK):
        size = min(_BLOCK, end - block)
        if overlap.has_witness and old.digests[at_old : at_old + size] == new.digests[block : block + size]:
            at_old += size
            continue
        for at_new in range(block, block + size):
            wanted = (new.mains[at_new], new.marks[at_new])
            while at_old < len(old.mains) and (old.mains[at_old], old.marks[at_old]) < wanted:
                overlap.only_earlier.append(at_old)
                at_old += 1
            if at_old < len(old.mains) and (old.mains[at_old], old.marks[at_old]) == wanted:
                yield at_old, at_new
                at_old += 1
            else:
                overlap.only_later.append(at_new)
    overlap.only_earlier.extend(range(at_old, len(old.mains)))


def has_revision_of(later: Fingerprint, earlier: Fingerprint) -> bool:
    """Check whether the two states can be compared completely. This requires that both have record indexes, and that
    `later` has not been compacted beyond the revision of `earlier`.
    """
    return later.records is not None and earlier.records is not None and later.compact_revision <= earlier.revision


def _may_follow(later: Fingerprint, earlier: Fingerprint, overlap: _Overlap) -> bool:
    """Check whether writes, compactions and recorded recoveries could have turned `earlier` into `later`."""
    if overlap.rewritten or overlap.has_other_keys:
        return False
    if not _revisions_fit(later, earlier) or not _compaction_explains(later, earlier, overlap):
        return False
    return later.keys is None or earlier.keys is None or _old_keys_fit(later.keys, earlier.keys, earlier.revision)


def _revisions_fit(later: Fingerprint, earlier: Fingerprint) -> bool:
    """Check whether the change in revision from `earlier` to `later` can be explained by ordinary writes and recorded
    recoveries.
    """
    if recoveries := later.recoveries_since(earlier):
        return earlier.revision <= recoveries[0].source_revision and later.raised_to <= recoveries[-1].raised_to
    if later.raised_to > earlier.revision:
        return False
    if has_revision_of(later, earlier) or later.raft_index is None or earlier.raft_index is None:
        return True
    # Each new revision takes a Raft entry, so the revision cannot advance further than the Raft index. Allow a margin
    # of one, because etcd 3.5.0 to 3.5.2 may store an entry's index before applying the entry.
    return later.revision - earlier.revision <= max(0, later.raft_index - earlier.raft_index + 1)


def _compaction_explains(later: Fingerprint, earlier: Fingerprint, overlap: _Overlap) -> bool:
    """Check whether compaction explains the records that appear in only one of two etcd states. Records after the
    revision of `earlier` are ignored, as are revision bumps that appear only in `later`.
    """
    old, new = earlier.records, later.records
    if old is None or new is None:
        return True
    for at in overlap.only_later:
        has_survived = not new.marks[at] & 1 and later.compact_revision >= earlier.compact_revision
        if new.keys[at] != BUMP_KEY and (has_survived or new.mains[at] > earlier.compact_revision):
            return False
    if overlap.only_earlier and old.mains[overlap.only_earlier[-1]] > later.compact_revision:
        return False
    if not overlap.only_earlier or earlier.keys is None or not has_revision_of(later, earlier):
        return True
    # Every key that existed at the earlier revision must still be readable at that revision.
    removed = {old.keys[at]: old.mains[at] for at in overlap.only_earlier}
    rows = zip(earlier.keys.hashes, earlier.keys.mod_revisions, strict=True)
    return not any(removed.get(key) == modified and not _has_write(new, key, modified) for key, modified in rows)


def _has_write(records: RecordIndex, key: int, revision: int) -> bool:
    return key in records.keys[bisect_right(records.mains, revision - 1) : bisect_right(records.mains, revision)]


def _old_keys_fit(new: KeyTable, old: KeyTable, revision: int) -> bool:
    """Check whether the keys in `new` could have developed from the keys in `old`, which is the table at `revision`.

    Every key in `new` that was created at or before `revision` must also be in `old`. If the key has been modified
    since, its version must have increased. Otherwise, it must be unchanged.
    """
    at = 0
    positions = None if new.is_sorted and old.is_sorted else {key: at for at, key in enumerate(old.hashes)}
    rows = zip(new.hashes, new.create_revisions, new.mod_revisions, new.versions, strict=True)
    for key, created, modified, version in rows:
        if created > revision:
            continue
        try:
            at = old.hashes.index(key, at) if positions is None else positions[key]
        except ValueError, KeyError:
            return False
        if old.create_revisions[at] != created:
            return False
        if modified <= revision and old.mod_revisions[at] != modified:
            return False
        if modified > revision and old.versions[at] >= version:
            return False
    return True
