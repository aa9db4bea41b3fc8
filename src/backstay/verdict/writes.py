"""Detects acknowledged writes that would be lost. A serving cluster is compared with the other members and with the
backups, and a recovery source is compared with the other members.

Raft compares logs by their last entry, which is valid within a single history. However, a wiped member starts a new log
under its old ID, so logs are only compared if there is no evidence that they belong to different histories.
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
    """Check whether `other` has acknowledged user writes that the `serving` members are missing. Return False if there
    is no evidence of this.

    The strongest available evidence is used: hashes at the same revision, then the records and keys on both sides, and
    finally the last WAL entries.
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
        # Salvaged data has estimated revisions, so its records are not reliable evidence. Use its WAL and its keys
        # instead.
        is_later = theirs.fingerprint.revision > ours.fingerprint.revision
        return _is_log_ahead(other, serving) or (is_later and bool(missing_keys(ours.fingerprint, theirs.fingerprint)))
    relation = compare(ours.fingerprint, theirs.fingerprint)
    if relation.contains or has_overruled(ours, theirs):
        return False
    # After a compaction, the records may no longer show a common history. In that case, trust the serving members if
    # their revision is at least as high, unless `other` has a later term. A wiped cluster quickly reaches a high
    # revision, but not a high term.
    is_unproven = relation is Relation.UNKNOWN and ours.fingerprint.revision >= theirs.fingerprint.revision
    if is_unproven and not _has_later_term(other, serving):
        return False
    return not _has_keys_of(ours.fingerprint, theirs.fingerprint)


def serving_rival(state: ClusterState, member: MemberState) -> MemberState | None:
    """Return a member of the largest cluster that is serving without `member`, because the operator may prefer that
    cluster's data.

    Return None if there is no such cluster, or if all candidates are hosts that have lost their data and started
    single-member clusters.
    """
    others = serving_without(member, state.members)
    if all(other.open_break and len(other.lists) == 1 for other in others):
        return None
    return max(others, key=lambda other: (len(other.lists), other.revision))


def have_data(members: Members) -> bool:
    """Check whether every one of `members` has reported at least one write. A member without writes may have been
    wiped, so it must not be recommended as a member to join.
    """
    return all(member.revision > FIRST_REVISION for member in members)


def has_voted_for(member: MemberState, serving: MemberState) -> bool:
    """Check whether the operator has agreed to discard the data of `member` in favour of the cluster that `serving`
    belongs to.

    A recovered cluster may keep the old cluster ID in order to lock out the old members, but its own members all have
    new member IDs.
    """
    old = {member.id, *(listed.id for listed in member.lists)}
    return member.has_voted and old.isdisjoint(listed.id for listed in serving.lists)


def has_open_break(state: ClusterState, serving: Members) -> bool:
    """Check whether a backup contains data that the `serving` members have lost, and the loss has not been
    acknowledged.

    The disappearance of many keys only suggests data loss, because a drained queue looks the same. It is not treated as
    a history break as long as any keys remain.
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
    """Check whether `served` does not follow on from `backup` or has lost all of its keys.

    An arbitrary file found on a host could belong to any cluster, so it is only treated as evidence if the running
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
    """Check whether the WAL of `other` is ahead of the WALs of the `serving` members.

    This cannot happen within a single history, because a serving cluster has every committed entry and the latest term.
    """
    if (end := _end_of_log(other, serving)) is None:
        return False
    discarded = other.log.uncommitted if is_tail_overruled(other, serving) else 0
    return _has_later_term(other, serving) or other.log.last.index - discarded > end.index


def is_tail_overruled(other: MemberState, serving: Members) -> bool:
    """Check whether a later Raft leader has superseded the entries of `other` that are not marked as committed.

    etcd responds to a client before it persists the commit marker, so the last write on a crashed member may have been
    acknowledged and must be treated like any other write. Only a leader in a later term resolves this, because Raft
    never elects a leader that is missing an acknowledged entry.
    """
    end = _end_of_log(other, serving)
    return end is not None and end.term > other.log.last.term


def _has_later_term(other: MemberState, serving: Members) -> bool:
    """Check whether the last WAL entry of `other` has a later term than the last entry of the `serving` members."""
    end = _end_of_log(other, serving)
    return end is not None and other.log.last.term > end.term


def _end_of_log(other: MemberState, serving: Members) -> EntryId | None:
    """Return the last WAL entry of the `serving` members, or None if it is unknown or their cluster ID differs from the
    cluster ID of `other`.

    The cluster ID is compared instead of the member list, because a wiped first member derives the old cluster ID again
    but lists only itself.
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
    """Return a member that has later writes than `source`, or None if there is no such member.

    If all sources have been read, the check is normally skipped: the plan already shows what would be lost, and an
    operator who specifies a snapshot or a time is asking for older data. An operator who specifies a member's data
    directory expects the latest data, so that directory is always compared with the other members' WALs.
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
        # If the founding member already has the same data, the other host would make the same choice and redirect the
        # operator back here.
        return newest if is_named or not has_log_of(founder, newest) else None
    # A member with a corrupt database has no known revision, but its WAL may extend the backup further than the
    # founding member's WAL does.
    ids = {member.id for member in source.members}
    longer = (one for one in others if one.log.has_its_end and one.id in ids and one.log.last > founder.log.last)
    return None if is_named else _newest_usable_log(longer)


def _newest_usable_log(members: Iterable[MemberState]) -> MemberState | None:
    """Return the member with the most up-to-date WAL, breaking ties in favour of the member whose data is most likely
    to be recoverable.

    A WAL that was started by a restore or a join does not contain the earlier entries. If that member has no database
    either, its host may redirect the operator back here.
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
    """Check whether the data directory of `founder` is intact and no corrupt member in `members` has a more up-to-date WAL."""
    damaged = (member for member in members if member.data is Data.DAMAGED)
    return founder.data is Data.WHOLE and all(member.log.last <= founder.log.last for member in damaged)


def with_other_history(state: ClusterState, source: Source) -> Members:
    """Return the other examined members whose data contradicts `source`. Wiped members and members from before an
    earlier recovery are ignored.
    """
    return tuple(member for member in _compared_with(state, source) if _has_other_history(member, source))


def why_loss_unknown(state: ClusterState, source: Source) -> str:
    """Return the reason why recovering from `source` may lose acknowledged writes, or an empty string if it is certain
    that none are lost.

    etcd acknowledges a write only after a majority of members has it in their WALs. No writes are lost if the compared
    WALs intersect every possible majority, none of them is ahead of the source, and no other member can still accept
    writes.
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
    """Check whether every possible majority of the `voters` includes at least one of the `compared` voters.

    Exactly half is sufficient: with two voters, for example, each has every acknowledged write. However, this only
    holds if the source still lists all voters. Otherwise its WAL ends with a member removal, and the other half may
    have continued on its own.
    """
    if 2 * compared == voters:
        return sum(not listed.is_learner for listed in source.members) == voters
    return 2 * compared > voters


def _is_log_comparable(member: MemberState, source: Source) -> bool:
    """Check whether the last WAL entry of `member` reliably covers every write that it acknowledged in the history of
    `source`.

    This is not the case for a wiped member, whose WAL has restarted from the beginning, or for a WAL that has been
    truncated.
    """
    is_listed = any(listed.id == member.id for listed in source.members)
    if not member.is_examined or not is_listed or _has_other_history(member, source):
        return False
    last, revision = source.last_entry, source.fingerprint.revision
    if member.data is Data.WHOLE:
        has_same_history = member.host in source.agreeing or (member.log.last, member.revision) == (last, revision)
        return member.revision > FIRST_REVISION and (has_same_history or source.log is None)
    # Without a database, the term is the only link between the WAL and the source, because all entries of a term come
    # from the same leader.
    if not member.log.has_its_end or member.log.last.term != last.term:
        return False
    # A WAL file without preallocated space has been truncated, unless it was written by a restore. Each revision
    # requires an entry, so only a restored cluster can have more revisions than entries.
    return not member.log.lacks_preallocation or last.index < revision


def _compared_with(state: ClusterState, source: Source) -> list[MemberState]:
    """Return the other examined members, excluding wiped members and members that predate the recovery that produced
    the source.

    A recovered cluster starts a new WAL, which is shorter than the old WALs, but its revision is much higher.
    """
    ids, revision = {member.id for member in source.members}, source.fingerprint.revision
    others = (member for member in state.members if member.is_examined and member.host != source.host)
    return [
        member
        for member in others
        if member.revision >= revision or (member.id in ids and member.revision != FIRST_REVISION)
    ]


def _may_continue(member: MemberState, source: Source, state: ClusterState) -> bool:
    """Check whether the data of `member` is, or may be, a later version of the history in `source`."""
    data = state.data_of(member)
    if data is not None and data.is_complete and data.state and source.state and source.fingerprint.records:
        relation = data.state.relation_to(source.state)
        if relation is not Relation.UNKNOWN:
            return relation is Relation.AHEAD
    return not state.is_empty(member) and not _has_other_history(member, source)


def _has_other_history(member: MemberState, source: Source) -> bool:
    """Check whether the data of `member` contradicts `source`.

    Within a single history, a longer WAL includes every revision and compaction of a shorter one. A longer WAL with an
    older compact revision, or a shorter WAL with a higher revision, must therefore belong to a different history.
    """
    if member.host in source.disagreeing:
        return True
    if member.data is not Data.WHOLE or source.log is None:
        return False
    if member.log.last > source.log.last:
        return member.compact_revision < source.fingerprint.compact_revision
    return member.revision > source.fingerprint.revision
