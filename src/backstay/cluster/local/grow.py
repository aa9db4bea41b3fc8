"""Expands a single-member data directory into a multi-member etcd cluster.

etcd is started on the existing directory, and its peer URL is changed to one that the other members can reach. Each
additional member is then added as a learner, started, and promoted once it has caught up.

Each step is skipped if it is already complete, so an interrupted expansion can be resumed.
"""

from backstay.cluster.local.cluster_json import LocalMember
from backstay.cluster.local.members import Starter
from backstay.cluster.local.next_command import whole_members
from backstay.cluster.membership import Membership
from backstay.cluster.start_timeouts import newest_write
from backstay.runtime import file_status


def grow(starter: Starter) -> None:
    """Start the first member and add the remaining members to its cluster. Raise `ClusterNotReady` if etcd keeps
    rejecting a membership change; errors from `Starter` are propagated.
    """
    first, *others = starter.cluster.members
    # When resuming after an interruption, members that already have data may be needed for quorum.
    grown = [
        first,
        *(member for member in others if member.has_data),
    ]
    for member in grown:
        starter.start(member, starter.cluster.initial_cluster, "existing")
    starter.wait_until_serving(first)
    starter.wait_for_cluster_version(first)
    with starter.client(first) as client:
        membership = Membership(client, starter.clock, str(starter.cluster.directory))
        _settle_peer_address(starter, membership, first)
        for member in others:
            if not file_status.exists(starter.cluster.emptied_file(member)):
                _join(starter, membership, member)
    # Promote all members before waiting for any of them to become ready. If a member does not find a leader
    # immediately, its startup takes seven seconds longer as a learner than as a voter.
    for member in others:
        if not file_status.exists(starter.cluster.emptied_file(member)):
            starter.wait_until_serving(member)


def rejoin(starter: Starter, member: LocalMember) -> None:
    """Rejoin a member that has lost its data by removing its old entry and adding it as a learner with a new ID.

    The other members must form a majority. This raises the same errors as `grow`.
    """
    with starter.client(*whole_members(starter.cluster)) as client:
        membership = Membership(client, starter.clock, str(starter.cluster.directory))
        old = membership.at((member.peer_url,)) if not member.has_data else None
        if old is not None and not old.is_learner:
            starter.progress.begin(f"removing the old member entry for {member.name}", None)
            membership.remove(old.member_id, member.name)
        _join(starter, membership, member)


def _settle_peer_address(starter: Starter, membership: Membership, first: LocalMember) -> None:
    members = membership.members()
    if len(members) > 1 or members[0].peer_urls == (first.peer_url,):
        return
    starter.progress.begin(f"changing the peer address of {first.name}", None)
    own = members[0].member_id
    membership.until(
        lambda: membership.members()[0].peer_urls == (first.peer_url,),
        lambda: membership.client.cluster.update(own, [first.peer_url]),
        f"changing the peer address of {first.name}",
    )


def _join(starter: Starter, membership: Membership, member: LocalMember) -> None:
    """Add `member` as a learner if necessary, start it and promote it to a voting member."""
    starter.progress.begin(f"adding {member.name}", None)
    membership.add_learner((member.peer_url,), member.name)
    names = {local_member.peer_url: local_member.name for local_member in starter.cluster.members}
    initial_cluster = ",".join(
        f"{names.get(url) or peer.name}={url}" for peer in membership.members() for url in peer.peer_urls
    )
    starter.start(member, initial_cluster, "existing")
    starter.progress.begin(f"waiting for {member.name} to catch up", None)
    membership.promote(
        (member.peer_url,),
        member.name,
        lambda: starter.refuse_ended(member),
        lambda: newest_write(member.data_directory),
    )
