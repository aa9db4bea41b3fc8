"""How two states of an etcd are related. A pure function of records, revisions and raft indexes (docs/decisions/0093).

Clocks, names, addresses and sizes are no input. Revisions alone prove nothing either: a restore raises them or uses them twice,
and an empty cluster counts them up by renewing its Leases.
"""

from array import array
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from enum import Enum

from backstay.history.fingerprint import BUMP_KEY, LASTING, Fingerprint, KeyKind, KeyTable
from backstay.repository.points.source import RecordIndex

_BLOCK = 1024
"""So many records are compared at once, as long as two states agree."""


class Relation(Enum):
    """What one state is to another."""

    SAME = "same"
    AHEAD = "ahead"
    """The cluster went from the other state to this one."""
    BEHIND = "behind"
    DIVERGED = "diverged"
    """Both have a common past, but neither came from the other by writes alone."""
    UNRELATED = "unrelated"
    """They contradict each other, and no record shows a common past."""
    UNKNOWN = "unknown"
    """Nothing contradicts a common history, and nothing proves it."""

    @property
    def contains(self) -> bool:
        """Whether this state has every write of the other."""
        return self in (Relation.SAME, Relation.AHEAD)


def compare(state: Fingerprint, other: Fingerprint) -> Relation:
    """What `state` is to `other`."""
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
    """Whether the cluster may have gone from `earlier` to `state`. False only if the opposite is proven."""
    return state.revision >= earlier.revision and compare(state, earlier) not in (Relation.DIVERGED, Relation.UNRELATED)


def missing_keys(state: Fingerprint, other: Fingerprint) -> int | None:
    """How many lasting keys of `other` do not exist in `state`; None if that is unknown."""
    if state.keys is None or other.keys is None:
        return None
    if state is other:
        return 0
    present = set(state.keys.hashes)
    return sum(key not in present for key in other.keys.hashes_of(*LASTING))


def last_common_write(state: Fingerprint, other: Fingerprint) -> int:
    """The highest revision at which a key of both states was created or last modified in both; 0 if none is known."""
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
    """How many keys of `state` exist in none of the `others`; None if that is unknown."""
    tables = [other.keys for other in others]
    if state.keys is None or None in tables:
        return None
    return len(set(state.keys.hashes).difference(*(table.hashes for table in tables if table is not None)))


def differing_values(state: Fingerprint, other: Fingerprint) -> int:
    """How many writes have the same key and revision in both states, but other bytes. Within one history, that is damage."""
    return _overlap(state, other).rewritten


@dataclass(slots=True)
class _Overlap:
    """The records of two states up to the revision of the earlier one. The arrays have positions in a `RecordIndex`."""

    has_witness: bool = False
    """Whether both have the same write of a user, which proves a common past."""
    rewritten: int = 0
    """How many revisions have the same key in both, but another value."""
    has_other_keys: bool = False
    """Whether one revision has written different keys."""
    only_earlier: array[int] = field(default_factory=lambda: array("Q"))
    only_later: array[int] = field(default_factory=lambda: array("Q"))


def _overlap(later: Fingerprint, earlier: Fingerprint) -> _Overlap:
    """Compare the records of two states, revision by revision."""
    overlap = _Overlap()
    old, new = earlier.records, later.records
    if old is None or new is None:
        return overlap
    # Every new cluster may write the same built-in keys at the same revisions, so they are no witnesses.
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
    """The positions of records with equal revisions. `overlap` gets the others. Once it has a witness, equal blocks are skipped."""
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
    """Whether `later` can still be read at the revision of `earlier`, so that the two can be compared completely."""
    return later.records is not None and earlier.records is not None and later.compact_revision <= earlier.revision


def _may_follow(later: Fingerprint, earlier: Fingerprint, overlap: _Overlap) -> bool:
    """Whether writes, compactions and recorded recoveries can have turned `earlier` into `later`."""
    if overlap.rewritten or overlap.has_other_keys:
        return False
    if not _revisions_fit(later, earlier) or not _compaction_explains(later, earlier, overlap):
        return False
    return later.keys is None or earlier.keys is None or _old_keys_fit(later.keys, earlier.keys, earlier.revision)


def _revisions_fit(later: Fingerprint, earlier: Fingerprint) -> bool:
    """Whether writes and recorded recoveries explain the revisions between the two states."""
    if recoveries := later.recoveries_since(earlier):
        return earlier.revision <= recoveries[0].source_revision and later.raised_to <= recoveries[-1].raised_to
    if later.raised_to > earlier.revision:
        return False
    if has_revision_of(later, earlier) or later.raft_index is None or earlier.raft_index is None:
        return True
    # Each revision takes a raft entry. etcd 3.5.0 to 3.5.2 may store the index of an entry before its effect.
    return later.revision - earlier.revision <= max(0, later.raft_index - earlier.raft_index + 1)


def _compaction_explains(later: Fingerprint, earlier: Fingerprint, overlap: _Overlap) -> bool:
    """Whether a compaction can have removed each record that only one of the states has."""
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
    # Each key that existed then must still be readable at that revision.
    removed = {old.keys[at]: old.mains[at] for at in overlap.only_earlier}
    rows = zip(earlier.keys.hashes, earlier.keys.mod_revisions, strict=True)
    return not any(removed.get(key) == modified and not _has_write(new, key, modified) for key, modified in rows)


def _has_write(records: RecordIndex, key: int, revision: int) -> bool:
    return key in records.keys[bisect_right(records.mains, revision - 1) : bisect_right(records.mains, revision)]


def _old_keys_fit(new: KeyTable, old: KeyTable, revision: int) -> bool:
    """Whether each key of `new` that was created up to `revision` is in `old`, unchanged or with a lower version."""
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
