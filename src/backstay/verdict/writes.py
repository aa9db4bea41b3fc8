"""Detects acknowledged writes that a recovery would lose. It compares a running cluster with the remaining members and
the backups, and it compares a recovery source with the other members.

Raft determines which of two logs is more recent from their last entries. That only works if the logs share a history,
which is not true of a wiped member, because it starts a new log under its old ID. Most checks therefore do not compare
logs whose histories appear to differ.
"""

from collections.abc import Iterable

from backstay.history.fingerprint import Fingerprint, KeyKind
from backstay.history.key_loss import has_lost_keys
from backstay.history.relation import Relation, compare, differing_values, may_continue, missing_keys
from backstay.verdict.membership import have_equal_hashes, serve_together, serving_without
from backstay.verdict.sources import has_overruled, usable_sources
from backstay.verdict.state import FIRST_REVISION, ClusterState, Data, EntryId, MemberState, Source
from backstay.verdict.verdicts import Members

# Comparisons with a serving cluster


def lacks_writes(state: ClusterState, serving: Members, other: MemberState) -> bool:
    """Check whether the member `other` has acknowledged user writes that are missing from the running cluster (the
    members in `serving`). Return False if there is no evidence of such writes.

    The check prefers to compare the members' hashes at the same revision. If there are no comparable hashes, it
    compares their records and keys and, as a last resort, their last WAL entries.
    """
    if other in serving or has_voted_for(other, serving[0]) or state.is_empty(other):
        return False
    comparable = (member for member in serving if not other.serves or serve_together(member, other))
    are_equal = {have_equal_hashes(member, other) for member in comparable} - {None}
    if are_equal:
        return False in are_equal
    ours, theirs = state.data_of(*serving), state.data_of(other)
    if ours is None or theirs is None:
        return _is_log_ahead(other, serving)
    if theirs.state is not None and theirs.state.is_partial:
        # The revisions in salvaged data are estimates, so comparing its records would be unreliable. Compare the WALs
        # and the sets of keys instead.
        is_later = theirs.fingerprint.revision > ours.fingerprint.revision
        return _is_log_ahead(other, serving) or (is_later and bool(missing_keys(ours.fingerprint, theirs.fingerprint)))
    relation = compare(ours.fingerprint, theirs.fingerprint)
    if relation.contains or has_overruled(ours, theirs):
        return False
    # A compaction may have removed the records needed to show that both sides share a history. The running cluster is
    # then trusted if it is not behind the other member in either revision or Raft term. The revision alone is not
    # enough, because a wiped cluster quickly reaches a high revision but not a high term.
    is_unproven = relation is Relation.UNKNOWN and ours.fingerprint.revision >= theirs.fingerprint.revision
    if is_unproven and not _has_later_term(other, serving):
        return False
    return not _has_keys_of(ours.fingerprint, theirs.fingerprint)


def serving_rival(state: ClusterState, member: MemberState) -> MemberState | None:
    """Return a member of the largest running cluster that does not include `member`. The operator may prefer that
    cluster's data.

    Return None if there is no other running cluster, or if all of them are single-member clusters that were started by
    hosts that had lost their data.
    """
    others = serving_without(member, state.members)
    if all(other.open_break and len(other.lists) == 1 for other in others):
        return None
    return max(others, key=lambda other: (len(other.lists), other.revision))


def have_data(members: Members) -> bool:
    """Check whether every member in `members` has had at least one write, judging by its revision. A member without any
    writes may have been wiped, so backstay must not recommend joining it.
    """
    return all(member.revision > FIRST_REVISION for member in members)


def has_voted_for(member: MemberState, serving: MemberState) -> bool:
    """Check whether the operator has agreed to replace the data of `member` with the data of the cluster that the
    member `serving` belongs to. That cluster must be the result of a recovery.

    A recovered cluster is recognised by its member IDs, which are all new. Its cluster ID cannot be used for this,
    because it may keep the old ID to lock out the old members.
    """
    old = {member.id, *(listed.id for listed in member.lists)}
    return member.has_voted and old.isdisjoint(listed.id for listed in serving.lists)


def has_open_break(state: ClusterState, serving: Members) -> bool:
    """Check whether the running cluster has lost data that is in a backup, and the operator has not yet acknowledged
    the loss.

    A large drop in the number of keys is not treated as data loss unless no keys remain, because draining a queue has
    the same effect.
    """
    if any(member.open_break for member in serving):
        return True
    served = state.data_of(*serving)
    if any(source.is_held and (source.state is None or served is None) for source in state.sources):
        return True
    backups = (
        source for source in usable_sources(state) if not (source.is_own or source.is_last_resort or source.is_released)
    )
    return served is not None and any(_proves_break(backup, served, state.max_key_loss) for backup in backups)


def _proves_break(backup: Source, served: Source, max_key_loss: float) -> bool:
    """Check whether `backup` shows that the running cluster (`served`) has lost data. The evidence is either a revision
    history that does not continue from the backup, or the loss of all keys.

    A stray file found on a host could belong to any cluster, so such a file is only treated as evidence if the running
    cluster has no keys.
    """
    assert backup.state is not None
    if not may_continue(served.fingerprint, backup.fingerprint):
        return backup.state.is_backup or backup.is_held or backup.is_archive or served.fingerprint.is_empty
    is_compared = backup.state.is_backup or backup.is_held
    return (
        is_compared
        and served.fingerprint.is_empty
        and has_lost_keys(served.fingerprint, backup.fingerprint, max_key_loss)
    )


def _is_log_ahead(other: MemberState, serving: Members) -> bool:
    """Check whether the WAL of the member `other` is ahead of the running cluster's WALs.

    A working cluster has every committed entry and the latest term, so a member can only be ahead of it if their
    histories have diverged.
    """
    if (end := _end_of_log(other, serving)) is None:
        return False
    discarded = other.log.uncommitted if is_tail_overruled(other, serving) else 0
    return _has_later_term(other, serving) or other.log.last.index - discarded > end.index


def is_tail_overruled(other: MemberState, serving: Members) -> bool:
    """Check whether the uncommitted entries at the end of the WAL of the member `other` can be ignored because the
    running cluster has moved on to a later Raft term.

    Such entries normally cannot be ignored. etcd responds to a client before it records the commit on disk, so the last
    write on a crashed member may have been acknowledged. However, Raft never elects a leader that is missing an
    acknowledged entry. If a later leader does not have the entries, they were never acknowledged.
    """
    end = _end_of_log(other, serving)
    return end is not None and end.term > other.log.last.term


def _has_later_term(other: MemberState, serving: Members) -> bool:
    """Check whether the `other` member's WAL ends in a later Raft term than the log of the members that are serving requests."""
    end = _end_of_log(other, serving)
    return end is not None and other.log.last.term > end.term


def _end_of_log(other: MemberState, serving: Members) -> EntryId | None:
    """Return the running cluster's last WAL entry, for comparison with the member `other`. Return None if that entry is
    unknown or if `other` has a different cluster ID.

    The cluster is identified by its ID rather than by its member list. If the first member is wiped, it restarts with
    the old cluster ID but lists only itself.
    """
    ends = (one.log.last for one in serving if one.cluster_id == other.cluster_id != 0 and one.log.last.index)
    return max(ends, default=None)


def _has_keys_of(ours: Fingerprint, theirs: Fingerprint) -> bool:
    """Check whether every persistent user key in `theirs` is present and unchanged in `ours`."""
    if ours.keys is None or theirs.keys is None or differing_values(ours, theirs):
        return False
    present = dict(
        zip(ours.keys.hashes, zip(ours.keys.create_revisions, ours.keys.mod_revisions, strict=True), strict=True)
    )
    rows = zip(
        theirs.keys.hashes, theirs.keys.create_revisions, theirs.keys.mod_revisions, theirs.keys.kinds, strict=True
    )
    return all(present.get(key) == (created, modified) for key, created, modified, kind in rows if kind == KeyKind.USER)


# Comparisons with a recovery source


def newest_log(members: Iterable[MemberState]) -> MemberState | None:
    """Return the member with the most up-to-date Raft log, comparing the term first and then the index. Ties go to the
    lowest member ID.
    """
    return max(members, key=lambda member: (member.log.last, -member.id), default=None)


def newer_member(state: ClusterState, source: Source, *, is_named: bool) -> MemberState | None:
    """Return a member that has later writes than the recovery source, or None if none is found.

    The check is normally skipped if all sources have been read, because the plan then already shows what would be lost.
    An operator who specifies a snapshot or a time also expects to get older data.

    An operator who specifies a member's current data directory, however, expects the latest data. Such a source is
    therefore always compared with the other members' WALs.
    """
    if state.has_all_sources and not (is_named and source.log is not None):
        return None
    others = [member for member in _compared_with(state, source) if _may_continue(member, source, state)]
    if source.log is not None:
        newest = _newest_usable_log(
            member for member in others if member.data in (Data.WHOLE, Data.DAMAGED) or member.log.has_its_end
        )
        return newest if newest is not None and newest.log.last > source.log.last else None
    founder = state.member_on(source.host)
    newest = newest_log(member for member in others if member.data is Data.WHOLE)
    if newest is not None and newest.revision > source.fingerprint.revision:
        # Reporting a newer member sends the operator to that member's host. Avoid this if the member chosen to
        # bootstrap the cluster has the same data, because the other host would only send the operator back here.
        return newest if is_named or not has_log_of(founder, newest) else None
    # A member with a corrupt database has an unknown revision, but its WAL can still be replayed on top of the backup.
    # This may recover more writes if its WAL is longer than the WAL of the member chosen to bootstrap the cluster.
    ids = {member.id for member in source.members}
    longer = (one for one in others if one.log.has_its_end and one.id in ids and one.log.last > founder.log.last)
    return None if is_named else _newest_usable_log(longer)


def _newest_usable_log(members: Iterable[MemberState]) -> MemberState | None:
    """Return the member with the most up-to-date WAL. In a tie, prefer the member whose data is most likely to be
    recoverable.

    A member's data may be unrecoverable if it has lost its database and its WAL was created by a restore or a join,
    because such a WAL does not contain the earlier entries. An operator who was sent to that member's host might only
    be sent back to this one.
    """

    def rank(member: MemberState) -> tuple[EntryId, bool, bool, int]:
        return member.log.last, member.data is Data.WHOLE, not member.log.lacks_preallocation, -member.id

    return max(members, key=rank, default=None)


def has_log_of(member: MemberState, other: MemberState) -> bool:
    """Check whether `member` has every WAL entry that `other` has. Return False if the data of `member` is known to be
    corrupt or missing.
    """
    is_intact = member.data in (Data.WHOLE, Data.UNKNOWN) and member.cluster_id == other.cluster_id
    return is_intact and member.log.last >= other.log.last


def is_best_source(founder: MemberState, members: Members) -> bool:
    """Check whether `founder`, the member chosen to bootstrap the new cluster, has the best data to recover from. Its
    data directory must be intact, and no corrupt member in `members` may have a more up-to-date WAL.
    """
    damaged = (member for member in members if member.data is Data.DAMAGED)
    return founder.data is Data.WHOLE and all(member.log.last <= founder.log.last for member in damaged)


def with_other_history(state: ClusterState, source: Source) -> Members:
    """Return the other examined members whose history has diverged from the recovery source. Members that were just
    wiped, or whose data predates an earlier recovery, are ignored.
    """
    return tuple(member for member in _compared_with(state, source) if _has_other_history(member, source))


def why_loss_unknown(state: ClusterState, source: Source) -> str:
    """Explain why other members may have acknowledged writes that are missing from `source`. Return an empty string if
    they cannot have any.

    etcd acknowledges a write only after a majority of members has it in their WALs. They cannot have any if all of the
    following are true:

    * Every possible majority includes a member whose WAL was compared with the source.
    * None of those WALs is ahead of the source.
    * No other member can still accept writes.
    """
    others = [member for member in state.members if member.host != source.host]
    if ahead := [member for member in others if member.is_examined and member.log.last > source.last_entry]:
        return f"{ahead[0].name} has later Raft log entries"
    compared, voters = count_compared_logs(state, source)
    if any(member.is_running for member in others) or not overlaps_every_majority(compared, voters, source):
        return f"the Raft logs of only {compared} of {voters} members could be compared"
    return ""


def count_compared_logs(state: ClusterState, source: Source) -> tuple[int, int]:
    """Return the number of voters whose WAL was compared with `source`, and the total number of voters. Both numbers
    include the source's own host.
    """
    others = [member for member in state.members if member.host != source.host and not member.is_learner]
    return 1 + sum(_is_log_comparable(member, source) for member in others), 1 + len(others)


def overlaps_every_majority(compared: int, voters: int, source: Source) -> bool:
    """Check whether enough voting members were compared that every possible majority includes at least one of them.

    Exactly half is normally enough. In a two-member cluster, for example, each member has every acknowledged write.

    Half is not enough if a voting member is missing from the source's member list. The source's WAL then ends with a
    member removal, after which the other half of the cluster may have continued on its own.
    """
    if 2 * compared == voters:
        return sum(not listed.is_learner for listed in source.members) == voters
    return 2 * compared > voters


def _is_log_comparable(member: MemberState, source: Source) -> bool:
    """Check whether a member's WAL can be compared with the recovery source. The WAL must belong to the same history
    and extend to the last write that the member acknowledged.

    This normally rules out a truncated WAL and the new WAL of a wiped member.
    """
    is_listed = any(listed.id == member.id for listed in source.members)
    if not member.is_examined or not is_listed or _has_other_history(member, source):
        return False
    last, revision = source.last_entry, source.fingerprint.revision
    if member.data is Data.WHOLE:
        has_same_history = member.host in source.agreeing or (member.log.last, member.revision) == (last, revision)
        return member.revision > FIRST_REVISION and (has_same_history or source.log is None)
    # The member has no usable database, so the Raft term is the only evidence that its WAL shares the source's history.
    # Matching terms are evidence because all entries in a term come from the same leader.
    if not member.log.has_its_end or member.log.last.term != last.term:
        return False
    # A WAL file normally ends with preallocated space. If that space is missing, the file was either truncated or
    # written by a restore, and only the latter is acceptable. A restored cluster is recognisable because it has more
    # revisions than WAL entries, whereas normally every revision needs an entry.
    return not member.log.lacks_preallocation or last.index < revision


def _compared_with(state: ClusterState, source: Source) -> list[MemberState]:
    """Return the examined members on other hosts that can be compared with `source`.

    Newly wiped members are excluded, as are members whose data predates the recovery that produced the source. A
    recovered cluster starts a new WAL, so those old members would wrongly appear to be ahead. They are recognised by
    their old member IDs and lower revisions.
    """
    ids, revision = {member.id for member in source.members}, source.fingerprint.revision
    others = (member for member in state.members if member.is_examined and member.host != source.host)
    return [
        member
        for member in others
        if member.revision >= revision or (member.id in ids and member.revision != FIRST_REVISION)
    ]


def _may_continue(member: MemberState, source: Source, state: ClusterState) -> bool:
    """Check whether `member` may have the data in `source` plus later writes."""
    data = state.data_of(member)
    if data is not None and data.is_complete and data.state and source.state and source.fingerprint.records:
        relation = data.state.relation_to(source.state)
        if relation is not Relation.UNKNOWN:
            return relation is Relation.AHEAD
    return not state.is_empty(member) and not _has_other_history(member, source)


def _has_other_history(member: MemberState, source: Source) -> bool:
    """Check whether the history of `member` has diverged from the recovery source.

    Within one history, a longer WAL includes every revision and compaction of a shorter one. Either of the following
    therefore indicates divergence:

    * The member has a longer WAL than the source but an older compact revision.
    * The member has a higher revision than the source, although its WAL is not longer.
    """
    if member.host in source.disagreeing:
        return True
    if member.data is not Data.WHOLE or source.log is None:
        return False
    if member.log.last > source.log.last:
        return member.compact_revision < source.fingerprint.compact_revision
    return member.revision > source.fingerprint.revision
