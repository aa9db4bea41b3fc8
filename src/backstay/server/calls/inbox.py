"""Collects calls into batches for the handler, and holds each answer until the journal is on disk.

    frontend --call/open/message--> [one batch for each turn of the event loop] --> handler --> entries --> journal
    frontend <--reply/message/end-- [held until every entry that was submitted before is on disk] <-----------'

Each turn of the event loop handles all calls that have arrived. While the journal syncs, the next calls are handled, and the
journal writes their entries together afterwards. So batches grow with the load, and the handler never waits for a sync. If all
entries are on disk, an answer is sent in the same turn.

If the journal fails, the state in memory contains writes that are lost. From then on no call is answered: the held answers are
dropped, and `failed` is called so that the process ends. The same happens if the handler raises an error, because then nobody can
tell how much of its batch was applied.

Call all methods except `post` on the event loop's thread. `native/inbox.py` extends this class for the native transport.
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
"""The most calls in one batch, so that the event loop soon returns to its sockets."""
WORKERS = 4
"""The number of threads that make the messages of long streams. No thread waits for a slow client, so a few are enough."""

JOINED_AT_ONCE_BYTES = 4 << 20
"""The parts of a larger response are joined by a worker."""

RAW_CALL_LENGTH = 5
"""Only a `RawCall` has five elements; the last is its `CallId`."""

Wake = Callable[[], Sequence[bytes] | None]
"""A function that another thread passes to the store's thread; returns entries to journal."""
Deliver = Callable[[Reply], None]
"""Passes an answer to the client. It must not raise, even if the client has disconnected."""

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Open:
    """An open stream, or a call that is not answered yet. A later CANCEL needs its `conn`, `token` and `method`."""

    conn: Conn
    token: Token
    method: Op
    outgoing: Outgoing | None = None
    deliver: Deliver | None = None


class Inbox:
    """The `Transport` of a handler. gRPC and HTTP share it."""

    def __init__(
        self,
        handler: Handler,
        journal: Journal,
        *,
        failed: Callable[[BackstayError], None],
        limits: InboxLimits | None = None,
    ) -> None:
        self.failure: BackstayError | None = None
        """Why calls are no longer answered; None while the store works."""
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
        """Begin to handle calls, on the running event loop."""
        self._loop = asyncio.get_running_loop()
        self._tick()

    def refuse_new(self) -> None:
        """Answer new calls with "server stopped". The calls that were accepted before still get their answers."""
        self._is_stopping = True

    def end_streams(self) -> None:
        """End every open stream with "server stopped", so that its client can connect to another member."""
        for number, open_call in list(self._open.items()):
            if open_call.outgoing is not None:
                self._cancelled(open_call, number)
                self.finish(StreamId(number), *SERVER_STOPPED)
        self._schedule()

    async def idle(self) -> None:
        """Wait until all accepted calls have been handled and are on disk, or until the store has failed."""
        while self.failure is None and self._is_busy:
            await self._change()

    def stop_for_defect(self, what: str, why: str) -> None:
        """Answer no more calls, because of a defect in backstay."""
        self._fail(errors.StoreDefect(what, why=why))

    def close(self) -> None:
        """Stop for good."""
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
        """Forget a closed connection. Its streams must have been cancelled before."""
        self._peers.pop(conn, None)

    def put(self, call: Call, size: int, deliver: Deliver) -> None:
        """Accept a call without `CallId` (`RangeCall`, `PutCall`)."""
        if self._refuses(deliver):
            return
        self._take(call, size, deliver)

    def put_raw(self, method: Op, conn: Conn, token: Token, body: bytes, deliver: Deliver) -> CallId:
        """Accept any other call with one answer; returns its `CallId`, for `abandon`."""
        call = CallId(next(self._numbers))
        if not self._refuses(deliver):
            self._open[call] = _Open(conn, token, method, deliver=deliver)
            self._take((method, conn, token, body, call), len(body), deliver)
        return call

    def abandon(self, call: CallId) -> None:
        """Note that the client has cancelled a call. The store may still execute it. The handler gets a CANCEL."""
        open_call = self._open.pop(call, None)
        if open_call is not None:
            self._cancelled(open_call, call)

    def open(self, method: Op, conn: Conn, token: Token, body: bytes) -> tuple[StreamId, Outgoing]:
        """Open a stream; returns its number, and the queue of messages for the client."""
        stream = StreamId(next(self._numbers))
        outgoing = Outgoing(self._workers)
        if self._is_stopping or self.failure is not None:
            outgoing.release_end(SERVER_STOPPED)
        else:
            self._open[stream] = _Open(conn, token, method, outgoing)
            self._take((Op.OPEN, conn, token, stream, method, body), len(body), None)
        return stream, outgoing

    def event(self, kind: Op, stream: StreamId, body: bytes = b"") -> None:
        """Accept a MESSAGE, HALF_CLOSE or CANCEL. Nothing happens if the stream has ended."""
        open_call = self._open.get(stream)
        if open_call is None:
            return
        if kind is Op.CANCEL:
            del self._open[stream]
        self._take((kind, open_call.conn, open_call.token, stream, open_call.method, body), len(body), None)

    async def room(self) -> None:
        """Wait until there is room for more calls. A frontend calls this before it reads the next message of a stream."""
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
        with contextlib.suppress(RuntimeError):  # the workers have stopped, because the server is shutting down
            joining = self._workers.submit(self._join_and_free, parts)
            joining.add_done_callback(lambda answer: self.post(partial(joined, answer)))

    @staticmethod
    def _join_and_free(parts: list[bytes]) -> bytes:
        whole = b"".join(parts)  # without Python's lock
        while parts:
            parts.pop()  # one at a time, so that the store's thread can run in between
        return whole

    def delay(self) -> float:
        return self._delay.seconds(monotonic())

    def peer(self, conn: Conn) -> Peer:
        return self._peers.get(conn, Peer(""))

    def post(self, wake: Wake) -> None:
        assert self._loop is not None, "nothing is posted before the start"
        with contextlib.suppress(RuntimeError):  # the event loop has ended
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

    # --- holding answers for the journal ---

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
        self._release()  # check here too: the journal's thread does nothing if no answer was held when its write ended

    def _journalled(self, submission: int, size_bytes: int, failure: BackstayError | None) -> None:
        """Runs on the journal's thread: all writes up to number `submission` are durable, `size_bytes` in total."""
        if failure is None:
            self._durable_bytes = size_bytes
            self._durable = submission
            if not self._held and not self._sleepers:
                return
        assert self._loop is not None
        with contextlib.suppress(RuntimeError):  # the event loop has ended
            self._loop.call_soon_threadsafe(self._journal_moved, failure)

    def _journal_moved(self, failure: BackstayError | None) -> None:
        if failure is not None:
            self._fail(failure)
        self._release()
        self._wake_sleepers()

    def _release(self) -> None:
        """Send the answers that were held for writes which are now on disk."""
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
