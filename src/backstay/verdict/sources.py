"""The sources that no other one contains, on all hosts. `history.heads` has the rule; this module adds what raft knows."""

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import replace

from backstay.history.fingerprint import Fingerprint
from backstay.history.heads import find_heads
from backstay.history.relation import Relation, compare, missing_keys
from backstay.repository.points.source import RecordIndex
from backstay.verdict.state import FIRST_REVISION, ClusterState, Data, EntryId, Source


def usable_sources(state: ClusterState) -> list[Source]:
    """The readable sources that somebody might want.

    Of equal ones, served data comes first, then the longest log, then a member whose files are not damaged.
    """
    served = {member.host for member in state.members if member.serves}
    usable = [source for source in state.sources if source.state is not None and not _is_given_up(source, state)]
    damaged = {member.host for member in state.members if member.data is Data.DAMAGED}
    usable.sort(key=lambda source: source.host in damaged)
    usable.sort(key=lambda source: (source.is_own and source.host in served, *_preference(source)), reverse=True)
    return [source for source in usable if not source.is_last_resort] or usable


def best_sources(state: ClusterState) -> list[Source]:
    """The sources that no other one replaces, the highest revision first."""
    usable = {source.state: source for source in usable_sources(state) if source.state is not None}
    return [usable[head] for head in dict.fromkeys(find_heads(list(usable), state.max_key_loss))]


def unread_sources(state: ClusterState, best: Sequence[Source]) -> list[Source]:
    """The sources that may be better than `best`, but need a key. Those on the host of the first of `best` come first."""
    first = next(iter(best), None)
    unread = [source for source in state.sources if source.state is None and source.is_locked]
    unread.sort(key=lambda source: first is None or source.host != first.host)
    return [source for source in unread if first is None or any(_may_add_to(source, one, state) for one in best)]


def has_overruled(later: Source, cut_off: Source) -> bool:
    """Whether raft has discarded the only entries by which `cut_off` differs from `later`.

    A leader that is cut off goes on writing entries, which no majority accepts and no client gets acknowledged. The others elect a
    leader of a later term, whose entries replace them. After a recovery or an emptied disk, terms begin again, and prove nothing.
    """
    if later.log is None or cut_off.log is None or later.state is None or cut_off.state is None:
        return False
    if later.log.last.term <= cut_off.log.last.term or not cut_off.log.uncommitted:
        return False
    if later.fingerprint.recoveries != cut_off.fingerprint.recoveries or later.fingerprint.revision == FIRST_REVISION:
        return False
    if later.state.relation_to(cut_off.state) not in (Relation.DIVERGED, Relation.BEHIND):
        return False
    # An entry makes at most one revision.
    committed = _up_to(cut_off.fingerprint, cut_off.fingerprint.revision - cut_off.log.uncommitted)
    return compare(later.fingerprint, committed).contains


def replaces_salvage(state: ClusterState, whole: Source, salvage: Source) -> bool:
    """Whether `whole` has all writes of a member's salvage. Revisions cannot show that, because a salvage estimates some of them.

    The entries of one term come from one leader, so the longer log has all of the shorter one. An emptied cluster may reach the
    same term, so the keys must agree too. A directory that backstay has set aside has no place in the present log.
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
    """Whether nobody can want `source`: other data contains it, it is empty by accident, or a person has decided against it."""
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
    if source.is_set_aside:  # it may have what a salvage of the recovered data lacks
        whole = (other for other in members if other.state and not (other.is_replaced or other.state.is_partial))
        recoveries = (one for other in whole for one in other.fingerprint.recoveries)
        return any(source.fingerprint.revision < recovery.raised_to for recovery in recoveries)
    accepted = (other.state for other in members if other.is_accepted and other.state is not None)
    return not source.is_held and any(empty.relation_to(source.state).contains for empty in accepted)


def _may_add_to(unread: Source, best: Source, state: ClusterState) -> bool:
    """Whether `unread`, which needs a key, may have writes that `best` lacks."""
    if unread.log is not None:  # a backup that is needed to use this log
        return unread.log.last > state.member_on(best.host).log.last
    return not (unread.is_archive and best.is_complete)  # a whole log has all that an archive has


def _preference(source: Source) -> tuple[bool, bool, EntryId]:
    """The rank of a source among those with equal data. A member's own log comes before any backup."""
    last = source.log.last if source.is_own and source.log else EntryId(-1, -1)
    return not source.problem, source.is_complete, last


def _up_to(state: Fingerprint, revision: int) -> Fingerprint:
    """`state` as it was at `revision`, as far as its records show."""
    old = state.records
    assert old is not None
    end = bisect_right(old.mains, revision)
    records = RecordIndex(mains=old.mains[:end], marks=old.marks[:end], digests=old.digests[:end], keys=old.keys[:end])
    return replace(state, revision=revision, records=records, keys=None, raft_index=None)
