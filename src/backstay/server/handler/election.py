"""The Election service (v3election). Each candidate has a key in a queue. The oldest key belongs to the leader and
holds the value that the leader has proclaimed.

As in etcd, rejected unary requests return the status code Unknown.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from backstay.etcd.pb import election_pb2
from backstay.formats import requests
from backstay.formats.mvcc import KeyValue
from backstay.formats.requests import Compare, CompareTarget, Operation
from backstay.server.calls import status_codes
from backstay.server.calls.contract import CallId, Conn, Reply, Status, StreamId, Token
from backstay.server.calls.methods import Op
from backstay.server.handler.context import Caller, HandlerContext, unknown
from backstay.server.handler.lock_queue import LockQueue, QueuePosition
from backstay.server.handler.response_encoder import encode_pair
from backstay.server.handler.service import Answer, OneRequestStream, StreamMethod
from backstay.server.handler.watch import SLOW_BYTES, Watching
from backstay.store.apply.permissions import Login
from backstay.store.request_errors import Refused
from backstay.store.responses import TxnAnswer
from backstay.store.watch import WatchBatch, WatchSpec, WatchStream
from backstay.text.values import after_prefix

NOT_LEADER: Status = (status_codes.UNKNOWN, "election: not leader")
NO_LEADER: Status = (status_codes.UNKNOWN, "election: no leader")
TOO_SLOW: Status = (status_codes.RESOURCE_EXHAUSTED, "backstay: the observer is reading proclamations too slowly")
NO_LEADER_GIVEN: Status = (status_codes.UNKNOWN, '"leader" field must be provided')


class ElectionService:
    """The handlers for the Election service's RPCs."""

    def __init__(self, context: HandlerContext, queue: LockQueue, watching: Watching) -> None:
        self._context = context
        self._queue = queue
        self.answers: Mapping[Op, Answer] = {
            Op.CAMPAIGN: unknown(self.campaign),
            Op.PROCLAIM: unknown(self.proclaim),
            Op.LEADER: unknown(self.leader),
            Op.RESIGN: unknown(self.resign),
        }
        self.streams: Mapping[Op, StreamMethod] = {Op.OBSERVE: Observe(context, queue, watching)}

    def campaign(self, conn: Conn, token: Token, body: bytes, call: CallId) -> Reply:
        """Handle Campaign, responding once the caller's key is the oldest in the election."""
        asked = election_pb2.CampaignRequest.FromString(body)
        caller = Caller(self._context, conn, token)
        identity = caller.login()
        position = self._queue.join(asked.name, asked.lease, asked.value, identity)
        if position.value is not None and position.value != asked.value:
            put = requests.Put(position.key, asked.value, position.lease)
            if self._if_created(position.key, position.revision, Operation(put=put), identity) is None:
                return NOT_LEADER
        answered: list[bytes] = []
        is_waiting = False

        def elected() -> None:
            response = self._elected(asked.name, position)
            if is_waiting:
                self._context.transport.answer(call, response)
            else:
                answered.append(response)

        self._queue.wait(call, position, caller, elected)
        is_waiting = True
        return answered[0] if answered else None

    def _elected(self, name: bytes, position: QueuePosition) -> bytes:
        leader = election_pb2.LeaderKey(name=name, key=position.key, rev=position.revision, lease=position.lease)
        header = self._context.header(position.answered_at)
        return election_pb2.CampaignResponse(header=header, leader=leader).SerializeToString()

    def proclaim(self, conn: Conn, token: Token, body: bytes, _: CallId) -> Reply:
        """Handle Proclaim, which updates the leader's value."""
        asked = election_pb2.ProclaimRequest.FromString(body)
        if not asked.HasField("leader"):
            return NO_LEADER_GIVEN
        leader, identity = asked.leader, self._context.identify(conn, token)
        put = Operation(put=requests.Put(leader.key, asked.value, leader.lease))
        revision = self._if_created(leader.key, leader.rev, put, identity)
        if revision is None:
            return NOT_LEADER
        return election_pb2.ProclaimResponse(header=self._context.header(revision)).SerializeToString()

    def resign(self, conn: Conn, token: Token, body: bytes, _: CallId) -> Reply:
        """Handle Resign, which deletes the leader's key unless the key has since been recreated."""
        asked = election_pb2.ResignRequest.FromString(body)
        if not asked.HasField("leader"):
            return NO_LEADER_GIVEN
        leader, identity = asked.leader, self._context.identify(conn, token)
        delete = Operation(delete_range=requests.DeleteRange(leader.key))
        self._if_created(leader.key, leader.rev, delete, identity)
        return election_pb2.ResignResponse(header=self._context.header()).SerializeToString()

    def _if_created(self, key: bytes, revision: int, operation: Operation, identity: Login) -> int | None:
        """Execute `operation` if the key's create revision is `revision`. Return the resulting revision, or None if the
        comparison failed.
        """
        condition = Compare(target=CompareTarget.CREATE, key=key, create_revision=revision)
        outcome = self._context.execute(requests.Txn((condition,), (operation,)), identity)
        assert isinstance(outcome.answer, TxnAnswer)
        return outcome.revision if outcome.answer.succeeded else None

    def leader(self, conn: Conn, token: Token, body: bytes, _: CallId) -> Reply:
        """Handle Leader, which returns the oldest key in the election."""
        asked = election_pb2.LeaderRequest.FromString(body)
        found = self._queue.first(asked.name + b"/", self._context.identify(conn, token))
        if found is None:
            return NO_LEADER
        return election_pb2.LeaderResponse(header=self._context.header(), kv=encode_pair(found)).SerializeToString()


@dataclass(slots=True)
class _Observer:
    """The state of one Observe stream. `leader` is the leader key most recently sent to the client."""

    prefix: bytes
    caller: Caller
    watched: WatchStream
    leader: bytes = b""
    read_at: int = 0
    """The revision at which the leader was last re-read after a deletion. Events up to this revision are ignored
    because that read already reflects them.
    """


class Observe(OneRequestStream):
    """The Observe RPC, which streams the current leader, its proclamations and each subsequent leader."""

    def __init__(self, context: HandlerContext, queue: LockQueue, watching: Watching) -> None:
        self._context = context
        self._queue = queue
        self._watching = watching
        self._observers: dict[StreamId, _Observer] = {}

    def opened(self, stream: StreamId, conn: Conn, token: Token, body: bytes) -> None:
        prefix = election_pb2.LeaderRequest.FromString(body).name + b"/"
        caller = Caller(self._context, conn, token)
        found = self._queue.first(prefix, caller.login())
        spec = WatchSpec(prefix, after_prefix(prefix))
        watched = self._watching.watch(spec, lambda batch: self._changed(stream, batch))
        self._observers[stream] = _Observer(prefix, caller, watched)
        if found is not None:
            self._notify(stream, found, self._context.engine.state.revision)

    def _changed(self, stream: StreamId, batch: WatchBatch) -> None:
        observer = self._observers[stream]
        for is_deletion, item, _ in batch.events:
            if stream not in self._observers:
                return
            if item.mod_revision <= observer.read_at:
                continue
            if (not observer.leader and not is_deletion) or (item.key == observer.leader and not is_deletion):
                self._notify(stream, item, batch.revision)
            elif item.key == observer.leader:
                observer.leader, observer.read_at = b"", self._context.engine.state.revision
                try:
                    found = self._queue.first(observer.prefix, observer.caller.login())
                except Refused as refused:  # The caller's permission may have been revoked in the meantime.
                    self.cancelled(stream)
                    self._context.transport.finish(stream, status_codes.UNKNOWN, refused.refusal.text)
                    return
                if found is not None:
                    self._notify(stream, found, self._context.engine.state.revision)

    def _notify(self, stream: StreamId, item: KeyValue, revision: int) -> None:
        self._observers[stream].leader = item.key
        response = election_pb2.LeaderResponse(header=self._context.header(revision), kv=encode_pair(item))
        if self._context.transport.send(stream, response.SerializeToString()) > SLOW_BYTES:
            # The client is reading too slowly, but it must not miss a leader announcement (proclamation), so close its
            # stream. The client can then query the current leader.
            self.cancelled(stream)
            self._context.transport.finish(stream, *TOO_SLOW)

    def cancelled(self, stream: StreamId) -> None:
        observer = self._observers.pop(stream, None)
        if observer is not None:
            self._watching.stop(observer.watched)
