"""The decision table for diagnosing a cluster. The first matching row normally applies.

1. An earlier operation is unfinished: resume it or roll it back (`Finish`).
2. A member cannot start or connect, for a reason other than its data: fix the problem (`Repair`), or restore
   connectivity if the network is the only problem (`Reconnect`).
3. Members are serving, but their data differs, they are missing another member's writes, or there is unacknowledged
   evidence of data loss (a history break): let the operator choose a source (`Choose`). If only one source contains
   user data, use that source.
4. A majority serves the same history, but another member does not: rejoin that member (`Join`). If its host is
   unreachable, the operator must start the member or declare it lost (`Start`).
5. There is no quorum and a member is unaccounted for: the operator must start the member or declare it lost (`Start`).
6. There is no quorum: rebuild the cluster from the best source (`Bootstrap`).
7. All members serve the same data, but clients cannot use them: report those members (`Refusing`).
8. Otherwise, the cluster is healthy (`Healthy`).
"""

from dataclasses import dataclass

from backstay.history.heads import without_suspicions
from backstay.verdict.membership import can_be_joined, find_stranger, is_majority, serving_clusters, with_equal_data
from backstay.verdict.network import cut_off_members
from backstay.verdict.sources import best_sources, unread_sources
from backstay.verdict.state import FIRST_REVISION, ClusterState, Data, MemberState, Source, Status, Unfinished
from backstay.verdict.verdicts import (
    Bootstrap,
    Choose,
    Conflict,
    Finish,
    Healthy,
    Join,
    Members,
    NeedsKey,
    NoSource,
    Reconnect,
    Refusing,
    Repair,
    SettledVerdict,
    Start,
    Stranger,
    Verdict,
)
from backstay.verdict.writes import has_open_break, lacks_writes, newer_member, newest_log


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """The recovery that the operator has requested. A request limits which recoveries can be chosen, but the safety
    checks still apply.
    """

    source: Source | None = None
    """The data that all members should have after the recovery."""
    is_named: bool = True
    """False if `source` was selected automatically as the best source on its host, and not specified by the operator."""
    gone: tuple[str, ...] = ()
    """The names of the members that are permanently lost."""


NO_REQUEST = Request()


def decide(state: ClusterState, request: Request = NO_REQUEST) -> Verdict:
    """Diagnose the cluster in `state` and determine which members must change, using the decision table in the module
    docstring.

    Finishing an interrupted recovery and repairing a member take precedence over everything else. Next, if the operator
    has requested a source, the result is the smallest change that gives all members that source's data.

    Otherwise, the result normally preserves every acknowledged write that has been observed. If that is impossible, the
    operator must decide (`Choose`).
    """
    groups = _serving_groups(state)
    if begun := tuple(one for one in state.members if one.unfinished in (Unfinished.RECOVERY, Unfinished.ROLLBACK)):
        return Finish(begun)
    if blocked := tuple(member for member in state.members if _may_be_repaired(state, member, groups)):
        return Repair(blocked)
    # If the operator has specified a source, do not check for disconnected members here. A later safety check tests
    # connectivity.
    if request.source is not None:
        return _take(state, request, request.source)
    if cut_off := cut_off_members(state, groups):
        return Reconnect(cut_off)
    if not groups:
        return _account_for_members(state, request, _take_best_source(state, request, Conflict.SOURCES))
    if conflict := _find_conflict(state, groups):
        return _take_best_source(state, request, *conflict)
    verdict = _keep(state, request, groups[0])
    if isinstance(verdict, Healthy | Refusing) and _has_better_source(state):
        return _take_best_source(state, request, Conflict.SOURCES)
    return verdict


def _has_better_source(state: ClusterState) -> bool:
    """Check whether one of the best recovery sources may have data that the running cluster is missing. Encrypted
    sources that need a private key are considered only if no source is readable.

    This matters even for a healthy cluster, because the operator may have requested a recovery to get deleted data back
    or to restore a file that contains more data.
    """
    if not state.has_all_sources:
        return False
    best = best_sources(state)
    return any(_group_serving(state, source) is None for source in best) if best else bool(unread_sources(state, best))


def _serving_groups(state: ClusterState) -> list[Members]:
    """Group the serving members by cluster and then by data. The first group is the largest group in the largest cluster."""
    return [group for cluster in serving_clusters(state.members) for group in with_equal_data(state, cluster)]


def _group_serving(state: ClusterState, source: Source) -> Members | None:
    """Return the members that are currently serving the data of `source`, or None if `source` is not the data directory
    of a serving member.
    """
    groups = _serving_groups(state) if source.is_own else ()
    return next((group for group in groups if any(member.host == source.host for member in group)), None)


def _may_be_repaired(state: ClusterState, member: MemberState, groups: list[Members]) -> bool:
    """Check whether `member` is blocked by a problem that is safe to fix (row 2 of the decision table).

    A fix is not safe if the member has writes that the serving members are missing. Once the fixed member started, Raft
    would mix its history with theirs.
    """
    return bool(member.obstacle) and (member.serves or not any(lacks_writes(state, group, member) for group in groups))


def _find_conflict(state: ClusterState, groups: list[Members]) -> tuple[Conflict, Members] | None:
    """Check whether the data that the cluster currently serves can be kept (row 3 of the decision table). Return None
    if it can, or otherwise the conflict and the members involved.
    """
    if len(groups) > 1 and not (state.has_all_sources and _is_beside_emptied_members(groups)):
        conflict = Conflict.CLUSTERS if len(serving_clusters(state.members)) > 1 else Conflict.MEMBERS_DIFFER
        return conflict, tuple(member for group in groups for member in group)
    return _find_objection(state, groups[0])


def _is_beside_emptied_members(groups: list[Members]) -> bool:
    """Check whether the first group is a majority of at least two members, and the members of the other groups have
    never received a write.

    Those members can join the majority without losing data. The groups are therefore not in conflict, even if the
    majority has no keys either.
    """
    first, *others = groups
    are_unwritten = all(member.revision == FIRST_REVISION for group in others for member in group)
    return len(first) > 1 and is_majority(first) and are_unwritten


def _find_objection(state: ClusterState, group: Members) -> tuple[Conflict, Members] | None:
    """Look for evidence, from another member or a backup, that the members in `group` have lost writes. Return that
    evidence, or None if there is none.
    """
    if ahead := tuple(member for member in state.members if lacks_writes(state, group, member)):
        return Conflict.MEMBER_AHEAD, ahead
    return (Conflict.BREAK, group) if has_open_break(state, group) else None


def _take_best_source(state: ClusterState, request: Request, conflict: Conflict, members: Members = ()) -> Verdict:
    """Decide what to do when it is unclear which data is correct (rows 3 and 6 of the decision table).

    A source is selected automatically only if it contains the data of all other usable sources. Otherwise, every choice
    loses some writes, so the operator must decide.
    """
    best = _with_differing_members(state, best_sources(state))
    # Do not make the operator choose between sources during an outage only because the number of keys has dropped
    # sharply. Such a drop suggests data loss, but is not conclusive.
    if best and _group_serving(state, best[0]) is None:
        best = best[: len(without_suspicions([source.state for source in best if source.state is not None]))]
    served = _group_serving(state, best[0]) if len(best) == 1 else None
    if served is not None and _find_objection(state, served) is None:
        return _take(state, request, best[0])
    if not state.has_all_sources:
        return _without_backups(state, conflict, members, best)
    unread = unread_sources(state, best)
    if len(best) > 1 or (served is not None and not unread):
        return Choose(conflict, (*best, *unread), members)
    if locked := [source for source in (*best, *unread) if source.is_locked]:
        return NeedsKey(locked[0], tuple(source for source in best if not source.is_locked))
    return _take(state, request, best[0]) if best else NoSource()


def _with_differing_members(state: ClusterState, best: list[Source]) -> list[Source]:
    """Return the recovery sources to choose from: the sources in `best`, plus one for each group of running members
    that has diverged.

    Members can have different data at the same revision, for example after a memory fault. The revision then does not
    show which data is correct, so each variant is offered. A group is skipped if it has no data or its data is already
    in `best`.
    """
    clusters = (with_equal_data(state, cluster) for cluster in serving_clusters(state.members))
    split = (groups for groups in clusters if len(groups) > 1)
    represented = [_group_serving(state, source) for source in best]
    others = (state.data_of(*group) for groups in split for group in groups if group not in represented)
    return [*best, *(source for source in others if source is not None and not source.fingerprint.is_empty)]


def _without_backups(state: ClusterState, conflict: Conflict, members: Members, best: list[Source]) -> Verdict:
    """Decide what to do about conflicting data when the backups have not been read, as in `doctor`.

    If a member is serving data, the operator must choose. Otherwise, the member with the most up-to-date WAL is
    normally selected, and `recover` later compares the sources on that member's host.
    """
    if any(member.serves and not state.is_empty(member) for member in state.members):
        return Choose(conflict, tuple(best), members)
    examined = [member for member in state.members if member.is_examined]
    whole = [member for member in examined if member.data is Data.WHOLE and not state.is_empty(member)]
    founder = (
        newest_log(whole) or newest_log(one for one in examined if not state.is_empty(one)) or newest_log(examined)
    )
    if founder is None or any(member.revision > founder.revision for member in whole):
        # No member could be chosen, or the member with the longest WAL has a lower revision than another member. A
        # lower revision means that their histories have diverged, so the operator must choose.
        return Choose(conflict, tuple(best), tuple(whole))
    return Bootstrap(founder)


def _take(state: ClusterState, request: Request, source: Source) -> Verdict:
    """Decide how to give all members the data in `source` with the least disruption.

    If a running cluster is serving that source and can accept new members, the other members join it. Otherwise, a new
    cluster is normally bootstrapped.
    """
    group, founder = _group_serving(state, source), state.member_on(source.host)
    if group is not None:
        is_whole_cluster = group in serving_clusters(state.members)
        has_everybody = all(member in group for member in state.members)
        if has_everybody or ((is_whole_cluster or is_majority(group)) and can_be_joined(group)):
            return _keep(state, request, group)
    if (source.is_own or source.members) and (stranger := find_stranger(state, founder, source)) is not None:
        return Stranger(stranger)
    newer = newer_member(state, source, is_named=source is request.source and request.is_named)
    return _account_for_members(state, request, Bootstrap(founder, source, newer))


def _keep(state: ClusterState, request: Request, group: Members) -> Verdict:
    """Decide what to do when the current data of the members in `group` will be kept. The other members can normally
    rejoin them without a backup or a private key.

    This implements rows 4, 7 and 8 of the decision table.
    """
    outside = [member for member in state.members if member not in group]
    joining = tuple(member for member in outside if member.is_examined)
    if joining and not can_be_joined(group) and (served := state.data_of(*group)) is not None:
        return _take(state, request, served)
    if begun := tuple(member for member in state.members if member.unfinished is Unfinished.JOIN):
        return Finish(begun)
    if (stranger := find_stranger(state, group[0], None)) is not None:
        return Stranger(stranger)
    unexamined = [member for member in outside if not member.is_examined]
    gone = tuple(member for member in unexamined if member.status is Status.SILENT and member.name in request.gone)
    # The cluster is healthy without its learner, because learners do not vote. A missing learner therefore matters only
    # if another member has to join: new members join as learners, and etcd allows only one learner at a time.
    missing = tuple(member for member in unexamined if member not in gone and (joining or not member.is_learner))
    verdict: SettledVerdict = Healthy(tuple(unread_sources(state, best_sources(state))))
    if joining or gone:
        verdict = Join(group, joining, gone)
    elif refusing := tuple(member for member in group if member.refusal):
        verdict = Refusing(refusing)
    return Start(missing, verdict) if missing else verdict


def _account_for_members(state: ClusterState, request: Request, verdict: Verdict) -> Verdict:
    """Check that all voting members are accounted for before a new cluster is bootstrapped (row 5 of the decision
    table). If any must be located first, return a `Start` that lists them. Otherwise, return `verdict` unchanged.

    A member that is running but has not been examined must always be located, because it could keep the old cluster
    alive. Unreachable members matter only if the examined members do not form a majority. The unreachable members could
    then elect their own leader, or hold acknowledged writes that no other member has.
    """
    if isinstance(verdict, Start):
        return verdict
    voters = [member for member in state.members if not member.is_learner]
    unexamined = [member for member in voters if not member.is_examined]
    has_majority = 2 * len(unexamined) < len(voters)
    silent = (member for member in unexamined if member.status is Status.SILENT)
    missing = [member for member in unexamined if member.status is not Status.SILENT]
    missing += () if has_majority else (member for member in silent if member.name not in request.gone)
    return Start(tuple(missing), verdict) if missing else verdict
