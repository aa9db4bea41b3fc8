"""Identifies members whose only problem is that they cannot reach the other members.

Replacing the data does not help a running member whose data is intact. A recovery would stop the member and then be
blocked by the same firewall.
"""

from dataclasses import replace

from backstay.verdict.membership import can_be_joined, is_listed_by, is_majority
from backstay.verdict.state import FIRST_REVISION, ClusterState, Data, MemberState
from backstay.verdict.verdicts import Members
from backstay.verdict.writes import lacks_writes


def cut_off_members(state: ClusterState, groups: list[Members]) -> Members:
    """Return the members whose only problem is that they cannot reach the others. `groups` contains the members that
    are currently serving.

    A member that is not serving qualifies only if restoring connectivity would produce a single working cluster. It
    must either be in the member list of a serving majority, or form a majority with other disconnected members.

    Failing that, if there is one group, return its members that cannot reach another.
    """
    waiting = [member for member in state.members if not member.serves and _runs_with_valid_data(state, member)]
    if not groups:
        waiting = [_with_list(member, state.members[0]) for member in waiting]
        clusters = (tuple(other for other in waiting if _list_each_other(member, other)) for member in waiting)
        return next((cluster for cluster in clusters if _would_serve_its_data(state, cluster)), ())
    # Exclude members that have writes which the running cluster does not have. If such a member reconnected, Raft would
    # mix the two histories, so this case is treated as a conflict instead (row 3 of the decision table).
    listed = [member for member in waiting if _list_each_other(member, groups[0][0])]
    listed += (member for member in state.members if _is_cut_off_learner(state, member, groups[0][0]))
    cut_off = tuple(member for member in listed if not any(lacks_writes(state, group, member) for group in groups))
    return cut_off or _with_blocked_links(groups)


def _with_list(member: MemberState, observer: MemberState) -> MemberState:
    """Fill in the cluster ID and member list of a member that is running but did not return them. They are copied from
    the member `observer`, on the assumption that both belong to the same cluster.

    With authentication enabled, reading the member list requires a login, and a login requires quorum. A missing list
    alone must therefore not trigger a recovery.
    """
    is_withheld = member.keeps_running and not (member.is_examined or member.lists or member.cluster_id)
    return replace(member, cluster_id=observer.cluster_id, lists=observer.lists) if is_withheld else member


def _runs_with_valid_data(state: ClusterState, member: MemberState) -> bool:
    """Check whether `member` is running as a voter and has no data problem that would explain why it is not serving requests."""
    if member.is_learner or not _runs_on_its_data(member):
        return False
    if _has_blocked_link(state, member):
        return True
    # The network can be at fault even though no connection attempt has failed. It may drop large packets, or block
    # traffic between pods but not between their hosts.
    data = state.data_of(member)
    return member.keeps_running and (not state.has_all_sources or (data is not None and data.is_complete))


def _is_cut_off_learner(state: ClusterState, member: MemberState, serving: MemberState) -> bool:
    """Check whether `member` is a learner that is cut off from its peers. It must be listed as a learner by the healthy
    member `serving`, and have a failed peer connection.

    A learner does not serve requests even when it can reach all members, so a failed connection is the only sign that
    it has a network problem.
    """
    is_learner = is_listed_by(member, serving) and any(one.id == member.id and one.is_learner for one in serving.lists)
    return is_learner and _runs_on_its_data(member) and _has_blocked_link(state, member)


def _runs_on_its_data(member: MemberState) -> bool:
    return member.is_running and member.data not in (Data.DAMAGED, Data.NONE)


def _has_blocked_link(state: ClusterState, member: MemberState) -> bool:
    """Check whether any peer connection to or from `member` has failed."""
    links = (link for other in state.members for link in other.blocked_links)
    return bool(member.blocked_links) or any(link.host == member.host for link in links)


def _would_serve_its_data(state: ClusterState, cluster: Members) -> bool:
    """Check whether these members could elect a leader that has the cluster's data. They must form a majority. The
    check also fails if wiped members form a majority on their own while another member still has data.
    """
    if len(cluster) < 2 or not is_majority(cluster):
        return False
    emptied = tuple(member for member in cluster if member.is_unwritten)
    return not (emptied and is_majority(emptied) and any(member.revision > FIRST_REVISION for member in state.members))


def _list_each_other(member: MemberState, other: MemberState) -> bool:
    """Check whether the two members belong to the same Raft cluster and `member` is a voting member. The member list
    must also have the peer URLs on which both members actually listen.
    """
    voters = {listed.id for listed in other.lists if not listed.is_learner}
    return member.id in voters and is_listed_by(other, member) and can_be_joined((member, other))


def _with_blocked_links(groups: list[Members]) -> Members:
    """Return the members that serve the same data but cannot reach each other. They keep working because they can still
    reach the leader, but they may stop if the leader fails.
    """
    serving = groups[0] if len(groups) == 1 else ()
    hosts = {member.host for member in serving}
    return tuple(member for member in serving if any(link.host in hosts for link in member.blocked_links))
