"""Who has acknowledged writes that others lack: a member beside a serving cluster, a backup, or a member beside a source.

raft compares the ends of logs, and that is right within one history. But an emptied member begins a new log under its old id. So
a log counts only if nothing shows that it belongs to another history.
"""

from __future__ import annotations

from collections.abc import Iterable

from backstay.history.breaks import has_lost_keys
from backstay.history.fingerprint import Fingerprint, KeyKind
from backstay.history.relation import Relation, compare, differing_values, may_continue
from backstay.verdict.membership import have_equal_hashes, serve_together
from backstay.verdict.sources import has_overruled, usable_sources
from backstay.verdict.state import FIRST_REVISION, ClusterState, Data, MemberState, Source, Status
from backstay.verdict.verdicts import Members

# Beside a serving cluster


def lacks_writes(state: ClusterState, serving: Members, other: MemberState) -> bool:
    """Whether `other` has acknowledged writes of users that these serving members lack. False if nothing shows that."""
    if other in serving or has_voted_for(other, serving[0]) or state.is_empty(other):
        return False
    comparable = (member for member in serving if not other.serves or serve_together(member, other))
    are_equal = {have_equal_hashes(member, other) for member in comparable} - {None}
    if are_equal:
        return False in are_equal
    ours, theirs = state.data_of(*serving), state.data_of(other)
    if ours is None or theirs is None or (theirs.state is not None and theirs.state.is_partial):
        return _is_log_ahead(other, serving)
    relation = compare(ours.fingerprint, theirs.fingerprint)
    if relation.contains or has_overruled(ours, theirs):
        return False
    is_unproven = relation is Relation.UNKNOWN and ours.fingerprint.revision >= theirs.fingerprint.revision
    if is_unproven and not _has_later_term(other, serving):  # a new log soon has higher revisions, but not higher terms
        return False
    return not _has_keys_of(ours.fingerprint, theirs.fingerprint)


def has_voted_for(member: MemberState, serving: MemberState) -> bool:
    """Whether a person has given up the data of `member` for the cluster of `serving`.

    A recovered cluster may keep the old cluster's id, to shut its members out. But all its own members have new ids.
    """
    old = {member.id, *(listed.id for listed in member.lists)}
    return member.has_voted and old.isdisjoint(listed.id for listed in serving.lists)


def has_open_break(state: ClusterState, serving: Members) -> bool:
    """Whether a backup has data that these serving members have lost, and nobody has accepted that.

    A deletion that only etcd's own history shows is no break: a finished queue looks the same.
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
    """A file that merely lies on a host may be anything, so it counts only against a cluster without keys."""
    assert backup.state is not None
    if not may_continue(served.fingerprint, backup.fingerprint):
        return backup.state.is_backup or backup.is_held or backup.is_archive or served.fingerprint.is_empty
    is_compared = backup.state.is_backup or backup.is_held
    return is_compared and has_lost_keys(served.fingerprint, backup.fingerprint, max_key_loss)


def _is_log_ahead(other: MemberState, serving: Members) -> bool:
    """A cluster that serves has every committed entry of its members, and a term that is at least as high."""
    end = _end_of_log(other, serving)
    return _has_later_term(other, serving) or (end is not None and other.log.last[1] - other.log.uncommitted > end[1])


def _has_later_term(other: MemberState, serving: Members) -> bool:
    end = _end_of_log(other, serving)
    return end is not None and other.log.last[0] > end[0]


def _end_of_log(other: MemberState, serving: Members) -> tuple[int, int] | None:
    """Of those that have the cluster id of `other`. An emptied first member has it again, but lists only itself."""
    ends = (one.log.last for one in serving if one.cluster_id == other.cluster_id != 0 and one.log.last[1])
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
    """The member on which the cluster should be created instead of from `source`.

    Only a snapshot or a time asks for older data. If the observer has read all sources, the plan says what that loses.
    """
    if state.has_all_sources and not (is_named and source.log is not None):
        return None
    others = [member for member in _compared_with(state, source) if _may_continue(member, source, state)]
    if source.log is not None:
        newest = newest_log(
            member for member in others if member.data in (Data.WHOLE, Data.DAMAGED) or member.log.is_whole
        )
        return newest if newest is not None and newest.log.last > source.log.last else None
    founder = state.member_on(source.host)
    newest = newest_log(member for member in others if member.data is Data.WHOLE)
    if newest is not None and newest.revision > source.fingerprint.revision:
        # If the founder has that data too, the other host would make the same choice, and send the person back.
        return newest if is_named or not has_log_of(founder, newest) else None
    ids = {member.id for member in source.members}
    longer = (one for one in others if one.log.is_whole and one.id in ids and one.log.last > founder.log.last)
    return None if is_named else newest_log(longer)


def has_log_of(member: MemberState, other: MemberState) -> bool:
    """Whether `member` has undamaged data with every entry of `other`."""
    is_sound = member.data in (Data.WHOLE, Data.UNKNOWN) and member.cluster_id == other.cluster_id
    return is_sound and member.log.last >= other.log.last


def with_other_history(state: ClusterState, source: Source) -> Members:
    """The members whose data contradicts the log in `source`."""
    return tuple(member for member in _compared_with(state, source) if _has_other_history(member, source))


def why_loss_unknown(state: ClusterState, source: Source) -> str:
    """Why other members may have acknowledged writes that `source` lacks; "" if they cannot.

    Each acknowledged write is in the logs of a majority. So it is enough that no log of a majority goes further than the source.
    """
    last = source.log.last if source.log is not None else (0, 0)
    others = [member for member in state.members if member.host != source.host]
    if ahead := [member for member in others if member.is_examined and member.log.last > last]:
        return f"the log of {ahead[0].name} goes further"
    voters = [member for member in others if not member.is_learner]
    compared = 1 + sum(has_all_its_entries(member, source) for member in voters)
    if any(member.status in (Status.SERVES, Status.RUNS) for member in others) or 2 * compared <= len(voters) + 1:
        return f"only the logs of {compared} of {len(voters) + 1} members could be compared"
    return ""


def has_all_its_entries(member: MemberState, source: Source) -> bool:
    """Whether the log of `member` is whole, and belongs to the history of `source`."""
    is_listed = any(listed.id == member.id for listed in source.members)
    if not member.is_examined or not is_listed or _has_other_history(member, source):
        return False
    last, revision = source.log.last if source.log is not None else (0, 0), source.fingerprint.revision
    if member.data is Data.WHOLE:
        is_proven = member.host in source.agreeing or (member.log.last, member.revision) == (last, revision)
        return member.revision > FIRST_REVISION and (is_proven or source.log is None)
    is_restored = last[1] < revision
    return member.log.is_whole and member.log.last[0] == last[0] and (is_restored or not member.log.lacks_reserve)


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
    data = state.data_of(member)
    if data is not None and data.is_complete and data.state and source.state and source.fingerprint.records:
        relation = data.state.relation_to(source.state)
        if relation is not Relation.UNKNOWN:
            return relation is Relation.AHEAD
    return not state.is_empty(member) and not _has_other_history(member, source)


def _has_other_history(member: MemberState, source: Source) -> bool:
    """Within one history, a longer log has each revision and each compaction of a shorter one."""
    if member.host in source.disagreeing:
        return True
    if member.data is not Data.WHOLE or source.log is None:
        return False
    if member.log.last > source.log.last:
        return member.compact_revision < source.fingerprint.compact_revision
    return member.revision > source.fingerprint.revision
