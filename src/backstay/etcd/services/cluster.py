"""etcd's Cluster service: list, add, remove, update and promote members.

Available as `client.cluster`. A change that may have been applied is never retried automatically.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from backstay.etcd.messages import methods, results
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.etcd.transport.calls import Caller
from backstay.text.values import MemberId


@dataclass(frozen=True, slots=True)
class MemberList:
    """The cluster's members, sorted by ID. The header does not include a revision."""

    header: results.Header
    members: tuple[results.Member, ...]


@dataclass(frozen=True, slots=True)
class MemberAdded:
    """The result of adding a member: the new member, which has no name until it starts, and the updated member list."""

    header: results.Header
    member: results.Member
    members: tuple[results.Member, ...]


class Cluster:
    """A client for etcd's Cluster service."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller

    def members(self, *, linearizable: bool = True) -> MemberList:
        """List the members. With `linearizable=False`, return the responding member's local list, which does not
        require quorum (etcd 3.5 and later).
        """
        request = rpc.MemberListRequest(linearizable=linearizable)
        response = self._caller.unary(methods.MEMBER_LIST, request)
        return MemberList(results.header_of(response.header), _members(response.members))

    def add(self, peer_urls: Iterable[str], *, is_learner: bool = False) -> MemberAdded:
        """Add a member to the cluster. This must be done before the member is started."""
        request = rpc.MemberAddRequest(peerURLs=list(peer_urls), isLearner=is_learner)
        response = self._caller.unary(methods.MEMBER_ADD, request)
        return MemberAdded(
            results.header_of(response.header), results.member_of(response.member), _members(response.members)
        )

    def remove(self, member_id: MemberId | int) -> MemberList:
        """Remove a member permanently and return the remaining members. The member's ID cannot be reused."""
        response = self._caller.unary(methods.MEMBER_REMOVE, rpc.MemberRemoveRequest(ID=member_id))
        return MemberList(results.header_of(response.header), _members(response.members))

    def update(self, member_id: MemberId | int, peer_urls: Iterable[str]) -> MemberList:
        """Replace a member's peer URLs."""
        request = rpc.MemberUpdateRequest(ID=member_id, peerURLs=list(peer_urls))
        response = self._caller.unary(methods.MEMBER_UPDATE, request)
        return MemberList(results.header_of(response.header), _members(response.members))

    def promote(self, member_id: MemberId | int) -> MemberList:
        """Promote a learner to a voting member. etcd rejects this until the learner has nearly caught up."""
        response = self._caller.unary(methods.MEMBER_PROMOTE, rpc.MemberPromoteRequest(ID=member_id))
        return MemberList(results.header_of(response.header), _members(response.members))


def _members(messages: Iterable[rpc.Member]) -> tuple[results.Member, ...]:
    return tuple(results.member_of(message) for message in messages)
