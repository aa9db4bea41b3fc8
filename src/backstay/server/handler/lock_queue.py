"""The queue behind locks and elections: keys NAME/LEASE, ordered by their create revisions, like etcd's `concurrency` package.

A caller creates its key, unless the key exists, and waits until all older keys are deleted. The queue consists only of ordinary
keys, so clients that implement locks themselves can wait in the same queue.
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
"""A caller that gives no lease gets a new lease with this TTL in seconds. That lease is never renewed."""


@dataclass(frozen=True, slots=True)
class QueuePosition:
    """A caller's position: its key, and the revision that created the key.

    `value` is the key's value if the key existed before the call, else None. `answered_at` is the store's revision after the call.
    """

    prefix: bytes
    key: bytes
    lease: int
    revision: int
    answered_at: int
    value: bytes | None


class LockQueue:
    """The queues of all names. All methods may raise `Refused`."""

    def __init__(self, context: HandlerContext, watching: Watching) -> None:
        self._context = context
        self._watching = watching
        self._waiting: dict[CallId, tuple[WatchStream, bytes, Caller]] = {}

    def join(self, name: bytes, lease: int, value: bytes, identity: Login) -> QueuePosition:
        """Create the caller's key at the end of the queue, unless the key exists."""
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
        """The oldest key of the queue."""
        return self._edge(prefix, identity, SortOrder.ASCEND)

    def wait(self, call: CallId, position: QueuePosition, caller: Caller, in_front: Callable[[], None]) -> None:
        """Call `in_front` when no older key exists: at once, or later."""
        older = self._edge(position.prefix, caller.login(), SortOrder.DESCEND, before=position.revision)
        if older is None:
            in_front()
            return

        def gone(_: WatchBatch) -> None:
            self._watching.stop(self._waiting.pop(call)[0])
            try:
                self.wait(call, position, caller, in_front)
            except Refused as refused:  # the caller may have lost its permission in the meantime
                self._context.transport.answer(call, (status_codes.UNKNOWN, refused.refusal.text))

        watched = self._watching.watch(WatchSpec(older.key, wants_puts=False), gone)
        self._waiting[call] = watched, position.key, caller

    def give_up(self, call: CallId) -> None:
        """Delete the key of a caller that has cancelled its call."""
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
