"""Who has acknowledged writes that others lack: a member beside a serving cluster, a backup, or a member beside a source.

raft compares the ends of logs, and that is right within one history. But an emptied member begins a new log under its old id. So
a log counts only if nothing shows that it belongs to another history.
"""

from collections.abc import Iterable

from backstay.history.fingerprint import Fingerprint, KeyKind
from backstay.history.key_loss import has_lost_keys
from backstay.history.relation import Relation, compare, differing_values, may_continue, missing_keys
from backstay.verdict.membership import have_equal_hashes, serve_together, serving_without
from backstay.verdict.sources import has_overruled, usable_sources
from backstay.verdict.state import FIRST_REVISION, ClusterState, Data, EntryId, MemberState, Source
from backstay.verdict.verdicts import Members

# Beside a serving cluster


def lacks_writes(state: ClusterState, serving: Members, other: MemberState) -> bool:
    """Whether the `serving` members lack writes of users that `other` has acknowledged. False if nothing shows that.

    The best evidence decides: hashes at one revision, else the records and keys of both sides, else the ends of their logs.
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
        # A salvage estimates some revisions, so its records prove nothing. Its log and its keys do.
        is_later = theirs.fingerprint.revision > ours.fingerprint.revision
        return _is_log_ahead(other, serving) or (is_later and bool(missing_keys(ours.fingerprint, theirs.fingerprint)))
    relation = compare(ours.fingerprint, theirs.fingerprint)
    if relation.contains or has_overruled(ours, theirs):
        return False
    # After a compaction, records may no longer prove a common past. A higher revision then speaks for the serving members,
    # unless `other` has a later term: an emptied cluster soon counts its revisions up, but not its terms.
    is_unproven = relation is Relation.UNKNOWN and ours.fingerprint.revision >= theirs.fingerprint.revision
    if is_unproven and not _has_later_term(other, serving):
        return False
    return not _has_keys_of(ours.fingerprint, theirs.fingerprint)


def serving_rival(state: ClusterState, member: MemberState) -> MemberState | None:
    """The member whose data a person may prefer to that of `member`: one of the largest cluster that serves without it.

    None if there are only hosts that have lost their data, and have each begun a cluster alone.
    """
    others = serving_without(member, state.members)
    if all(other.open_break and len(other.lists) == 1 for other in others):
        return None
    return max(others, key=lambda other: (len(other.lists), other.revision))


def have_data(members: Members) -> bool:
    """Whether each of these members has reported a write. One that has not may be emptied, so nobody may be sent to join it."""
    return all(member.revision > FIRST_REVISION for member in members)


def has_voted_for(member: MemberState, serving: MemberState) -> bool:
    """Whether a person has given up the data of `member` for the cluster of `serving`.

    A recovered cluster may keep the old cluster's id, to shut its members out. But all its own members have new ids.
    """
    old = {member.id, *(listed.id for listed in member.lists)}
    return member.has_voted and old.isdisjoint(listed.id for listed in serving.lists)


def has_open_break(state: ClusterState, serving: Members) -> bool:
    """Whether a backup has data that these serving members have lost, and nobody has accepted that.

    That many keys are gone is only a suspicion, because a finished queue looks the same. It is no break while any key is left.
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
    """Whether `served` does not continue `backup`, or has lost all of its keys.

    A file that merely lies on a host may be of any cluster, so it counts only against a cluster without keys.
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
    """Whether the log of `other` goes beyond that of the `serving` members.

    That cannot happen within one history: a cluster that serves has every committed entry, and the latest term.
    """
    if (end := _end_of_log(other, serving)) is None:
        return False
    discarded = other.log.uncommitted if is_tail_overruled(other, serving) else 0
    return _has_later_term(other, serving) or other.log.last.index - discarded > end.index


def is_tail_overruled(other: MemberState, serving: Members) -> bool:
    """Whether raft has decided about the entries of `other` that are not marked as committed.

    etcd answers a client before it writes that mark. So the last write of a crashed member may have been acknowledged, and counts
    like any other. Only a leader of a later term proves otherwise: raft elects no leader that lacks an acknowledged entry.
    """
    end = _end_of_log(other, serving)
    return end is not None and end.term > other.log.last.term


def _has_later_term(other: MemberState, serving: Members) -> bool:
    """Whether the log of `other` ends in a later term than that of the `serving` members."""
    end = _end_of_log(other, serving)
    return end is not None and other.log.last.term > end.term


def _end_of_log(other: MemberState, serving: Members) -> EntryId | None:
    """The last entry of the `serving` members; None if it is unknown, or if they have another cluster id than `other`.

    The id counts here, and not the list of members: an emptied first member computes the old id again, but lists only itself.
    """
    ends = (one.log.last for one in serving if one.cluster_id == other.cluster_id != 0 and one.log.last.index)
    return max(ends, default=None)


def _has_keys_of(ours: Fingerprint, theirs: Fingerprint) -> bool:
    """Whether each lasting key of the users in `theirs` is in `ours`, as it is."""
    if ours.keys is None or theirs.keys is None or differing_values(ours, theirs):
        return False
    present = dict(
        zip(ours.keys.hashes, zip(ours.keys.create_revisions, ours.keys.mod_revisions, strict=True), strict=True)
    )
    rows = zip(
        theirs.keys.hashes, theirs.keys.create_revisions, theirs.keys.mod_revisions, theirs.keys.kinds, strict=True
    )
    return all(present.get(key) == (created, modified) for key, created, modified, kind in rows if kind == KeyKind.USER)


# Beside a source


def newest_log(members: Iterable[MemberState]) -> MemberState | None:
    """The member that raft would elect: by the highest term, then the highest index. The lowest id breaks a tie."""
    return max(members, key=lambda member: (member.log.last, -member.id), default=None)


def newer_member(state: ClusterState, source: Source, *, is_named: bool) -> MemberState | None:
    """A member that has later writes than `source`; None if there is none, or if the person wants older data.

    A snapshot or a time asks for older data, and an observer that has read all sources shows in its plan what that loses. A
    member's directory does not: whoever names it expects the newest data, so it is always compared with the other logs.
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
        # If the founder has that data too, the other host would make the same choice, and send the person back.
        return newest if is_named or not has_log_of(founder, newest) else None
    # A member whose database is damaged has no revision, but its log may continue the backup further than the founder's.
    ids = {member.id for member in source.members}
    longer = (one for one in others if one.log.has_its_end and one.id in ids and one.log.last > founder.log.last)
    return None if is_named else _newest_usable_log(longer)


def _newest_usable_log(members: Iterable[MemberState]) -> MemberState | None:
    """Like `newest_log`, but of equal logs it takes the one that is most likely to give the data.

    A log that a restore or a join has begun lacks the earlier entries. Without a database, its host may send the person back.
    """

    def rank(member: MemberState) -> tuple[EntryId, bool, bool, int]:
        return member.log.last, member.data is Data.WHOLE, not member.log.lacks_preallocation, -member.id

    return max(members, key=rank, default=None)


def has_log_of(member: MemberState, other: MemberState) -> bool:
    """Whether `member` has undamaged data with every entry of `other`."""
    is_intact = member.data in (Data.WHOLE, Data.UNKNOWN) and member.cluster_id == other.cluster_id
    return is_intact and member.log.last >= other.log.last


def is_best_source(founder: MemberState, members: Members) -> bool:
    """Whether the directory of `founder` has all that `members` have. A damaged one may have more in its log."""
    damaged = (member for member in members if member.data is Data.DAMAGED)
    return founder.data is Data.WHOLE and all(member.log.last <= founder.log.last for member in damaged)


def with_other_history(state: ClusterState, source: Source) -> Members:
    """The members whose data contradicts the log in `source`."""
    return tuple(member for member in _compared_with(state, source) if _has_other_history(member, source))


def why_loss_unknown(state: ClusterState, source: Source) -> str:
    """The reason why a recovery from `source` may lose acknowledged writes; "" if it is proven that nothing is lost.

    etcd acknowledges a write only when it is in the logs of a majority. So nothing is lost if the logs that were compared overlap
    every majority, none of them goes further than the source, and no other member can still accept writes.
    """
    others = [member for member in state.members if member.host != source.host]
    if ahead := [member for member in others if member.is_examined and member.log.last > source.last_entry]:
        return f"{ahead[0].name} has later Raft log entries"
    compared, voters = count_compared_logs(state, source)
    if any(member.is_running for member in others) or not overlaps_every_majority(compared, voters, source):
        return f"the Raft logs of only {compared} of {voters} members could be compared"
    return ""


def count_compared_logs(state: ClusterState, source: Source) -> tuple[int, int]:
    """How many voters have a log that was compared with `source`, and how many voters there are. Its own host counts in both."""
    others = [member for member in state.members if member.host != source.host and not member.is_learner]
    return 1 + sum(_is_log_comparable(member, source) for member in others), 1 + len(others)


def overlaps_every_majority(compared: int, voters: int, source: Source) -> bool:
    """Whether every majority of the `voters` includes one of the `compared` ones.

    Exactly half is enough: of two voters, each has every acknowledged write. But only if the source still lists all of them.
    Otherwise its log ends with the removal of a member, and the other half may have gone on alone.
    """
    if 2 * compared == voters:
        return sum(not listed.is_learner for listed in source.members) == voters
    return 2 * compared > voters


def _is_log_comparable(member: MemberState, source: Source) -> bool:
    """Whether the end of the log of `member` shows everything that it has acknowledged in the history of `source`.

    The log of an emptied member does not: it is short, because it has begun again. Neither does a log that was cut off.
    """
    is_listed = any(listed.id == member.id for listed in source.members)
    if not member.is_examined or not is_listed or _has_other_history(member, source):
        return False
    last, revision = source.last_entry, source.fingerprint.revision
    if member.data is Data.WHOLE:
        has_same_history = member.host in source.agreeing or (member.log.last, member.revision) == (last, revision)
        return member.revision > FIRST_REVISION and (has_same_history or source.log is None)
    # Without a database, only the term ties the log to the source: all entries of one term come from one leader.
    if not member.log.has_its_end or member.log.last.term != last.term:
        return False
    # A file without preallocated space was truncated, unless a restore has written it. Each revision takes an entry, so only a
    # restored cluster has more revisions than entries.
    return not member.log.lacks_preallocation or last.index < revision


def _compared_with(state: ClusterState, source: Source) -> list[MemberState]:
    """The other examined members, without those that are emptied, or are from before the recovery that made the source.

    The log of a recovered cluster begins again, so it is shorter than the old logs. But its revision is far higher.
    """
    ids, revision = {member.id for member in source.members}, source.fingerprint.revision
    others = (member for member in state.members if member.is_examined and member.host != source.host)
    return [
        member
        for member in others
        if member.revision >= revision or (member.id in ids and member.revision != FIRST_REVISION)
    ]


def _may_continue(member: MemberState, source: Source, state: ClusterState) -> bool:
    """Whether the data of `member` is a later state of the history of `source`, or may be one."""
    data = state.data_of(member)
    if data is not None and data.is_complete and data.state and source.state and source.fingerprint.records:
        relation = data.state.relation_to(source.state)
        if relation is not Relation.UNKNOWN:
            return relation is Relation.AHEAD
    return not state.is_empty(member) and not _has_other_history(member, source)


def _has_other_history(member: MemberState, source: Source) -> bool:
    """Whether the data of `member` contradicts `source`.

    Within one history, a longer log has each revision and each compaction of a shorter one. So a longer log with an earlier
    compaction is of another history, and so is a shorter log with a higher revision.
    """
    if member.host in source.disagreeing:
        return True
    if member.data is not Data.WHOLE or source.log is None:
        return False
    if member.log.last > source.log.last:
        return member.compact_revision < source.fingerprint.compact_revision
    return member.revision > source.fingerprint.revision
