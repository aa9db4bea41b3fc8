"""The state machine for one HTTP/2 connection and its gRPC calls. It does not use sockets, threads or clocks.

    session.begin(call)              adds the call's headers to `session.out`
    session.send(call, message, is_last=True)
    session.receive(data)            processes bytes from the server and invokes `call.deliver` and `call.finish`
    session.lose("...")              fails all calls after the connection is lost

After each operation, the caller must send the bytes in `session.out` to the server. A session is not thread-safe.
"""

from collections import deque
from collections.abc import Mapping
from urllib.parse import unquote

from backstay.etcd.grpc_errors import CallFailed, StatusCode
from backstay.etcd.http2 import frames
from backstay.etcd.http2.frames import HEADER_BYTES, ProtocolError, frame, without_padding
from backstay.etcd.http2.headers import HeaderReader

CALL_WINDOW = 4 << 20
"""The per-call flow-control window, which limits how much the server may send before the caller reads it. A single
message may be larger.
"""
_CONNECTION_WINDOW = 16 << 20
_DEFAULT_WINDOW = 65535
_LONGEST_HEADERS = 1 << 20

_STATUSES = {b"%d" % status: status for status in StatusCode}
_RESET_STATUSES = {
    7: StatusCode.UNAVAILABLE,  # REFUSED_STREAM: the server did not process the call.
    8: StatusCode.CANCELLED,
    11: StatusCode.RESOURCE_EXHAUSTED,
    12: StatusCode.PERMISSION_DENIED,
}
_REFUSED_STREAM = 7
_HTTP_STATUSES = {
    "400": StatusCode.INTERNAL, "401": StatusCode.UNAUTHENTICATED, "403": StatusCode.PERMISSION_DENIED,
    "404": StatusCode.UNIMPLEMENTED, "429": StatusCode.UNAVAILABLE, "502": StatusCode.UNAVAILABLE,
    "503": StatusCode.UNAVAILABLE, "504": StatusCode.UNAVAILABLE,
}  # fmt: skip


class Call:
    """The state of one gRPC call. Subclasses override `deliver` and `finish`, which must not block."""

    def __init__(self, headers: bytes, *, has_deadline: bool = False) -> None:
        self.headers = headers
        self.has_deadline = has_deadline
        self.stream = 0
        """The HTTP/2 stream ID, or 0 if none has been assigned yet."""
        self.unsent = bytearray()
        self.is_last = False
        """Whether `unsent` contains the last request message."""
        self.has_ended = False
        """Whether END_STREAM has been sent or is no longer needed."""
        self.send_window = 0
        self.reader = MessageReader()
        self.unread = 0
        """The total size of the delivered messages that the caller has not consumed yet."""
        self.unacknowledged = 0
        """The number of received bytes that have not yet been acknowledged with a WINDOW_UPDATE."""
        self.has_headers = False
        self.window = 0
        """The receive window of this call if `widen_window` has enlarged it, or 0 otherwise."""
        self.at_second_answer: bytes | None = None
        """A request to send on this call as soon as the second response starts to arrive."""

    def read_in_pieces(self, *, at_second_answer: bytes | None = None) -> None:
        """Deliver each message in chunks as it arrives, followed by `END_OF_MESSAGE`. Call this before sending the
        first request.
        """
        self.reader = PieceReader()
        self.at_second_answer = at_second_answer

    def deliver(self, messages: list[bytes]) -> None:
        """Hand received messages to the caller."""
        raise NotImplementedError

    def finish(self, problem: CallFailed | None) -> None:
        """Handle the end of the call. `problem` is `None` if the call succeeded."""
        raise NotImplementedError


class Session:
    """The protocol state of one HTTP/2 connection."""

    def __init__(self) -> None:
        self.out = bytearray(frames.PREFACE)
        self.out += frames.settings({frames.ENABLE_PUSH: 0, frames.INITIAL_WINDOW_SIZE: CALL_WINDOW})
        self.out += frames.window_update(0, _CONNECTION_WINDOW - _DEFAULT_WINDOW)
        self.is_ready = False
        """Whether the server's SETTINGS frame has been received."""
        self.farewell = ""
        """The reason that the connection no longer accepts calls, or an empty string while it does."""
        self.has_silent_ping = False
        self._calls: dict[int, Call] = {}
        self._queue: deque[Call] = deque()
        self._next_stream = 1
        self._most_calls = 1 << 31
        self._window = self._first_window = _DEFAULT_WINDOW
        self._call_window = CALL_WINDOW
        self._largest_frame = frames.LARGEST_FRAME
        self._rest = b""
        self._unacknowledged = 0
        self._headers = HeaderReader()
        self._block: tuple[int, int, bytearray] | None = None

    @property
    def is_busy(self) -> bool:
        """Whether any calls are in progress."""
        return bool(self._calls)

    # --- calls from the client ---

    def begin(self, call: Call) -> None:
        """Start a call, or queue it if the server's limit on concurrent streams has been reached."""
        if self.farewell:
            call.finish(CallFailed(StatusCode.UNAVAILABLE, self.farewell, is_unsent=True))
        elif len(self._calls) >= self._most_calls:
            self._queue.append(call)
        else:
            self._start(call)

    def send(self, call: Call, message: bytes | None, *, is_last: bool) -> None:
        """Send a message on `call` as soon as flow control allows. If `message` is `None`, no data is sent, but
        `is_last` can still close the request stream.
        """
        if message is not None:
            call.unsent += framed(message)
        call.is_last = call.is_last or is_last
        if call.stream:
            self._push(call)

    def taken(self, call: Call, size: int) -> None:
        """Record that the caller has consumed `size` bytes of messages, which allows the server to send more."""
        call.unread -= size
        self._widen(call)

    def narrow_windows(self, size: int) -> None:
        """Reduce the receive window of every call to `size` bytes, to limit memory use when many calls are waiting to be read."""
        if size < self._call_window:
            self._call_window = size
            self.out += frames.settings({frames.INITIAL_WINDOW_SIZE: size})

    def widen_window(self, call: Call) -> None:
        """Restore the default receive window for `call` after `narrow_windows`."""
        if self._call_window < CALL_WINDOW and not call.window and call.stream in self._calls:
            call.window = CALL_WINDOW
            self.out += frames.window_update(call.stream, CALL_WINDOW - self._call_window)

    def cancel(self, call: Call) -> None:
        """Cancel `call`. This has no effect if the call has already finished."""
        if call in self._queue:
            self._queue.remove(call)
            call.finish(CallFailed(StatusCode.CANCELLED, "the call was cancelled", is_unsent=True))
        elif call.stream in self._calls:
            self._end(call, CallFailed(StatusCode.CANCELLED, "the call was cancelled"))

    def ping(self) -> None:
        """Send a PING frame. `has_silent_ping` remains true until the server acknowledges it."""
        self.has_silent_ping = True
        self.out += frame(frames.PING, 0, 0, bytes(8))

    def lose(self, why: str) -> None:
        """Fail all calls because the connection has been lost."""
        self.farewell = self.farewell or why
        waiting, self._queue = self._queue, deque()
        for call in waiting:
            call.finish(CallFailed(StatusCode.UNAVAILABLE, why, is_unsent=True))
        running, self._calls = self._calls, {}
        for call in running.values():
            call.finish(CallFailed(StatusCode.UNAVAILABLE, why))

    # --- frames from the server ---

    def receive(self, data: bytes) -> None:
        """Process bytes received from the server. If this raises `ProtocolError`, the caller must close the connection."""
        if self._rest:
            data = self._rest + data
        view, at, size = memoryview(data), 0, len(data)
        receiving: set[Call] = set()
        while size - at >= HEADER_BYTES:
            high, low, kind, flags, stream = frames.HEADER.unpack_from(data, at)
            start = at + HEADER_BYTES
            end = start + (high << 8 | low)
            if end - start > frames.LARGEST_FRAME or (kind != frames.SETTINGS and not self.is_ready):
                raise ProtocolError("the server did not respond with HTTP/2")
            if end > size:
                break
            at = end
            if kind == frames.DATA:
                self._unacknowledged += end - start
                call = self._calls.get(stream)
                if call is not None:
                    call.unacknowledged += end - start
                    call.reader.take(without_padding(flags, view[start:end]))
                    receiving.add(call)
                    if flags & frames.END_STREAM:
                        self._deliver(call)
                        self._end(
                            call,
                            CallFailed(StatusCode.INTERNAL, "the server closed the stream without sending a status"),
                        )
            else:
                if kind in (frames.HEADERS, frames.RST_STREAM) and (call := self._calls.get(stream)) is not None:
                    self._deliver(call)  # Deliver pending messages before the call is finished.
                self._handle(kind, flags, stream, view[start:end])
        self._rest = data[at:]
        for call in receiving:
            self._deliver(call)
            self._widen(call)
        if self._unacknowledged >= _CONNECTION_WINDOW // 4:
            self.out += frames.window_update(0, self._unacknowledged)
            self._unacknowledged = 0

    def _handle(self, kind: int, flags: int, stream: int, payload: memoryview) -> None:
        if self._block is not None and kind != frames.CONTINUATION:
            raise ProtocolError("the server sent another HTTP/2 frame before the headers were complete")
        if kind == frames.HEADERS:
            block = without_padding(flags, payload)
            self._collect(flags, stream, flags & frames.END_STREAM, block[5:] if flags & frames.PRIORITY else block)
        elif kind == frames.CONTINUATION:
            if self._block is None or self._block[0] != stream:
                raise ProtocolError("the server sent a CONTINUATION frame without a preceding HEADERS frame")
            self._collect(flags, stream, self._block[1], payload)
        elif kind == frames.RST_STREAM:
            self._reset(stream, _number(payload))
        elif kind == frames.SETTINGS:
            if not flags & frames.ACK:
                self._agree(payload)
        elif kind == frames.PING:
            if flags & frames.ACK:
                self.has_silent_ping = False
            else:
                self.out += frame(frames.PING, frames.ACK, 0, bytes(payload))
        elif kind == frames.GOAWAY:
            self._on_goaway(payload)
        elif kind == frames.WINDOW_UPDATE:
            self._open_window(stream, _number(payload))
        elif kind == frames.PUSH_PROMISE:
            raise ProtocolError("the server sent a PUSH_PROMISE frame even though server push is disabled")

    def _collect(self, flags: int, stream: int, ends: int, part: memoryview) -> None:
        """Append a header block fragment, and process the block once it is complete."""
        block = self._block[2] if self._block is not None else bytearray()
        block += part
        if len(block) > _LONGEST_HEADERS:
            raise ProtocolError("the server sent HTTP/2 headers that are too large")
        self._block = (stream, ends, block)
        if flags & frames.END_HEADERS:
            self._block = None
            # Decode the block even if the call has finished, because the HPACK decoder must see every block.
            headers = self._headers.read(bytes(block))
            call = self._calls.get(stream)
            if call is not None:
                self._answer(call, headers, bool(ends))

    def _answer(self, call: Call, headers: Mapping[bytes, bytes], ends: bool) -> None:
        if not call.has_headers:
            status = headers.get(b":status", b"").decode(errors="replace")
            if status.startswith("1"):
                return
            call.has_headers = True
            kind = headers.get(b"content-type", b"").decode(errors="replace")
            if b"grpc-status" not in headers and (status != "200" or not kind.startswith("application/grpc")):
                text = f"the server returned HTTP status {status}" + (f" and {kind}" if kind else "")
                self._end(call, CallFailed(_HTTP_STATUSES.get(status, StatusCode.UNKNOWN), text))
                return
        if ends:
            self._end(call, _problem_of(headers, call))

    def _reset(self, stream: int, code: int) -> None:
        call = self._calls.get(stream)
        if call is not None:
            call.has_ended = True  # The server has reset the stream, so END_STREAM is not needed.
            text = f"the server reset the stream with HTTP/2 error code {code}"
            status = _RESET_STATUSES.get(code, StatusCode.INTERNAL)
            if (
                status is StatusCode.CANCELLED and call.has_deadline
            ):  # Servers reset a stream with CANCEL when its deadline expires.
                status, text = (
                    StatusCode.DEADLINE_EXCEEDED,
                    "the server aborted the call because its deadline was exceeded",
                )
            self._end(call, CallFailed(status, text, is_unsent=code == _REFUSED_STREAM))

    def _agree(self, payload: memoryview) -> None:
        if len(payload) % frames.SETTING.size:
            raise ProtocolError("the server sent a SETTINGS frame with an invalid length")
        for name, value in frames.SETTING.iter_unpack(payload):
            if name == frames.MAX_CONCURRENT_STREAMS:
                self._most_calls = value
            elif name == frames.MAX_FRAME_SIZE:
                self._largest_frame = value
            elif name == frames.INITIAL_WINDOW_SIZE:
                for call in self._calls.values():
                    call.send_window += value - self._first_window
                self._first_window = value
        self.is_ready = True
        self.out += frame(frames.SETTINGS, frames.ACK, 0)
        self._push_all()
        self._start_waiting()

    def _on_goaway(self, payload: memoryview) -> None:
        """Handle a GOAWAY frame. The server will complete calls up to the given stream ID and will not accept new ones."""
        last, text = _number(payload) & 0x7FFFFFFF, bytes(payload[8:]).decode(errors="replace")
        self.farewell = (
            f"the server is closing the connection ({text})" if text else "the server is closing the connection"
        )
        unsent = [*self._queue, *(call for stream, call in self._calls.items() if stream > last)]
        self._queue.clear()
        for call in unsent:
            self._calls.pop(call.stream, None)
            call.finish(CallFailed(StatusCode.UNAVAILABLE, self.farewell, is_unsent=True))

    def _open_window(self, stream: int, size: int) -> None:
        if stream == 0:
            self._window += size
            self._push_all()
        elif (call := self._calls.get(stream)) is not None:
            call.send_window += size
            self._push(call)

    # --- calls ---

    def _start(self, call: Call) -> None:
        call.stream, self._next_stream = self._next_stream, self._next_stream + 2
        if self._next_stream >= 1 << 31:
            self.farewell = "the connection has run out of stream IDs"
        call.send_window = self._first_window
        self._calls[call.stream] = call
        self.out += frame(frames.HEADERS, frames.END_HEADERS, call.stream, call.headers)
        self._push(call)

    def _start_waiting(self) -> None:
        while self._queue and len(self._calls) < self._most_calls:
            self._start(self._queue.popleft())

    def _push(self, call: Call) -> None:
        """Send as much of the call's pending data as the flow-control windows allow."""
        unsent = call.unsent
        while unsent:
            size = min(len(unsent), self._largest_frame, self._window, call.send_window)
            if size <= 0:
                return
            call.has_ended = call.is_last and size == len(unsent)
            flags = frames.END_STREAM if call.has_ended else 0
            self.out += frame(frames.DATA, flags, call.stream, bytes(unsent[:size]))
            del unsent[:size]
            self._window -= size
            call.send_window -= size
        if call.is_last and not call.has_ended:
            call.has_ended = True
            self.out += frame(frames.DATA, frames.END_STREAM, call.stream)

    def _push_all(self) -> None:
        for call in self._calls.values():
            if call.unsent:
                self._push(call)

    def _deliver(self, call: Call) -> None:
        messages = call.reader.complete
        if messages:
            call.reader.complete = []
            call.unread += sum(map(len, messages))
            call.deliver(messages)
            if call.at_second_answer is not None and call.reader.has_begun_second and call.stream in self._calls:
                message, call.at_second_answer = call.at_second_answer, None
                self.send(call, message, is_last=False)

    def _widen(self, call: Call) -> None:
        """Send a WINDOW_UPDATE once `call` has used a quarter of its receive window. The update is withheld while a
        full window of messages is still unread.
        """
        window = call.window or self._call_window
        if call.unacknowledged >= window // 4 and call.unread < window and call.stream in self._calls:
            self.out += frames.window_update(call.stream, call.unacknowledged)
            call.unacknowledged = 0

    def _end(self, call: Call, problem: CallFailed | None) -> None:
        del self._calls[call.stream]
        if not call.has_ended:
            self.out += frame(frames.RST_STREAM, 0, call.stream, frames.NUMBER.pack(frames.CANCEL))
        call.finish(problem)
        self._start_waiting()


def _problem_of(headers: Mapping[bytes, bytes], call: Call) -> CallFailed | None:
    """Return the error in a call's trailers, or `None` if the call succeeded."""
    text = unquote(headers.get(b"grpc-message", b"").decode(errors="replace"))
    status = _STATUSES.get(headers.get(b"grpc-status", b""), StatusCode.UNKNOWN)
    if status is not StatusCode.OK:
        return CallFailed(status, text)
    return (
        None
        if call.reader.is_between_messages
        else CallFailed(StatusCode.INTERNAL, "the server sent an incomplete message")
    )


def _number(payload: memoryview) -> int:
    if len(payload) < frames.NUMBER.size:
        raise ProtocolError("the server sent an HTTP/2 frame that is too short")
    return int(frames.NUMBER.unpack_from(payload)[0])


# --- gRPC messages ---
# Each gRPC message in a call's data is prefixed with a compression flag and its length.


PREFIX_BYTES = 5
END_OF_MESSAGE = b""


def framed(message: bytes) -> bytes:
    """Return `message` with the gRPC length prefix prepended."""
    return b"\0" + len(message).to_bytes(4) + message


class MessageReader:
    """A reader that reassembles gRPC messages from the DATA frames of one call."""

    has_begun_second = False
    """Whether a second message has started to arrive. Only `PieceReader` sets this."""

    def __init__(self) -> None:
        self.complete: list[bytes] = []
        self._prefix = b""
        self._parts: list[memoryview] = []
        self._missing = 0
        """The number of bytes still needed to complete the current message."""

    @property
    def is_between_messages(self) -> bool:
        """Whether there is no partially received message."""
        return not self._missing and not self._prefix

    def take(self, data: memoryview) -> None:
        """Add received data, which does not have to be aligned with message boundaries. Raises `ProtocolError` for a
        compressed message.
        """
        at, size = 0, len(data)
        while at < size:
            if not self._missing:
                prefix = self._prefix + bytes(data[at : at + PREFIX_BYTES - len(self._prefix)])
                at += len(prefix) - len(self._prefix)
                if len(prefix) < PREFIX_BYTES:
                    self._prefix = prefix
                    return
                if prefix[0]:
                    raise ProtocolError(
                        "the server sent a compressed message even though the client does not accept compression"
                    )
                self._prefix, self._missing = b"", int.from_bytes(prefix[1:])
                if not self._missing:
                    self.complete.append(b"")
                    continue
            part = data[at : at + self._missing]
            self._parts.append(part)
            self._missing -= len(part)
            at += len(part)
            if not self._missing:
                self.complete.append(b"".join(self._parts))
                self._parts = []


class PieceReader(MessageReader):
    """A reader that delivers each message in chunks, followed by `END_OF_MESSAGE`. Memory use depends on the call's
    window, not on the message size.
    """

    def __init__(self) -> None:
        super().__init__()
        self._ended = 0

    def take(self, data: memoryview) -> None:
        earlier = len(self.complete)
        super().take(data)
        last_pieces = self.complete[earlier:]
        self.complete[earlier:] = [piece for last in last_pieces for piece in (last, END_OF_MESSAGE)]
        self._ended += len(last_pieces)
        if piece := b"".join(self._parts):
            self.complete.append(piece)
        self._parts = []
        self.has_begun_second = self._ended + (self._missing > 0) >= 2
