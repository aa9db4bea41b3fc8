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
    """Return the readable sources that the cluster could be recovered from, in order of preference.

    The order decides between sources that have the same data. Data that a member is serving comes first. The remaining
    order is determined by `_preference`, and then by whether the member's files on that host are corrupt.
    """
    served = {member.host for member in state.members if member.serves}
    usable = [source for source in state.sources if source.state is not None and not _is_given_up(source, state)]
    damaged = {member.host for member in state.members if member.data is Data.DAMAGED}
    usable.sort(key=lambda source: source.host in damaged)
    usable.sort(key=lambda source: (source.is_own and source.host in served, *_preference(source)), reverse=True)
    return [source for source in usable if not source.is_last_resort] or usable


def best_sources(state: ClusterState) -> list[Source]:
    """Return the best usable sources (see `find_heads`), starting with the highest revision."""
    usable = {source.state: source for source in usable_sources(state) if source.state is not None}
    return [usable[head] for head in dict.fromkeys(find_heads(list(usable), state.max_key_loss))]


def unread_sources(state: ClusterState, best: Sequence[Source]) -> list[Source]:
    """Return the encrypted sources that need a private key and may contain data that the readable sources in `best`
    lack. Sources on the same host as `best[0]` come first.
    """
    first = next(iter(best), None)
    unread = [source for source in state.sources if source.state is None and source.is_locked]
    unread.sort(key=lambda source: first is None or source.host != first.host)
    return [source for source in unread if first is None or any(_may_add_to(source, one, state) for one in best)]


def has_overruled(later: Source, cut_off: Source) -> bool:
    """Check whether Raft has discarded all entries that the source `cut_off` has and the source `later` does not.

    A leader that is partitioned from the cluster keeps appending entries, but they are never committed or acknowledged
    to clients. The other members elect a new leader in a later term, and its entries replace them. The check does not
    apply across a recovery or a disk wipe, because terms then start again from the beginning.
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
    """Check whether a complete source (`whole`) contains every write in the data that was salvaged from a corrupt
    member.

    Revisions in salvaged data may be estimates, so the two WALs are compared instead. If they end in the same Raft
    term, their entries come from the same leader, and the longer WAL contains the shorter one. The complete source must
    also contain the salvaged keys, because a wiped cluster can reach the same term.

    If the data was salvaged from a directory that backstay has moved aside, the member's current WAL does not apply to
    it. In that case, revisions are compared.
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
    * It is empty, and the operator has not confirmed that this is intended.
    * It is a freshly installed cluster that replaced an earlier one.
    * The operator has decided to discard its data.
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
    # A recovery moved this data directory aside. Rule it out only if the recovered member's data is fully readable,
    # because the directory may contain data that a partial salvage is missing.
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
    # This source is an encrypted backup plus a member's WAL. It can contain more writes than the best source only if
    # its WAL is ahead of the WAL on the best source's host.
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
    """Approximate what a fingerprint (a summary of the revisions and hashes of the data) was at an earlier `revision`,
    by dropping its later records.
    """
    old = state.records
    assert old is not None
    end = bisect_right(old.mains, revision)
    records = RecordIndex(mains=old.mains[:end], marks=old.marks[:end], digests=old.digests[:end], keys=old.keys[:end])
    return replace(state, revision=revision, records=records, keys=None, raft_index=None)
