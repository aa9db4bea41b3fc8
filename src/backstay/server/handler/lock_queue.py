"""The wait queue used by locks and elections. As in etcd's `concurrency` package, it consists of NAME/LEASE keys
ordered by create revision.

A caller creates its key if necessary and then waits until all older keys have been deleted. Because these are ordinary
keys, clients that implement locking themselves can share the same queue.
"""

from collections.abc import Callable
from dataclasses import dataclass

from backstay.formats import requests
from backstay.formats.mvcc import KeyValue
from backstay.formats.requests import Compare, CompareTarget, Operation, SortOrder, SortTarget
from backstay.server.calls import status_codes
from backstay.server.calls.contract import CallId
from backstay.server.handler.context import Caller, HandlerContext
from backstay.server.handler.watch import Watching
from backstay.store.apply.permissions import Login
from backstay.store.request_errors import Refused
from backstay.store.responses import LeaseAnswer, RangeAnswer, TxnAnswer
from backstay.store.watch import WatchBatch, WatchSpec, WatchStream
from backstay.text.values import after_prefix

DEFAULT_TTL = 60
"""The TTL, in seconds, of the lease granted to a caller that does not supply one. This lease is not renewed."""


@dataclass(frozen=True, slots=True)
class QueuePosition:
    """A caller's position in a lock queue, defined by its key and the key's create revision.

    `value` is the key's value if the key already existed, and None otherwise. `answered_at` is the database revision
    after the call.
    """

    prefix: bytes
    key: bytes
    lease: int
    revision: int
    answered_at: int
    value: bytes | None


class LockQueue:
    """The wait queues for all locks and elections. Any method may raise `Refused`."""

    def __init__(self, context: HandlerContext, watching: Watching) -> None:
        self._context = context
        self._watching = watching
        self._waiting: dict[CallId, tuple[WatchStream, bytes, Caller]] = {}

    def join(self, name: bytes, lease: int, value: bytes, identity: Login) -> QueuePosition:
        """Add the caller's key to the end of the queue if the key does not already exist."""
        context = self._context
        if not lease:
            granted = context.execute(requests.LeaseGrant(DEFAULT_TTL), identity).answer
            assert isinstance(granted, LeaseAnswer)
            lease = granted.lease.id
        prefix = name + b"/"
        key = prefix + b"%x" % lease
        is_new = Compare(target=CompareTarget.CREATE, key=key, create_revision=0)
        put, read = Operation(put=requests.Put(key, value, lease)), Operation(range=requests.Range(key))
        outcome = context.execute(requests.Txn((is_new,), (put,), (read,)), identity)
        assert isinstance(outcome.answer, TxnAnswer)
        if outcome.answer.succeeded:
            return QueuePosition(prefix, key, lease, outcome.revision, outcome.revision, None)
        (found,) = outcome.answer.answers
        assert isinstance(found, RangeAnswer)
        item = found.items[0]
        return QueuePosition(prefix, key, lease, item.create_revision, outcome.revision, item.value)

    def first(self, prefix: bytes, identity: Login) -> KeyValue | None:
        """Return the oldest key in the queue, or None if the queue is empty."""
        return self._edge(prefix, identity, SortOrder.ASCEND)

    def wait(self, call: CallId, position: QueuePosition, caller: Caller, in_front: Callable[[], None]) -> None:
        """Wait for the caller's key to reach the front of the queue, and then call the `in_front` callback. If there is
        no older key in the queue, the callback runs immediately.
        """
        older = self._edge(position.prefix, caller.login(), SortOrder.DESCEND, before=position.revision)
        if older is None:
            in_front()
            return

        def gone(_: WatchBatch) -> None:
            self._watching.stop(self._waiting.pop(call)[0])
            try:
                self.wait(call, position, caller, in_front)
            except Refused as refused:  # The caller's permission may have been revoked in the meantime.
                self._context.transport.answer(call, (status_codes.UNKNOWN, refused.refusal.text))

        watched = self._watching.watch(WatchSpec(older.key, wants_puts=False), gone)
        self._waiting[call] = watched, position.key, caller

    def give_up(self, call: CallId) -> None:
        """Delete the queue key of a waiting caller that has cancelled its call."""
        if call in self._waiting:
            watched, key, caller = self._waiting.pop(call)
            self._watching.stop(watched)
            self._context.execute(requests.DeleteRange(key), caller.login())

    def _edge(self, prefix: bytes, identity: Login, order: SortOrder, before: int = 0) -> KeyValue | None:
        body = requests.Range(
            prefix,
            after_prefix(prefix),
            limit=1,
            sort_order=order,
            sort_target=SortTarget.CREATE,
            max_create_revision=before - 1 if before else 0,
        )
        answer = self._context.execute(body, identity).answer
        assert isinstance(answer, RangeAnswer)
        return answer.items[0] if answer.items else None
