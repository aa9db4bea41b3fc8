"""Batch incoming calls for the handler, and hold each response until the journal has been synced to disk.

    frontend --call/open/message--> [one batch per event loop iteration] --> handler --> entries --> journal
    frontend <--reply/message/end-- [held until all previously submitted entries are on disk] <--------'

Each event loop iteration handles the calls that have arrived. While the journal is syncing, further calls are handled,
and the journal then writes their entries together. Batches therefore grow with the load, and the handler never waits
for an fsync. If all entries are already on disk, the response is sent in the same iteration.

If the journal fails, the in-memory state contains writes that were not persisted. The inbox then stops responding to
calls, drops the held responses and calls `failed` so that the process exits. The same happens if the handler raises an
exception, because it is then unknown how much of the batch was applied.

All methods except `post` must be called on the event loop thread. `native/inbox.py` extends this class for the native
transport.
"""

import asyncio
import contextlib
import logging
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from itertools import count
from time import monotonic
from typing import Any, cast

from backstay import errors
from backstay.errors import BackstayError
from backstay.server.calls.contract import Call, CallId, Conn, Handler, Journal, Peer, Reply, StreamId, Token
from backstay.server.calls.delay import TICK_SECONDS, DelayMeter
from backstay.server.calls.methods import Op
from backstay.server.calls.options import InboxLimits
from backstay.server.calls.send_queue import Outgoing
from backstay.server.calls.status_codes import SERVER_STOPPED, TOO_MANY_REQUESTS

LIST_LIMIT = 1024
"""The maximum number of calls in one batch. The limit keeps a large batch from delaying socket I/O on the event loop."""
WORKERS = 4
"""The number of worker threads that generate messages for long streams. A few are enough because workers never block on
a slow client.
"""

JOINED_AT_ONCE_BYTES = 4 << 20
"""The size above which the parts of a response are concatenated on a worker thread."""

RAW_CALL_LENGTH = 5
"""The length of a `RawCall` tuple, which distinguishes it from other calls. The last element is the `CallId`."""

Wake = Callable[[], Sequence[bytes] | None]
"""A callback that runs on the event loop thread at the request of another thread. It returns the entries to append to
the journal.
"""
Deliver = Callable[[Reply], None]
"""A callback that sends a response to the client. It must not raise, even if the client has disconnected."""

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Open:
    """An open stream or a pending call. `conn`, `token` and `method` are kept so that a CANCEL event can be built later."""

    conn: Conn
    token: Token
    method: Op
    outgoing: Outgoing | None = None
    deliver: Deliver | None = None


class Inbox:
    """The `Transport` implementation that queues gRPC and HTTP calls for the request handler."""

    def __init__(
        self,
        handler: Handler,
        journal: Journal,
        *,
        failed: Callable[[BackstayError], None],
        limits: InboxLimits | None = None,
    ) -> None:
        self.failure: BackstayError | None = None
        """The fatal error that stopped request processing, or None while the server is healthy."""
        self._handler = handler
        self._journal = journal
        self._failed = failed
        self._limits = limits or InboxLimits()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._ticking: asyncio.TimerHandle | None = None
        self._workers = ThreadPoolExecutor(WORKERS, thread_name_prefix="producer")
        self._delay = DelayMeter()
        self._joining: set[CallId] = set()
        self._numbers = count(1)
        self._is_stopping = False

        self._peers: dict[Conn, Peer] = {}
        self._open: dict[int, _Open] = {}

        self._calls: list[Call] = []
        self._delivers: list[Deliver | None] = []
        self._posts: deque[Wake] = deque()
        self._is_due = False

        self._given: list[tuple[Callable[[Any], None], object]] = []
        self._held: deque[tuple[int, list[tuple[Callable[[Any], None], object]]]] = deque()
        self._submitted = 0
        self._durable = 0
        self._inbox_bytes = 0
        self._submitted_bytes = 0
        self._durable_bytes = 0
        self._held_count = 0
        self._sleepers: list[asyncio.Future[None]] = []

    # --- start and end ---

    def start(self) -> None:
        """Start handling calls on the running event loop."""
        self._loop = asyncio.get_running_loop()
        self._tick()

    def refuse_new(self) -> None:
        """Reject new calls with "server stopped". Calls that were already accepted still receive their responses."""
        self._is_stopping = True

    def end_streams(self) -> None:
        """Close most open streams with "server stopped" so that clients can connect to another member."""
        for number, open_call in list(self._open.items()):
            if open_call.outgoing is not None:
                self._cancelled(open_call, number)
                self.finish(StreamId(number), *SERVER_STOPPED)
        self._schedule()

    async def idle(self) -> None:
        """Wait until all accepted calls have been handled and persisted, or until the server has failed."""
        while self.failure is None and self._is_busy:
            await self._change()

    def stop_for_defect(self, what: str, why: str) -> None:
        """Stop responding to calls because of an internal error in backstay."""
        self._fail(errors.StoreDefect(what, why=why))

    def close(self) -> None:
        """Reject new calls, cancel the periodic tick and shut down the worker threads."""
        self._is_stopping = True
        if self._ticking is not None:
            self._ticking.cancel()
            self._ticking = None
        self._workers.shutdown(wait=False, cancel_futures=True)

    # --- for frontends ---

    def connect(self, peer: Peer) -> Conn:
        """Register a new connection."""
        conn = Conn(next(self._numbers))
        self._peers[conn] = peer
        return conn

    def disconnect(self, conn: Conn) -> None:
        """Unregister a closed connection. The caller must cancel the connection's streams first."""
        self._peers.pop(conn, None)

    def put(self, call: Call, size: int, deliver: Deliver) -> None:
        """Queue a `RangeCall` or `PutCall`. These pre-decoded calls do not have a `CallId`."""
        if self._refuses(deliver):
            return
        self._take(call, size, deliver)

    def put_raw(self, method: Op, conn: Conn, token: Token, body: bytes, deliver: Deliver) -> CallId:
        """Queue a unary call that is still protobuf-encoded, and return the `CallId` to pass to `abandon` if the client
        cancels.
        """
        call = CallId(next(self._numbers))
        if not self._refuses(deliver):
            self._open[call] = _Open(conn, token, method, deliver=deliver)
            self._take((method, conn, token, body, call), len(body), deliver)
        return call

    def abandon(self, call: CallId) -> None:
        """Send a CANCEL event to the handler because the client has cancelled a call. The call may still be executed."""
        open_call = self._open.pop(call, None)
        if open_call is not None:
            self._cancelled(open_call, call)

    def open(self, method: Op, conn: Conn, token: Token, body: bytes) -> tuple[StreamId, Outgoing]:
        """Open a stream, and return its ID and its queue of outgoing messages."""
        stream = StreamId(next(self._numbers))
        outgoing = Outgoing(self._workers)
        if self._is_stopping or self.failure is not None:
            outgoing.release_end(SERVER_STOPPED)
        else:
            self._open[stream] = _Open(conn, token, method, outgoing)
            self._take((Op.OPEN, conn, token, stream, method, body), len(body), None)
        return stream, outgoing

    def event(self, kind: Op, stream: StreamId, body: bytes = b"") -> None:
        """Queue a MESSAGE, HALF_CLOSE or CANCEL event. The event is ignored if the stream is already closed."""
        open_call = self._open.get(stream)
        if open_call is None:
            return
        if kind is Op.CANCEL:
            del self._open[stream]
        self._take((kind, open_call.conn, open_call.token, stream, open_call.method, body), len(body), None)

    async def room(self) -> None:
        """Wait until the inbox has capacity for more calls. Frontends call this for backpressure before reading the
        next stream message.
        """
        while self._is_full and self.failure is None:
            await self._change()

    # --- for the handler: `Transport` ---

    def send(self, stream: StreamId, body: bytes) -> int:
        open_call = self._open.get(stream)
        if open_call is None or open_call.outgoing is None:
            return 0
        open_call.outgoing.waiting_bytes += len(body)
        self._give(open_call.outgoing.release, body)
        return open_call.outgoing.waiting_bytes

    def send_in_parts(self, stream: StreamId, parts: list[bytes]) -> int:
        return self.send(stream, b"".join(parts))

    def send_all(self, streams: Sequence[StreamId], start: bytes, middles: Sequence[bytes], end: bytes) -> int:
        bodies = [b"".join((start, middle, end)) for middle in middles]
        return max(self.send(stream, body) for stream in streams for body in bodies)

    def waiting(self, stream: StreamId) -> int:
        open_call = self._open.get(stream)
        return 0 if open_call is None or open_call.outgoing is None else open_call.outgoing.waiting_bytes

    def produce(self, stream: StreamId, bodies: Iterator[bytes]) -> None:
        open_call = self._open.pop(stream, None)
        if open_call is not None and open_call.outgoing is not None:
            self._give(open_call.outgoing.release_all, bodies)

    def finish(self, stream: StreamId, status: int = 0, message: str = "") -> None:
        open_call = self._open.pop(stream, None)
        if open_call is not None and open_call.outgoing is not None:
            self._give(open_call.outgoing.release_end, (status, message))

    def answer(self, call: CallId, reply: Reply) -> None:
        open_call = self._open.pop(call, None)
        if open_call is not None and open_call.deliver is not None:
            self._give(open_call.deliver, reply)

    def answer_in_parts(self, call: CallId, parts: list[bytes]) -> None:
        if sum(map(len, parts)) <= JOINED_AT_ONCE_BYTES:
            self.answer(call, b"".join(parts))
            return

        def joined(answer: Future[bytes]) -> None:
            self._joining.discard(call)
            if not answer.cancelled():
                self.answer(call, answer.result())

        self._joining.add(call)
        with contextlib.suppress(RuntimeError):  # Raised if the worker pool has already been shut down.
            joining = self._workers.submit(self._join_and_free, parts)
            joining.add_done_callback(lambda answer: self.post(partial(joined, answer)))

    @staticmethod
    def _join_and_free(parts: list[bytes]) -> bytes:
        whole = b"".join(parts)  # Releases the GIL.
        while parts:
            parts.pop()  # Free the parts one at a time so that the event loop thread can run in between.
        return whole

    def delay(self) -> float:
        return self._delay.seconds(monotonic())

    def peer(self, conn: Conn) -> Peer:
        return self._peers.get(conn, Peer(""))

    def post(self, wake: Wake) -> None:
        assert self._loop is not None, "nothing is posted before the start"
        with contextlib.suppress(RuntimeError):  # Raised if the event loop is already closed.
            self._loop.call_soon_threadsafe(self._posted, wake)

    # --- turns ---

    @property
    def _is_busy(self) -> bool:
        return bool(self._calls or self._posts or self._held or self._given or self._joining)

    @property
    def _is_full(self) -> bool:
        under_way = self._inbox_bytes + self._submitted_bytes - self._durable_bytes
        return len(self._calls) + self._held_count >= self._limits.calls or under_way >= self._limits.size_bytes

    def _refuses(self, deliver: Deliver) -> bool:
        if self._is_stopping or self.failure is not None:
            deliver(SERVER_STOPPED)
        elif self._is_full:
            deliver(TOO_MANY_REQUESTS)
        else:
            return False
        return True

    def _take(self, call: Call, size: int, deliver: Deliver | None) -> None:
        if self.failure is not None:
            return
        self._calls.append(call)
        self._delivers.append(deliver)
        self._inbox_bytes += size
        self._schedule()

    def _cancelled(self, open_call: _Open, number: int) -> None:
        self._take((Op.CANCEL, open_call.conn, open_call.token, StreamId(number), open_call.method, b""), 0, None)

    def _posted(self, wake: Wake) -> None:
        self._posts.append(wake)
        self._schedule()

    def _schedule(self) -> None:
        if not self._is_due:
            assert self._loop is not None, "calls come after the start"
            self._is_due = True
            self._loop.call_soon(self._turn)

    def _turn(self) -> None:
        self._is_due = False
        self._guarded(self._work)

    def _work(self) -> None:
        while self._posts:
            self._submit(self._posts.popleft()() or ())
        if self._calls:
            self._handle()
        self._flush()

    def _handle(self) -> None:
        calls, delivers = self._calls, self._delivers
        if len(calls) > LIST_LIMIT:
            self._calls, self._delivers = calls[LIST_LIMIT:], delivers[LIST_LIMIT:]
            del calls[LIST_LIMIT:], delivers[LIST_LIMIT:]
            self._schedule()
        else:
            self._calls, self._delivers, self._inbox_bytes = [], [], 0
        replies, entries = self._handler(calls)
        for call, deliver, reply in zip(calls, delivers, replies, strict=True):
            if deliver is None or reply is None:
                continue
            if len(call) == RAW_CALL_LENGTH:
                self._open.pop(cast(CallId, call[4]), None)
            self._given.append((deliver, reply))
        self._submit(entries)

    def _tick(self) -> None:
        self._delay.tick(monotonic())
        self._guarded(lambda: self._submit(self._handler.tick()))
        if self.failure is None and self._loop is not None:
            self._ticking = self._loop.call_later(TICK_SECONDS, self._tick)

    def _guarded(self, work: Callable[[], None]) -> None:
        if self.failure is not None:
            return
        try:
            work()
        except BackstayError as problem:
            self._fail(problem)
        except Exception as problem:
            _log.exception("the server failed while handling requests")
            self.stop_for_defect(
                "the server stopped because of a bug in backstay", f"{type(problem).__name__}: {problem}"
            )
        self._wake_sleepers()

    # --- holding responses until they are durable

    def _give(self, act: Callable[[Any], None], argument: object) -> None:
        self._given.append((act, argument))

    def _submit(self, entries: Sequence[bytes]) -> None:
        if entries:
            self._write(entries)
        self._flush()
        self._handler.submitted()
        self._flush()

    def _write(self, entries: Sequence[bytes]) -> None:
        self._submitted += 1
        self._submitted_bytes += sum(map(len, entries))
        self._journal.submit(entries, partial(self._journalled, self._submitted, self._submitted_bytes))

    def _flush(self) -> None:
        if not self._given:
            return
        given, self._given = self._given, []
        self._held.append((self._submitted, given))
        self._held_count += len(given)
        # Check here as well, because the journal thread wakes the event loop only if a response was already waiting
        # when the write finished.
        self._release()

    def _journalled(self, submission: int, size_bytes: int, failure: BackstayError | None) -> None:
        """Record that all writes up to number `submission`, totalling `size_bytes`, are durable. This runs on the
        journal thread.
        """
        if failure is None:
            self._durable_bytes = size_bytes
            self._durable = submission
            if not self._held and not self._sleepers:
                return
        assert self._loop is not None
        with contextlib.suppress(RuntimeError):  # Raised if the event loop is already closed.
            self._loop.call_soon_threadsafe(self._journal_moved, failure)

    def _journal_moved(self, failure: BackstayError | None) -> None:
        if failure is not None:
            self._fail(failure)
        self._release()
        self._wake_sleepers()

    def _release(self) -> None:
        """Send the held responses whose writes are now on disk."""
        while self._held and self._held[0][0] <= self._durable:
            _, given = self._held.popleft()
            self._held_count -= len(given)
            for act, argument in given:
                act(argument)

    def _fail(self, failure: BackstayError) -> None:
        if self.failure is not None:
            return
        self.failure = failure
        self._calls, self._delivers, self._given = [], [], []
        self._held.clear()
        self._posts.clear()
        self._wake_sleepers()
        self._failed(failure)

    async def _change(self) -> None:
        assert self._loop is not None
        sleeper = self._loop.create_future()
        self._sleepers.append(sleeper)
        await sleeper

    def _wake_sleepers(self) -> None:
        if self._sleepers:
            sleepers, self._sleepers = self._sleepers, []
            for sleeper in sleepers:
                if not sleeper.done():
                    sleeper.set_result(None)
