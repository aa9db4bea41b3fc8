"""A connection shared by the tasks of one event loop. This is the asyncio equivalent of `transport/connection.py`."""

import asyncio
import contextlib
import os
from collections import deque

from backstay.etcd.asynchronous.tasks import Event
from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.etcd.grpc_errors import CallFailed, StatusCode
from backstay.etcd.http2.frames import ProtocolError
from backstay.etcd.http2.headers import request_headers
from backstay.etcd.http2.session import Call
from backstay.etcd.timeouts import LEAST_KEEPALIVE_INTERVAL
from backstay.etcd.transport import dialer
from backstay.etcd.transport.connection import FORKED, reason_of
from backstay.etcd.transport.dialer import Dialed
from backstay.runtime.clock import Clock

_READ_BYTES = 256 << 10


async def dial(endpoint: Endpoint, options: ConnectionOptions, clock: Clock, *, waits: bool) -> Dialed:
    """Connect to `endpoint`. This runs on a thread, because DNS and the TLS handshake would block the event loop."""
    return await asyncio.to_thread(dialer.dial, endpoint, options, clock, waits=waits)


class AsyncConnection:
    """An HTTP/2 connection to one member."""

    def __init__(self, dialed: Dialed, options: ConnectionOptions) -> None:
        self._wire, self._session, self._authority = dialed
        self._interval_seconds = max(options.keepalive_interval_seconds, LEAST_KEEPALIVE_INTERVAL)
        self._process = os.getpid()
        self._timeout_seconds = options.keepalive_timeout_seconds
        self._loop = asyncio.get_running_loop()
        self._unsent = b""
        self._is_flushing = False
        self._is_blocked = False
        self._heard = self._loop.time()
        self._wire.socket.setblocking(False)
        self._loop.add_reader(self._wire.socket, self._receive)
        self._check = self._loop.call_later(self._interval_seconds, self._check_life)

    @property
    def is_usable(self) -> bool:
        """Whether the connection accepts new calls."""
        return not self._session.farewell

    @property
    def is_inherited(self) -> bool:
        """Whether the connection was inherited from a parent process through a fork."""
        return self._process != os.getpid()

    def open(self, path: str, *, seconds: float | None, token: str, requires_leader: bool = False) -> AsyncRunningCall:
        """Start a gRPC call with a deadline of `seconds`."""
        headers = request_headers(
            path,
            self._authority,
            is_tls=self._wire.is_tls,
            seconds=seconds,
            token=token,
            requires_leader=requires_leader,
        )
        call = AsyncRunningCall(self, headers, seconds)
        self._session.begin(call)
        return call

    def send(self, call: AsyncRunningCall, message: bytes | None, *, is_last: bool) -> None:
        """Send a message on `call`."""
        self._session.send(call, message, is_last=is_last)
        self._flush_soon()

    def taken(self, call: AsyncRunningCall, size: int) -> None:
        """Record that the caller has consumed `size` bytes of messages, which allows the server to send more."""
        self._session.taken(call, size)
        self._flush_soon()

    def cancel(self, call: AsyncRunningCall) -> None:
        """Cancel `call`."""
        self._session.cancel(call)
        self._flush_soon()

    def close(self, why: str = "the client is closed") -> None:
        """Close the connection and abort its calls. Safe to call more than once."""
        if self.is_inherited:
            # The event loop's selector is shared with the parent process, so it must not be modified.
            self._wire.socket.close()
            return
        self._session.lose(why)
        self._check.cancel()
        if self._wire.socket.fileno() >= 0:
            self._loop.remove_reader(self._wire.socket)
            self._loop.remove_writer(self._wire.socket)
            self._wire.socket.close()

    def _flush_soon(self) -> None:
        """Schedule a flush for the next event loop iteration, so that messages from many tasks are sent together."""
        if self._session.out and not self._is_flushing and not self._loop.is_closed():
            self._is_flushing = True
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._is_flushing = False
        if self._wire.socket.fileno() < 0 or self.is_inherited:
            return
        if self._session.out:
            data, self._session.out = bytes(self._session.out), bytearray()
            self._unsent += self._wire.sealed(data)
        try:
            with contextlib.suppress(BlockingIOError):
                self._unsent = self._unsent[self._wire.socket.send(self._unsent) :]
        except OSError as problem:
            self.close(reason_of(problem))
            return
        if bool(self._unsent) is not self._is_blocked:
            self._is_blocked = not self._is_blocked
            if self._is_blocked:
                self._loop.add_writer(self._wire.socket, self._flush)
            else:
                self._loop.remove_writer(self._wire.socket)

    def _receive(self) -> None:
        if self.is_inherited:
            return
        self._heard = self._loop.time()
        try:
            data = self._wire.socket.recv(_READ_BYTES)
            if not data:
                raise EOFError("the server closed the connection")
            self._session.receive(self._wire.opened(data))
        except BlockingIOError:
            return
        except (OSError, EOFError, ProtocolError) as problem:
            self.close(reason_of(problem))
            return
        self._flush_soon()

    def _check_life(self) -> None:
        """Send a keepalive ping if the server has been silent while calls are in progress. Close the connection if the
        server does not respond.
        """
        silence = self._loop.time() - self._heard
        if self._session.has_silent_ping and silence >= self._timeout_seconds:
            self.close(f"the server did not respond to a ping within {self._timeout_seconds:g} s")
            return
        pause = self._interval_seconds - silence
        if pause <= 0:
            pause = self._interval_seconds
            if self._session.is_busy:
                self._session.ping()
                self._flush_soon()
                pause = self._timeout_seconds
        self._check = self._loop.call_later(pause, self._check_life)


class AsyncRunningCall(Call):
    """A gRPC call in progress. Only one task may read its messages. Cancelling a `read` does not lose messages."""

    def __init__(self, connection: AsyncConnection, headers: bytes, seconds: float | None) -> None:
        super().__init__(headers, has_deadline=seconds is not None)
        self._connection = connection
        self._seconds = seconds
        self._ends = None if seconds is None else asyncio.get_running_loop().time() + seconds
        self._arrived: deque[list[bytes] | CallFailed | None] = deque()
        self._bell = Event()
        self._end: list[CallFailed | None] = []

    def deliver(self, messages: list[bytes]) -> None:
        self._arrived.append(messages)
        self._bell.set()

    def finish(self, problem: CallFailed | None) -> None:
        self._arrived.append(problem)
        self._bell.set()

    async def wait(self, seconds: float | None) -> bool:
        """Wait up to `seconds` for a message or the end of the call. Return whether `read` can now proceed without blocking."""
        if self._connection.is_inherited:
            self._end.append(CallFailed(StatusCode.UNAVAILABLE, FORKED))
        if self._arrived or self._end:
            return True
        self._bell.clear()
        return await self._bell.wait(seconds)

    def write(self, message: bytes, *, is_last: bool = False) -> None:
        """Send a message. If the call has already finished, this is reported by `read` rather than here."""
        self._connection.send(self, message, is_last=is_last)

    async def read(self, wait_seconds: float | None = None) -> list[bytes]:
        """Return the next messages, or an empty list at the end of the stream. Raises `CallFailed` if the call fails.

        If the call has no deadline, `wait_seconds` is the timeout for this read.
        """
        now = asyncio.get_running_loop().time()
        if not await self.wait(wait_seconds if self._ends is None else self._ends - now):
            self.cancel()
            seconds = self._seconds or wait_seconds or 0
            raise CallFailed(StatusCode.DEADLINE_EXCEEDED, f"no response within {seconds:g} s")
        if self._end:
            return self._at_end()
        arrived = self._arrived.popleft()
        if isinstance(arrived, list):
            self._connection.taken(self, sum(map(len, arrived)))
            return arrived
        self._end.append(arrived)
        return self._at_end()

    def _at_end(self) -> list[bytes]:
        if self._end[0] is not None:
            raise self._end[0]
        return []

    def cancel(self) -> None:
        """Cancel the call. A waiting reader gets `CallFailed` with the code `CANCELLED`. Safe to call more than once."""
        self._connection.cancel(self)
