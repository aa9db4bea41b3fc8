"""Selects the best sources to recover from, across all hosts. A source is discarded if another source already contains
all of its data. `history.heads` implements this basic rule, and this module refines it with information from Raft.
"""

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import replace

from backstay.history.fingerprint import Fingerprint
from backstay.history.heads import find_heads
from backstay.history.relation import Relation, compare, missing_keys
from backstay.repository.points.source import RecordIndex
from backstay.verdict.state import FIRST_REVISION, ClusterState, Data, EntryId, Source


def usable_sources(state: ClusterState) -> list[Source]:
    """Return the readable sources that are candidates for a recovery.

    Among sources with the same data, data that is being served is preferred, then the source that `_preference` ranks
    highest, then a member whose files are not corrupt.
    """
    served = {member.host for member in state.members if member.serves}
    usable = [source for source in state.sources if source.state is not None and not _is_given_up(source, state)]
    damaged = {member.host for member in state.members if member.data is Data.DAMAGED}
    usable.sort(key=lambda source: source.host in damaged)
    usable.sort(key=lambda source: (source.is_own and source.host in served, *_preference(source)), reverse=True)
    return [source for source in usable if not source.is_last_resort] or usable


def best_sources(state: ClusterState) -> list[Source]:
    """Return the sources that are not superseded by another source, highest revision first."""
    usable = {source.state: source for source in usable_sources(state) if source.state is not None}
    return [usable[head] for head in dict.fromkeys(find_heads(list(usable), state.max_key_loss))]


def unread_sources(state: ClusterState, best: Sequence[Source]) -> list[Source]:
    """Return the recovery sources that need a private key to be read and may be better than the best readable sources
    (`best`). Those on the same host as the first source in `best` come first.
    """
    first = next(iter(best), None)
    unread = [source for source in state.sources if source.state is None and source.is_locked]
    unread.sort(key=lambda source: first is None or source.host != first.host)
    return [source for source in unread if first is None or any(_may_add_to(source, one, state) for one in best)]


def has_overruled(later: Source, cut_off: Source) -> bool:
    """Check whether `cut_off` differs from `later` only by uncommitted entries that Raft has discarded.

    A partitioned leader keeps appending entries that are never committed or acknowledged to clients. The other members
    elect a leader in a later term, whose entries replace them. Terms restart after a recovery or a wiped disk, so they
    cannot be compared in those cases.
    """
    if later.log is None or cut_off.log is None or later.state is None or cut_off.state is None:
        return False
    if later.log.last.term <= cut_off.log.last.term or not cut_off.log.uncommitted:
        return False
    if later.fingerprint.recoveries != cut_off.fingerprint.recoveries or later.fingerprint.revision == FIRST_REVISION:
        return False
    if later.state.relation_to(cut_off.state) not in (Relation.DIVERGED, Relation.BEHIND):
        return False
    # Each WAL entry creates at most one revision.
    committed = _up_to(cut_off.fingerprint, cut_off.fingerprint.revision - cut_off.log.uncommitted)
    return compare(later.fingerprint, committed).contains


def replaces_salvage(state: ClusterState, whole: Source, salvage: Source) -> bool:
    """Check whether the complete source `whole` contains every write in the data salvaged from a member.

    A salvage estimates some revisions, so the WALs are compared instead. All entries of a Raft term come from the same
    leader, so if both WALs end in the same term, the longer one contains the shorter one. A wiped cluster can reach the
    same term, so `whole` must also contain the salvaged keys.

    The exception is a data directory that backstay has moved aside. The member's current WAL does not cover that
    directory, so revisions are compared.
    """
    if whole.state is None or salvage.state is None or whole.log is None:
        return False
    if not salvage.state.is_partial or not whole.is_complete or whole.fingerprint.is_empty:
        return False
    if salvage.is_own:
        salvaged = state.member_on(salvage.host).log.last
        is_later = whole.log.last.term == salvaged.term and whole.log.last.index >= salvaged.index
    else:
        is_later = salvage.is_set_aside and whole.fingerprint.revision > salvage.fingerprint.revision
    return is_later and missing_keys(whole.fingerprint, salvage.fingerprint) == 0


def _is_given_up(source: Source, state: ClusterState) -> bool:
    """Check whether `source` can be ruled out for the recovery. Typical reasons are:

    * Another source supersedes it.
    * It is empty or a reinstalled cluster, and the operator did not intend that.
    * The operator has rejected it.
    """
    assert source.state is not None
    members = [other for other in state.sources if other.is_own and other.state is not None]
    if source.is_replaced or (source.fingerprint.is_empty and not source.is_accepted):
        return True
    if state.is_reinstallation(source):
        return True
    if any(replaces_salvage(state, other, source) for other in members):
        return True
    if source.is_own:
        return any(has_overruled(other, source) for other in members)
    # This data directory was moved aside, but it may still be needed. If the recovered member's data could only be
    # salvaged in part, the directory may contain data that the salvage is missing.
    if source.is_set_aside:
        whole = (other for other in members if other.state and not (other.is_replaced or other.state.is_partial))
        recoveries = (one for other in whole for one in other.fingerprint.recoveries)
        return any(source.fingerprint.revision < recovery.raised_to for recovery in recoveries)
    accepted = (other.state for other in members if other.is_accepted and other.state is not None)
    return not source.is_held and any(empty.relation_to(source.state).contains for empty in accepted)


def _may_add_to(unread: Source, best: Source, state: ClusterState) -> bool:
    """Check whether an encrypted source may contain writes that are missing from the best source. The encrypted source
    (`unread`) cannot be read without a private key.
    """
    # If the unreadable source is a backup plus a member's WAL, check whether that WAL extends further than the WAL on
    # the host of `best`.
    if unread.log is not None:
        return unread.log.last > state.member_on(best.host).log.last
    # If `best` has a complete WAL, it already contains every write that is in the change archive.
    return not (unread.is_archive and best.is_complete)


def _preference(source: Source) -> tuple[bool, bool, EntryId]:
    """Return the sort key that ranks sources with identical data.

    Sources without problems are preferred, and then complete sources. If both criteria are tied, a member's own data
    ranks above a backup, and a longer WAL ranks above a shorter one.
    """
    last = source.log.last if source.is_own and source.log else EntryId(-1, -1)
    return not source.problem, source.is_complete, last


def _up_to(state: Fingerprint, revision: int) -> Fingerprint:
    """Return an approximation of the fingerprint (the revisions and hashes of the data) at an earlier `revision`. It is
    built by dropping the later records from `state`.
    """
    old = state.records
    assert old is not None
    end = bisect_right(old.mains, revision)
    records = RecordIndex(mains=old.mains[:end], marks=old.marks[:end], digests=old.digests[:end], keys=old.keys[:end])
    return replace(state, revision=revision, records=records, keys=None, raft_index=None)
