"""The Cluster service, which manages this member and any members that have been added but not started.

Clients can add, update and remove members, but backstay never replicates to them. Added members can join once a real
etcd has taken over the data directory, from which it reads the member list. Until then, this member commits writes on
its own, even though etcd would require votes from the added members. This is safe because the added members have no
data that could conflict with these writes.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from urllib.parse import urlsplit

from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.formats import requests
from backstay.formats.membership import Member
from backstay.formats.raft import ConfChange, ConfChangeType
from backstay.server.calls.contract import CallId, Conn, Reply, Token
from backstay.server.calls.methods import Op
from backstay.server.handler.context import HandlerContext
from backstay.server.handler.service import Answer, StreamMethod
from backstay.store import request_errors
from backstay.store.engine.permissions import require_administrator, require_identity
from backstay.store.request_errors import Refusal, Refused
from backstay.text.values import MemberId

INVALID_URLS = Refusal("InvalidArgument", "etcdserver: given member URLs are invalid")
NOT_ENOUGH_STARTED = Refusal("Unknown", "etcdserver: re-configuration failed due to not enough started members")
"""etcd's source declares this error as FailedPrecondition, but etcd actually returns Unknown."""
VERSION_BEFORE_A_VOTE = "3.5.0"
"""The cluster version to store, if none is set, before a second voting member is added.

A joining member asks for the cluster version, but etcd cannot set it until there is a leader, so it must be stored in
advance. etcd 3.4 cannot read the WAL entry that stores it. Later releases can, and they raise the version once they
have elected a leader.
"""
MOST_LEARNERS = 1
"""The default value of etcd's `--max-learners`."""


class ClusterService:
    """The handlers for the Cluster service's RPCs."""

    def __init__(self, context: HandlerContext) -> None:
        self._context = context
        self.answers: Mapping[Op, Answer] = {
            Op.MEMBER_ADD: self.add,
            Op.MEMBER_REMOVE: self.remove,
            Op.MEMBER_UPDATE: self.update,
            Op.MEMBER_LIST: self.list_members,
            Op.MEMBER_PROMOTE: self.promote,
        }
        self.streams: Mapping[Op, StreamMethod] = {}

    def list_members(self, conn: Conn, token: Token, body: bytes, _: CallId) -> Reply:
        rpc.MemberListRequest.FromString(body)
        require_identity(self._context.engine.state, self._context.identify(conn, token))
        return rpc.MemberListResponse(header=self._context.header(0), members=self._listed()).SerializeToString()

    def add(self, conn: Conn, token: Token, body: bytes, _: CallId) -> Reply:
        asked = rpc.MemberAddRequest.FromString(body)
        _check_urls(asked.peerURLs)
        self._require_administrator(conn, token)
        if any(set(asked.peerURLs) & set(other.peer_urls) for other in self._members.values()):
            raise Refused(request_errors.PEER_URL_EXISTS)
        waiting = [other for other in self._members.values() if other.id != self._own_id]
        if asked.isLearner and sum(other.is_learner for other in waiting) >= MOST_LEARNERS:
            raise Refused(request_errors.TOO_MANY_LEARNERS)
        if not asked.isLearner and not all(other.is_learner for other in waiting):
            raise Refused(NOT_ENOUGH_STARTED)
        if not asked.isLearner and not self._context.engine.state.cluster.version:
            self._context.execute(requests.ClusterVersionSet(VERSION_BEFORE_A_VOTE))
        learner = self._context.engine.new_learner(tuple(asked.peerURLs))
        member = replace(learner, is_learner=asked.isLearner)
        kind = ConfChangeType.ADD_LEARNER if asked.isLearner else ConfChangeType.ADD_NODE
        self._change(ConfChange(kind, member.id, member, is_promote=False))
        return rpc.MemberAddResponse(
            header=self._context.header(0), member=_message(member), members=self._listed()
        ).SerializeToString()

    def remove(self, conn: Conn, token: Token, body: bytes, _: CallId) -> Reply:
        asked = rpc.MemberRemoveRequest.FromString(body)
        self._require_administrator(conn, token)
        member = self._known(asked.ID)
        if member.id == self._own_id:
            raise Refused(NOT_ENOUGH_STARTED)
        self._change(ConfChange(ConfChangeType.REMOVE_NODE, member.id))
        return rpc.MemberRemoveResponse(header=self._context.header(0), members=self._listed()).SerializeToString()

    def update(self, conn: Conn, token: Token, body: bytes, _: CallId) -> Reply:
        asked = rpc.MemberUpdateRequest.FromString(body)
        self._require_administrator(conn, token)
        member = Member(self._known(asked.ID).id, peer_urls=tuple(asked.peerURLs))
        self._change(ConfChange(ConfChangeType.UPDATE_NODE, member.id, member, is_promote=False))
        return rpc.MemberUpdateResponse(header=self._context.header(0), members=self._listed()).SerializeToString()

    def promote(self, conn: Conn, token: Token, body: bytes, _: CallId) -> Reply:
        """Handle MemberPromote, which always fails because backstay does not replicate data to learners."""
        asked = rpc.MemberPromoteRequest.FromString(body)
        self._require_administrator(conn, token)
        raise Refused(
            request_errors.LEARNER_NOT_READY if self._known(asked.ID).is_learner else request_errors.MEMBER_NOT_LEARNER
        )

    def _change(self, change: ConfChange) -> None:
        self._context.entries.append(self._context.engine.change_membership(change))

    def _known(self, identifier: int) -> Member:
        member = self._members.get(MemberId(identifier))
        if member is None:
            raise Refused(request_errors.MEMBER_NOT_FOUND)
        return member

    def _listed(self) -> list[rpc.Member]:
        """Return all members, using the local member's current name and client URLs instead of the stored values."""
        own = self._context.member
        listed = []
        for member in self._members.values():
            message = _message(member)
            if member.id == self._own_id:
                message.name = own.name
                message.clientURLs[:] = own.client_urls
            listed.append(message)
        return listed

    @property
    def _members(self) -> Mapping[MemberId, Member]:
        return self._context.engine.state.cluster.members

    @property
    def _own_id(self) -> int:
        return self._context.engine.options.member_id

    def _require_administrator(self, conn: Conn, token: Token) -> None:
        require_administrator(self._context.engine.state, self._context.identify(conn, token))


def _message(member: Member) -> rpc.Member:
    return rpc.Member(
        ID=member.id,
        name=member.name,
        peerURLs=member.peer_urls,
        clientURLs=member.client_urls,
        isLearner=member.is_learner,
    )


def _check_urls(urls: Iterable[str]) -> None:
    """Raise `Refused` unless there is at least one URL and all URLs are valid peer URLs. A peer URL is either
    `http[s]://host:port` or the address of a Unix socket.
    """
    given = list(urls)
    if not given or not all(map(_is_peer_url, given)):
        raise Refused(INVALID_URLS)


def _is_peer_url(text: str) -> bool:
    try:
        url = urlsplit(text.strip())
        has_port = url.port is not None
    except ValueError:
        return False
    if url.scheme in ("unix", "unixs"):
        return bool(url.netloc or url.path)
    return url.scheme in ("http", "https") and has_port and url.path in ("", "/")
