"""The Lock service (v3lock). A Lock call returns once the lock has been acquired. As in etcd, rejected requests return
the status code Unknown.
"""

from collections.abc import Mapping

from backstay.etcd.pb import lock_pb2
from backstay.formats import requests
from backstay.server.calls import status_codes
from backstay.server.calls.contract import CallId, Conn, Reply, Status, Token
from backstay.server.calls.methods import Op
from backstay.server.handler.context import Caller, HandlerContext, unknown
from backstay.server.handler.lock_queue import LockQueue, QueuePosition
from backstay.server.handler.service import Answer, StreamMethod
from backstay.store.request_errors import Refused
from backstay.store.responses import RangeAnswer

SESSION_EXPIRED: Status = (status_codes.UNKNOWN, "mutex: session is expired")


class LockService:
    """The handlers for the Lock service's RPCs."""

    def __init__(self, context: HandlerContext, queue: LockQueue) -> None:
        self._context = context
        self._queue = queue
        self.answers: Mapping[Op, Answer] = {Op.LOCK: unknown(self.lock), Op.UNLOCK: unknown(self.unlock)}
        self.streams: Mapping[Op, StreamMethod] = {}

    def lock(self, conn: Conn, token: Token, body: bytes, call: CallId) -> Reply:
        """Handle Lock, responding once the caller's key is the oldest in the lock's queue."""
        asked = lock_pb2.LockRequest.FromString(body)
        caller = Caller(self._context, conn, token)
        identity = caller.login()
        position = self._queue.join(asked.name, asked.lease, b"", identity)
        owner = self._queue.first(position.prefix, identity)
        if owner is None or owner.create_revision == position.revision:
            return self._locked(position, position.answered_at)
        self._queue.wait(call, position, caller, lambda: self._in_front(call, position, caller))
        return None

    def _in_front(self, call: CallId, position: QueuePosition, caller: Caller) -> None:
        reply: Reply
        try:
            own = self._context.execute(requests.Range(position.key), caller.login()).answer
            assert isinstance(own, RangeAnswer)
            reply = self._locked(position, own.revision) if own.items else SESSION_EXPIRED
        except Refused as refused:
            reply = status_codes.UNKNOWN, refused.refusal.text
        self._context.transport.answer(call, reply)

    def _locked(self, position: QueuePosition, revision: int) -> bytes:
        header = self._context.header(revision)
        return lock_pb2.LockResponse(header=header, key=position.key).SerializeToString()

    def unlock(self, conn: Conn, token: Token, body: bytes, _: CallId) -> Reply:
        """Handle Unlock by deleting the lock key."""
        asked = lock_pb2.UnlockRequest.FromString(body)
        outcome = self._context.execute(requests.DeleteRange(asked.key), self._context.identify(conn, token))
        return lock_pb2.UnlockResponse(header=self._context.header(outcome.revision)).SerializeToString()
