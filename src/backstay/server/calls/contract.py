"""The interface between a transport and the request handler, which exchange batches of calls and replies.

    transport --[call, call, ...]--> handler --> ([reply, reply, ...], [entry, ...]) --> journal --> transport sends

Three rules make the embedded server linearizable:

1. The handler processes one batch at a time, and its calls in order. `replies[i]` is the reply to `calls[i]`.
2. A reply may depend on earlier writes, so the transport sends a batch's replies and stream messages only after the
   entries of that batch and all earlier batches are on disk.
3. The handler, its tick and posted functions run on only one thread at a time, which is called the database thread.

There are two transports. `native/` uses the Rust extension, and `grpcio/` uses the grpcio library for cases that the
extension does not support.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Literal, NewType, Protocol

from backstay.errors import BackstayError
from backstay.formats.mvcc import KeyValue
from backstay.server.calls.methods import Op
lazy from backstay.runtime.native import extension

Conn = NewType("Conn", int)
"""The ID of a client connection."""
StreamId = NewType("StreamId", int)
"""The ID of a streaming call: Watch, LeaseKeepAlive, Snapshot, RangeStream, Observe, a health watch or reflection."""
CallId = NewType("CallId", int)
"""The ID of a unary call, which allows the handler to respond later."""
type Token = bytes | None
"""The value of the gRPC metadata field `token`, falling back to `authorization`."""

type RangeCall = tuple[Literal[Op.RANGE], Conn, Token, bytes, bytes, int, int, int]
"""A Range request without revision filters, as (op, conn, token, key, range_end, limit, revision, bits). The bits are
defined below.
"""
type PutCall = tuple[Literal[Op.PUT], Conn, Token, bytes, bytes, int, int]
"""A Put request, as (op, conn, token, key, value, lease, bits). The bits are defined below."""
type RawCall = tuple[Op, Conn, Token, bytes, CallId]
"""Any other unary call, as (op, conn, token, body, call), where the body is encoded as protobuf. The handler can defer
its response by returning None and calling `Transport.answer` later.
"""
type StreamCall = tuple[Op, Conn, Token, StreamId, Op, bytes]
"""A stream event, as (OPEN | MESSAGE | HALF_CLOSE | CANCEL, conn, token, stream, method, body).

If the client sends only one request (Snapshot, RangeStream, Observe), that request is the body of OPEN. Otherwise the
body of OPEN is empty and each request is a MESSAGE.

CANCEL is also sent when a client cancels a `RawCall`, because the handler must delete the key of a cancelled Lock call.
The stream field then contains the `CallId`. Stream IDs and call IDs never collide.
"""
type Call = RangeCall | PutCall | RawCall | StreamCall

# Flag bits of a `RangeCall`. The sort order uses two bits and the sort target three, with etcd's enum values.
SERIALIZABLE, KEYS_ONLY, COUNT_ONLY, SORT_ORDER_SHIFT, SORT_TARGET_SHIFT = 1, 2, 4, 3, 5
# Flag bits of a `PutCall`.
PREV_KV, IGNORE_VALUE, IGNORE_LEASE = 1, 2, 4

type Record = KeyValue
"""A key-value record, as (key, create revision, mod revision, version, value, lease) in protobuf field order."""
type Status = tuple[int, str]
"""A gRPC status code and its message, which matches etcd's wording exactly."""
type Reply = int | tuple[int, list[Record] | bytes, bool, int] | bytes | Status | None
"""The handler's reply to a call, which is one of:

* the revision of a Put
* (revision, rows, more, count) for a Range, whose rows may be pre-encoded (`mvcc.encode_rows`)
* any other response as protobuf
* an error status
* None for a stream event, or if `Transport.answer` will be called later
"""


@dataclass(frozen=True, slots=True)
class Peer:
    """The client of a connection. The names come from the client certificate if it has been verified."""

    address: str
    common_name: str | None = None
    alternative_names: tuple[str, ...] = ()


class Handler(Protocol):
    """The request handler interface that a transport calls. It never blocks and does not raise exceptions for invalid requests."""

    def __call__(self, calls: list[Call]) -> tuple[list[Reply], Sequence[bytes]]:
        """Handle a batch of calls. Return a reply for each call, and the entries that must be written to the journal
        before any reply is sent.
        """
        ...

    def tick(self) -> Sequence[bytes]:
        """Perform periodic work, such as expiring leases, and return the entries to write to the journal. This is
        called about every 100 ms.
        """
        ...

    def submitted(self) -> None:
        """Send pending watch events. The transport calls this after it has submitted WAL entries to the journal,
        whether they came from calls, a tick or a posted function.
        """
        ...


class Journal(Protocol):
    """Writes entries to disk (`DurableStore.submit`)."""

    @property
    def watermark(self) -> extension.Watermark | None:
        """A shared marker that shows the Rust extension which WAL entries are on disk, so that the extension can send
        replies without calling Python. None if the WAL is written by Python.
        """
        ...

    def submit(self, entries: Sequence[bytes], done: Callable[[BackstayError | None], None] | None) -> None:
        """Write `entries` after all earlier entries, and call `done` when they are durable. Callbacks may run on any
        thread but are called in order.

        A transport that tracks durability through `watermark` does not need a callback and passes None. It must then
        report how long its replies were delayed by calling `waited`.
        """
        ...

    def waited(self, op: Op, counts: Sequence[int], seconds: float) -> None:
        """Report how long replies to `op` waited for the journal, as histogram counts (up to 1 ms, 2 ms, 4 ms and so
        on) and a total time.
        """
        ...


class Transport(Protocol):
    """The transport interface that the handler calls. All methods except `post` must be called on the database thread."""

    def send(self, stream: StreamId, body: bytes) -> int:
        """Send a message on a stream and return the number of bytes still queued for the client, or 0 if the stream
        does not exist.
        """
        ...

    def send_in_parts(self, stream: StreamId, parts: list[bytes]) -> int:
        """Send a message like `send`, passing it in parts so that a large message does not have to be copied."""
        ...

    def send_all(self, streams: Sequence[StreamId], start: bytes, middles: Sequence[bytes], end: bytes) -> int:
        """Send the same messages on each of `streams`. Each message consists of `start`, one item from `middles`, and
        `end`.

        Return the number of bytes queued on the slowest stream.
        """
        ...

    def waiting(self, stream: StreamId) -> int:
        """Return the number of bytes still queued for the client, or 0 if the stream does not exist."""
        ...

    def produce(self, stream: StreamId, bodies: Iterator[bytes]) -> None:
        """Send all messages from `bodies` and then close the stream with OK. Another thread generates each message when
        the client is ready.

        An exception closes the stream, with the exception's status for `Refused` and with UNKNOWN otherwise. If the
        client disconnects, `bodies` is closed.
        """
        ...

    def finish(self, stream: StreamId, status: int = 0, message: str = "") -> None:
        """Close a stream after the messages that have already been sent on it."""
        ...

    def answer(self, call: CallId, reply: Reply) -> None:
        """Send the deferred response to a call whose reply was None. This has no effect if the client has cancelled the call."""
        ...

    def answer_in_parts(self, call: CallId, parts: list[bytes]) -> None:
        """Send a deferred response, like `answer`, but take it as a list of byte strings. Concatenating a large
        response first would delay other calls.
        """
        ...

    def delay(self) -> float:
        """Return how long pending calls may have been delayed because the database thread stalled, in seconds. This is
        normally a few milliseconds.
        """
        ...

    def peer(self, conn: Conn) -> Peer:
        """Return the client of a connection."""
        ...

    def post(self, wake: Callable[[], Sequence[bytes] | None]) -> None:
        """Run `wake` on the database thread between two batches. This is the only method that other threads may call.

        `wake` returns entries for the journal. As with a batch, its responses and messages are sent once those entries
        are on disk.
        """
        ...
