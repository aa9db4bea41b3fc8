"""Which members only lack a connection to the others.

New data never cures a running member whose data is sound. A recovery would stop it, and then meet the same firewall.
"""

from dataclasses import replace

from backstay.verdict.membership import can_be_joined, is_listed_by, is_majority
from backstay.verdict.state import FIRST_REVISION, ClusterState, Data, MemberState
from backstay.verdict.verdicts import Members
from backstay.verdict.writes import lacks_writes


def cut_off_members(state: ClusterState, groups: list[Members]) -> Members:
    """The members that would serve with the others, if they could reach them. `groups` are the members that serve.

    A member counts only if the result would be one cluster: a majority serves and lists it, or it makes a majority with other
    such members. Without a majority, a connection is not enough.
    """
    waiting = [member for member in state.members if not member.serves and _runs_with_valid_data(state, member)]
    if not groups:
        waiting = [_with_list(member, state.members[0]) for member in waiting]
        clusters = (tuple(other for other in waiting if _list_each_other(member, other)) for member in waiting)
        return next((cluster for cluster in clusters if _would_serve_its_data(state, cluster)), ())
    # If a member with other writes got through, raft would mix both histories. So that is a conflict (row 3).
    listed = [member for member in waiting if _list_each_other(member, groups[0][0])]
    listed += (member for member in state.members if _is_cut_off_learner(state, member, groups[0][0]))
    cut_off = tuple(member for member in listed if not any(lacks_writes(state, group, member) for group in groups))
    return cut_off or _with_blocked_links(groups)


def _with_list(member: MemberState, observer: MemberState) -> MemberState:
    """A member that answers, but withholds its list, is taken for the one that `observer` lists at its address.

    With passwords on, etcd shows its list only after a login, which needs a quorum. An unknown list must not lead to a recovery.
    """
    is_withheld = member.keeps_running and not (member.is_examined or member.lists or member.cluster_id)
    return replace(member, cluster_id=observer.cluster_id, lists=observer.lists) if is_withheld else member


def _runs_with_valid_data(state: ClusterState, member: MemberState) -> bool:
    """Whether `member` runs as a voter, and nothing in its data explains why it does not serve."""
    if member.is_learner or not _runs_on_its_data(member):
        return False
    if _has_blocked_link(state, member):
        return True
    # No connection has failed, but a network can also lose large packets, or block pods and not their hosts.
    data = state.data_of(member)
    return member.keeps_running and (not state.has_all_sources or (data is not None and data.is_complete))


def _is_cut_off_learner(state: ClusterState, member: MemberState, serving: MemberState) -> bool:
    """Whether `member` is a learner of the cluster of `serving`, and a connection has failed.

    Only that shows the network: a learner does not serve even if it reaches all members.
    """
    is_learner = is_listed_by(member, serving) and any(one.id == member.id and one.is_learner for one in serving.lists)
    return is_learner and _runs_on_its_data(member) and _has_blocked_link(state, member)


def _runs_on_its_data(member: MemberState) -> bool:
    return member.is_running and member.data not in (Data.DAMAGED, Data.NONE)


def _has_blocked_link(state: ClusterState, member: MemberState) -> bool:
    """Whether a connection from `member`, or to it, has failed."""
    links = (link for other in state.members for link in other.blocked_links)
    return bool(member.blocked_links) or any(link.host == member.host for link in links)


def _would_serve_its_data(state: ClusterState, cluster: Members) -> bool:
    """Whether these members can elect a leader, and emptied ones cannot do that alone while another member has data."""
    if len(cluster) < 2 or not is_majority(cluster):
        return False
    emptied = tuple(member for member in cluster if member.is_unwritten)
    return not (emptied and is_majority(emptied) and any(member.revision > FIRST_REVISION for member in state.members))


def _list_each_other(member: MemberState, other: MemberState) -> bool:
    """Whether raft takes both for voters of one cluster, and looks for them where they listen."""
    voters = {listed.id for listed in other.lists if not listed.is_learner}
    return member.id in voters and is_listed_by(other, member) and can_be_joined((member, other))


def _with_blocked_links(groups: list[Members]) -> Members:
    """The members that serve the same data, but cannot reach each other. They both reach the leader, until that fails."""
    serving = groups[0] if len(groups) == 1 else ()
    hosts = {member.host for member in serving}
    return tuple(member for member in serving if any(link.host in hosts for link in member.blocked_links))
