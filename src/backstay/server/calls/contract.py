"""The types that a transport and a handler exchange: a batch of calls, and a batch of replies.

    transport --[call, call, ...]--> handler --> ([reply, reply, ...], [entry, ...]) --> journal --> transport sends

Three rules make the store linearizable:

1. The handler processes one batch at a time, and its calls in order. `replies[i]` answers `calls[i]`.
2. A reply may depend on earlier writes. So the transport sends the replies of a batch, and all messages on streams that the batch
   caused, only when all entries of this batch and of all earlier batches are on disk.
3. The handler, its tick, and posted functions run on one thread, "the store's thread".

There are two transports. `native/` uses the Rust extension. `grpcio/` uses the library grpcio, for cases that the extension does
not support.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Literal, NewType, Protocol

from backstay.errors import BackstayError
from backstay.formats.mvcc import KeyValue
from backstay.server.calls.methods import Op
lazy from backstay.runtime.native import extension

Conn = NewType("Conn", int)
"""A client's connection."""
StreamId = NewType("StreamId", int)
"""A streaming call: Watch, LeaseKeepAlive, Snapshot, RangeStream, Observe, a health watch, or reflection."""
CallId = NewType("CallId", int)
"""Identifies a call with one answer, so that the handler can answer it later."""
type Token = bytes | None
"""The value of the metadata `token`, or else of `authorization`."""

type RangeCall = tuple[Literal[Op.RANGE], Conn, Token, bytes, bytes, int, int, int]
"""(op, conn, token, key, range_end, limit, revision, bits): a Range without revision bounds. The bits are defined below."""
type PutCall = tuple[Literal[Op.PUT], Conn, Token, bytes, bytes, int, int]
"""(op, conn, token, key, value, lease, bits): a Put. The bits are defined below."""
type RawCall = tuple[Op, Conn, Token, bytes, CallId]
"""(op, conn, token, body, call): any other call with one answer, as protobuf. If the reply is None, `Transport.answer` follows."""
type StreamCall = tuple[Op, Conn, Token, StreamId, Op, bytes]
"""(OPEN | MESSAGE | HALF_CLOSE | CANCEL, conn, token, stream, method, body): an event of a stream.

If the client sends only one request (Snapshot, RangeStream, Observe), this request is the body of OPEN. Otherwise the body of OPEN
is empty, and each request is a MESSAGE. If a client cancels a `RawCall`, the handler gets a CANCEL with the `CallId` in place of
the stream, because a cancelled Lock must delete its key. Streams and calls never have the same number."""
type Call = RangeCall | PutCall | RawCall | StreamCall

# Bits of a RangeCall. The sort order takes two bits and the sort target three, with etcd's enumeration values.
SERIALIZABLE, KEYS_ONLY, COUNT_ONLY, SORT_ORDER_SHIFT, SORT_TARGET_SHIFT = 1, 2, 4, 3, 5
# bits of a PutCall
PREV_KV, IGNORE_VALUE, IGNORE_LEASE = 1, 2, 4

type Record = KeyValue
"""(key, create revision, mod revision, version, value, lease), in the order of the protobuf fields."""
type Status = tuple[int, str]
"""A gRPC status and its message, in etcd's exact words."""
type Reply = int | tuple[int, list[Record] | bytes, bool, int] | bytes | Status | None
"""One of: the revision of a Put; (revision, rows, more, count) of a Range, whose rows may be encoded (`mvcc.encode_rows`); any
other response as protobuf; the status of a refusal; None for an event of a stream, or if `Transport.answer` follows later."""


@dataclass(frozen=True, slots=True)
class Peer:
    """The client of a connection. The names are from the client's certificate, if the client has a verified certificate."""

    address: str
    common_name: str | None = None
    alternative_names: tuple[str, ...] = ()


class Handler(Protocol):
    """The store, as a transport uses it. It never blocks, and does not raise errors for bad requests."""

    def __call__(self, calls: list[Call]) -> tuple[list[Reply], Sequence[bytes]]:
        """Handle a batch of calls: returns a reply to each, and the entries to journal before any reply is sent."""
        ...

    def tick(self) -> Sequence[bytes]:
        """Do work that depends on time, such as expiring leases; returns entries to journal. Called about every 100 ms."""
        ...

    def submitted(self) -> None:
        """Send watch events. Called after the entries of one or more batches, a tick or a posted function have been submitted."""
        ...


class Journal(Protocol):
    """Writes entries to disk (`DurableStore.submit`)."""

    @property
    def watermark(self) -> extension.Watermark | None:
        """Tells the extension which entries are on disk, so that it sends replies without Python. None if Python writes the log."""
        ...

    def submit(self, entries: Sequence[bytes], done: Callable[[BackstayError | None], None] | None) -> None:
        """Write `entries` after all earlier entries. When they are durable, `done` is called, on any thread but in order.

        A transport that uses the gate passes no `done`. Instead, it reports with `waited` how long answers were held.
        """
        ...

    def waited(self, op: Op, counts: Sequence[int], seconds: float) -> None:
        """Report how many answers to `op` were held for the journal for up to 1 ms, 2 ms, 4 ms and so on, and the total time."""
        ...


class Transport(Protocol):
    """The transport, as a handler uses it. Call all methods except `post` on the store's thread."""

    def send(self, stream: StreamId, body: bytes) -> int:
        """Send a message on a stream; returns how many bytes the client has not taken yet. 0 if the stream does not exist."""
        ...

    def send_in_parts(self, stream: StreamId, parts: list[bytes]) -> int:
        """Like `send`, for a message that may be so large that it should not be copied."""
        ...

    def send_all(self, streams: Sequence[StreamId], start: bytes, middles: Sequence[bytes], end: bytes) -> int:
        """Send the same messages on each of `streams`: one for each of `middles`, between `start` and `end`.

        Returns how many bytes wait on the slowest of the streams.
        """
        ...

    def waiting(self, stream: StreamId) -> int:
        """How many bytes the client has not taken yet; 0 if the stream does not exist."""
        ...

    def produce(self, stream: StreamId, bodies: Iterator[bytes]) -> None:
        """Send all messages of `bodies`, then end the stream with OK. Another thread makes each message when the client is ready.

        An exception ends the stream: `Refused` with its own status, any other with UNKNOWN. If the client disconnects, `bodies`
        is closed.
        """
        ...

    def finish(self, stream: StreamId, status: int = 0, message: str = "") -> None:
        """End a stream, after all messages that were sent on it."""
        ...

    def answer(self, call: CallId, reply: Reply) -> None:
        """Answer a call whose reply was None. Nothing happens if the client has cancelled it."""
        ...

    def answer_in_parts(self, call: CallId, parts: list[bytes]) -> None:
        """Like `answer`, for a response that may be so large that joining its `parts` would hold up other calls."""
        ...

    def delay(self) -> float:
        """For how many seconds a call may have waited because the store's thread was held up; normally a few milliseconds."""
        ...

    def peer(self, conn: Conn) -> Peer:
        """The client of a connection."""
        ...

    def post(self, wake: Callable[[], Sequence[bytes] | None]) -> None:
        """Run `wake` on the store's thread, between two batches. This is the only method that other threads may call.

        `wake` returns entries for the journal. Its answers and messages are sent when these entries are on disk, as for a batch.
        """
        ...
