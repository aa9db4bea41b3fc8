"""The inbox for the native transport, which receives batches of decoded calls from Rust and returns the replies in
batches.

HTTP/1.1 calls pass through the same inbox individually. The Rust transport holds each reply until the journal has been
synced to disk. The journal's Rust thread signals this by advancing the shared durability watermark, so no Python code
runs between the fsync and the response.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Executor
from contextlib import contextmanager, suppress
from functools import partial
from time import perf_counter

from backstay.errors import BackstayError
from backstay.server.calls.contract import Call, CallId, Conn, Handler, Journal, Peer, Reply, Status, StreamId
from backstay.server.calls.inbox import LIST_LIMIT, Inbox
from backstay.server.calls.status_codes import OK, UNKNOWN, status_of
from backstay.server.event_loop import ServerLoop
from backstay.store.request_errors import Refused
lazy from backstay.runtime.native import extension

FIRST_NUMBER = 1 << 48
"""The lowest ID that the Rust transport assigns to a connection, call or stream. HTTP/1.1 connections and calls use lower IDs."""

FIRST_BATCH = 32
"""The maximum size of the first batch after an idle period. A small batch lets the Rust thread send its responses while
the handler processes the next calls.
"""
TURN_SECONDS = 0.002
"""The time after which batch processing yields to the event loop, even if more batches are waiting."""
WAIT_SECONDS = 0.0003
"""How long `_work` waits for the next batch. A short wait is cheaper than returning to the event loop after every batch."""


class WireInbox(Inbox):
    """An `Inbox` for the Rust transport. IDs from `FIRST_NUMBER` upwards belong to that transport, and the base class
    handles lower IDs.
    """

    def __init__(
        self,
        handler: Handler,
        journal: Journal,
        wire: extension.Wire,
        watermark: extension.Watermark,
        *,
        failed: Callable[[BackstayError], None],
    ) -> None:
        super().__init__(handler, journal, failed=failed)
        self._wire = wire
        self._watermark = watermark
        self._is_opened_here = journal.watermark is None
        """Whether this inbox must notify the Rust transport when writes reach the disk, by advancing the watermark.
        This is necessary only if the journal is implemented in Python.
        """
        self._wire_failure: Exception | None = None
        """The exception raised by the handler on the Rust I/O thread, if any. No further calls may be handled once it is set."""
        self.producer = StreamProducer(wire, self._workers)
        """The message generator for long streams such as snapshots."""

    def start(self) -> None:
        super().start()
        assert self._loop is not None
        self._loop.add_reader(self._wire.calls_descriptor, self._woken)
        if isinstance(self._loop, ServerLoop):
            self._loop.set_while_idle(self._lending)

    def end_streams(self) -> None:
        self._wire.end_streams()
        super().end_streams()

    def close(self) -> None:
        if self._loop is not None:
            self._loop.remove_reader(self._wire.calls_descriptor)
        if isinstance(self._loop, ServerLoop):
            self._loop.set_while_idle()
        super().close()

    # --- for the handler ---

    def send(self, stream: StreamId, body: bytes) -> int:
        return self._wire.send(stream, body) if stream >= FIRST_NUMBER else super().send(stream, body)

    def send_in_parts(self, stream: StreamId, parts: list[bytes]) -> int:
        if stream >= FIRST_NUMBER:
            return self._wire.send_in_parts(stream, parts)
        return super().send_in_parts(stream, parts)

    def send_all(self, streams: Sequence[StreamId], start: bytes, middles: Sequence[bytes], end: bytes) -> int:
        if self._open:  # Some of the streams may be HTTP/1.1 streams.
            return super().send_all(streams, start, middles, end)
        return self._wire.send_all(streams, start, middles, end)

    def waiting(self, stream: StreamId) -> int:
        return self._wire.waiting(stream) if stream >= FIRST_NUMBER else super().waiting(stream)

    def produce(self, stream: StreamId, bodies: Iterator[bytes]) -> None:
        if stream >= FIRST_NUMBER:
            self.producer.begin(stream, bodies)
        else:
            super().produce(stream, bodies)

    def finish(self, stream: StreamId, status: int = 0, message: str = "") -> None:
        if stream >= FIRST_NUMBER:
            self._wire.end(stream, status, message)
        else:
            super().finish(stream, status, message)

    def answer(self, call: CallId, reply: Reply) -> None:
        if call >= FIRST_NUMBER:
            self._wire.answer(call, reply)
        else:
            super().answer(call, reply)

    def answer_in_parts(self, call: CallId, parts: list[bytes]) -> None:
        if call >= FIRST_NUMBER:
            self._wire.answer_in_parts(call, parts)
        else:
            super().answer_in_parts(call, parts)

    def peer(self, conn: Conn) -> Peer:
        if conn < FIRST_NUMBER:
            return super().peer(conn)
        known = self._wire.peer(conn)
        return Peer("") if known is None else Peer(known[0], known[1], tuple(known[2]))

    # --- turns ---

    @property
    def _is_busy(self) -> bool:
        return super()._is_busy or self._wire.under_way > 0

    def _woken(self) -> None:
        self._wire.clear_calls_descriptor()
        self._turn()

    def _work(self) -> None:
        super()._work()
        until = perf_counter() + TURN_SECONDS
        calls = self._wire.take(FIRST_BATCH)
        while calls:
            self._answer_all(calls)
            if perf_counter() > until:
                self._send_events()
                self._schedule()
                return
            # Handle calls that are already waiting before sending watch events, so that their events are batched into
            # the same messages.
            if not (calls := self._wire.take(LIST_LIMIT)):
                self._send_events()
                with self._lending():
                    self._wire.wait(WAIT_SECONDS)
                self._raise_wire_failure()
                calls = self._wire.take(FIRST_BATCH)
        # The Rust thread wakes the event loop when the next batch arrives.

    @contextmanager
    def _lending(self) -> Iterator[None]:
        """While this thread is idle, let the Rust I/O thread handle a few gets and puts itself by calling the request
        handler directly. This avoids two thread wake-ups.
        """
        # Do not do this while an HTTP/1.1 client has a stream or call open. A put could generate events for that
        # client, and only the event loop thread may deliver them.
        if not self._open and self.failure is None and self._wire_failure is None:
            self._wire.lend(self._answer_on_wire)
        try:
            yield
        finally:
            self._wire.reclaim()

    def _answer_on_wire(self) -> bool:
        """Handle the pending calls on the Rust I/O thread. Return False if the handler has failed."""
        try:
            self._answer_all(self._wire.take(LIST_LIMIT))
            self._send_events()
        except Exception as problem:
            self._wire_failure = problem
            self.post(lambda: None)  # Wake the event loop thread, which then stops the server.
        return self._wire_failure is None

    def _guarded(self, work: Callable[[], None]) -> None:
        super()._guarded(work if self._wire_failure is None else self._raise_wire_failure)

    def _raise_wire_failure(self) -> None:
        if self._wire_failure is not None:
            raise self._wire_failure

    def _answer_all(self, calls: list[Call]) -> None:
        replies, entries = self._handler(calls)
        self._wire.reply(replies)
        if entries:
            self._write(entries)
        self._flush()

    def _send_events(self) -> None:
        self._handler.submitted()
        self._flush()

    # --- holding responses until they are durable

    def _write(self, entries: Sequence[bytes]) -> None:
        if self._is_opened_here:
            super()._write(entries)
        else:
            self._journal.submit(entries, None)
            self._submitted = self._watermark.submitted

    def _flush(self) -> None:
        if self._given:
            self._durable = self._watermark.durable
            super()._flush()
            if self._held and not self._is_opened_here:
                self._wire.notify_when_durable()
        self._wire.flush(self._submitted)

    def _journalled(self, submission: int, size_bytes: int, failure: BackstayError | None) -> None:
        if failure is None:
            self._watermark.reach(submission)
        else:
            self._watermark.fail(str(failure))
        super()._journalled(submission, size_bytes, failure)

    def watermark_advanced(self) -> None:
        """Send the HTTP/1.1 responses that were waiting for the durability watermark to advance."""
        self._durable = self._watermark.durable
        self._journal_moved(None)

    def journal_failed(self) -> None:
        """Stop the server after a journal failure."""
        if not self._is_opened_here:
            self._guarded(lambda: self._journal.submit((), None))  # This raises the journal's error.

    def _fail(self, failure: BackstayError) -> None:
        if self._is_opened_here:
            self._watermark.fail(str(failure))
        super()._fail(failure)


# --- long streams ---
#
# Generate the messages of long streams, such as snapshots, on worker threads whenever the Rust transport reports that
# the client can accept more data.


AT_ONCE_BYTES, AT_ONCE_SECONDS = 256 << 10, 0.005
"""The size and time limits for one round of message generation. A worker stops when it reaches either limit."""


class StreamProducer:
    """A producer of messages for long streams such as snapshots. All methods except `_make` and `_close` run on the
    event loop thread.
    """

    def __init__(self, wire: extension.Wire, workers: Executor) -> None:
        self._wire = wire
        self._workers = workers
        self._bodies: dict[StreamId, Iterator[bytes]] = {}

    def begin(self, stream: StreamId, bodies: Iterator[bytes]) -> None:
        """Start sending `bodies` on a stream."""
        if self._wire.produce(stream):
            self._bodies[stream] = bodies
        else:
            self._submit(partial(_close, bodies))

    def make_more(self, stream: StreamId) -> None:
        """Schedule generation of the next messages once the client can accept more data."""
        bodies = self._bodies.get(stream)
        if bodies is not None:
            self._submit(partial(self._make, stream, bodies))

    def abandon(self, stream: StreamId) -> None:
        """Clean up a stream whose client has read all messages or disconnected."""
        bodies = self._bodies.pop(stream, None)
        if bodies is not None:
            self._submit(partial(_close, bodies))

    def _submit(self, work: partial[None]) -> None:
        with suppress(RuntimeError):  # Raised if the worker pool has already been shut down.
            self._workers.submit(work)

    def _make(self, stream: StreamId, bodies: Iterator[bytes]) -> None:
        """Generate the next messages and pass them to the Rust transport."""
        made: list[bytes] = []
        status: Status | None = None
        size, until = 0, time.monotonic() + AT_ONCE_SECONDS
        try:
            while size < AT_ONCE_BYTES and (not made or time.monotonic() < until):
                body = next(bodies, None)
                if body is None:
                    status = OK, ""
                    break
                made.append(body)
                size += len(body)
        except Refused as refused:
            status = status_of(refused.refusal)
        except Exception as problem:  # An error closes only this stream and is reported to the client.
            status = UNKNOWN, str(problem)
        self._wire.pass_on(stream, made, status)


def _close(bodies: Iterator[bytes]) -> None:
    close = getattr(bodies, "close", None)
    if close is not None:
        # `close` raises ValueError if a worker is still running the generator. This is harmless, because no further
        # messages are requested from the generator.
        with suppress(ValueError):
            close()
