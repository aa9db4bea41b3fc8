"""The verdict on a cluster is the first row that applies.

1  work is unfinished                                            Finish
2  a member cannot start or connect, and not because of its data Repair; Reconnect if only the network is in the way
3  members serve, but they differ, or a break is open, or        Choose; if only one source has data of users, it is taken
   another member has writes that they lack
4  a majority serves one history, and a member is outside        Join; if its host is silent, Start
5  no majority, and a member is unaccounted for                  Start
6  no majority                                                   Bootstrap from the best source
7  all serve equal data, but clients cannot use them             Refusing
8  otherwise                                                     Healthy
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
    """What a person has asked for. It narrows the choice, and switches no check off."""

    source: Source | None = None
    """The data that all members shall have."""
    is_named: bool = True
    """False if nobody has named `source`: it is the best one that its host has."""
    gone: tuple[str, ...] = ()
    """The names of the members that are lost for good."""


NO_REQUEST = Request()


def decide(state: ClusterState, request: Request = NO_REQUEST) -> Verdict:
    """The verdict on the cluster in `state`: what is wrong, and which members must change. It is the first row above that applies.

    If `request` names a source, the verdict after `Finish` and `Repair` is the smallest change that gives all members that data.
    Otherwise it gives up no acknowledged write that `state` shows: where that cannot be avoided, a person must `Choose`.
    """
    groups = _serving_groups(state)
    if begun := tuple(one for one in state.members if one.unfinished in (Unfinished.RECOVERY, Unfinished.ROLLBACK)):
        return Finish(begun)
    if blocked := tuple(member for member in state.members if _may_be_repaired(state, member, groups)):
        return Repair(blocked)
    if request.source is not None:  # a person wants other data; the second guard checks the network for that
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
    """Whether a source has, or may have, data that the working cluster lacks.

    Whoever asks for the recovery of such a cluster may want what it has deleted, or a file with more data.
    """
    if not state.has_all_sources:
        return False
    best = best_sources(state)
    return any(_group_serving(state, source) is None for source in best) if best else bool(unread_sources(state, best))


def _serving_groups(state: ClusterState) -> list[Members]:
    """The serving members, grouped by cluster and by data. The first group is the largest of the largest cluster."""
    return [group for cluster in serving_clusters(state.members) for group in with_equal_data(state, cluster)]


def _group_serving(state: ClusterState, source: Source) -> Members | None:
    """The members that serve the data of `source` now; None if nobody does."""
    groups = _serving_groups(state) if source.is_own else ()
    return next((group for group in groups if any(member.host == source.host for member in group)), None)


def _may_be_repaired(state: ClusterState, member: MemberState, groups: list[Members]) -> bool:
    """Whether `member` has an obstacle that may be removed (row 2).

    Not if it has writes that the serving members lack: once it started, raft would mix both histories.
    """
    return bool(member.obstacle) and (member.serves or not any(lacks_writes(state, group, member) for group in groups))


def _find_conflict(state: ClusterState, groups: list[Members]) -> tuple[Conflict, Members] | None:
    """Why the served data cannot simply be kept, and the members concerned (row 3); None if it can."""
    if len(groups) > 1 and not (state.has_all_sources and _is_beside_emptied_members(groups)):
        conflict = Conflict.CLUSTERS if len(serving_clusters(state.members)) > 1 else Conflict.MEMBERS_DIFFER
        return conflict, tuple(member for group in groups for member in group)
    return _find_objection(state, groups[0])


def _is_beside_emptied_members(groups: list[Members]) -> bool:
    """Whether the first group is a majority of several members, and the other groups have never had a write.

    That is no conflict, even if the majority has no keys either: the others can join it, and lose nothing.
    """
    first, *others = groups
    are_unwritten = all(member.revision == FIRST_REVISION for group in others for member in group)
    return len(first) > 1 and is_majority(first) and are_unwritten


def _find_objection(state: ClusterState, group: Members) -> tuple[Conflict, Members] | None:
    """The evidence that `group` has lost writes: another member has them, or a backup. None without such evidence."""
    if ahead := tuple(member for member in state.members if lacks_writes(state, group, member)):
        return Conflict.MEMBER_AHEAD, ahead
    return (Conflict.BREAK, group) if has_open_break(state, group) else None


def _take_best_source(state: ClusterState, request: Request, conflict: Conflict, members: Members = ()) -> Verdict:
    """The verdict if the right data is in question (rows 3 and 6).

    A source is taken only if it contains all others. Any other choice loses writes, so a person makes it.
    """
    best = _with_differing_members(state, best_sources(state))
    if best and _group_serving(state, best[0]) is None:  # in an outage, a suspicion is no reason to ask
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
    """The sources to choose from: `best`, and the data of each other group within a serving cluster.

    Members can serve different bytes at the same revision, for example after a fault of memory. No revision says which is right.
    """
    clusters = (with_equal_data(state, cluster) for cluster in serving_clusters(state.members))
    split = (groups for groups in clusters if len(groups) > 1)
    represented = [_group_serving(state, source) for source in best]
    others = (state.data_of(*group) for groups in split for group in groups if group not in represented)
    return [*best, *(source for source in others if source is not None and not source.fingerprint.is_empty)]


def _without_backups(state: ClusterState, conflict: Conflict, members: Members, best: list[Source]) -> Verdict:
    """The verdict if the right data is in question, for an observer that has not read the backups, such as `doctor`.

    It can only name the member with the best log. `recover` compares the sources on that host.
    """
    if any(member.serves and not state.is_empty(member) for member in state.members):
        return Choose(conflict, tuple(best), members)
    examined = [member for member in state.members if member.is_examined]
    whole = [member for member in examined if member.data is Data.WHOLE and not state.is_empty(member)]
    founder = (
        newest_log(whole) or newest_log(one for one in examined if not state.is_empty(one)) or newest_log(examined)
    )
    if founder is None or any(member.revision > founder.revision for member in whole):
        return Choose(conflict, tuple(best), tuple(whole))  # the longest log lacks revisions: there are two histories
    return Bootstrap(founder)


def _take(state: ClusterState, request: Request, source: Source) -> Verdict:
    """The smallest change that makes `source` the data of all members.

    If a cluster serves that data already, the others join it. Otherwise a new cluster is created from it.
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
    """The verdict if `group` goes on serving (rows 4, 7 and 8). A join needs no backup and no key."""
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
    # A learner has no vote, so the cluster is healthy without it. But etcd admits no second learner, which a join needs.
    missing = tuple(member for member in unexamined if member not in gone and (joining or not member.is_learner))
    verdict: SettledVerdict = Healthy(tuple(unread_sources(state, best_sources(state))))
    if joining or gone:
        verdict = Join(group, joining, gone)
    elif refusing := tuple(member for member in group if member.refusal):
        verdict = Refusing(refusing)
    return Start(missing, verdict) if missing else verdict


def _account_for_members(state: ClusterState, request: Request, verdict: Verdict) -> Verdict:
    """The verdict `Start` if members must be found before a new cluster is created (row 5); otherwise `verdict`.

    A member that runs could continue the old cluster, so it must be found. Silent members count only if no majority was examined:
    then they may have acknowledged writes that nobody else has, and could elect a leader among themselves.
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
