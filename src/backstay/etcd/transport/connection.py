"""A thread-safe gRPC connection, with a background thread that reads the server's responses."""

import contextlib
import os
import selectors
import socket
import threading
import time
from collections import deque
lazy import ssl

from backstay.etcd.connection_options import ConnectionOptions
from backstay.etcd.grpc_errors import CallFailed, StatusCode
from backstay.etcd.http2.frames import ProtocolError
from backstay.etcd.http2.headers import request_headers
from backstay.etcd.http2.session import Call
from backstay.etcd.timeouts import LEAST_KEEPALIVE_INTERVAL
from backstay.etcd.transport.dialer import Dialed
from backstay.etcd.transport.handshake import new_selector
from backstay.runtime.clock import slices

_READ_BYTES = 256 << 10
FORKED = "the connection cannot be used after a fork because it belongs to the parent process"


class Connection:
    """An HTTP/2 connection to one member.

    If calls are in progress and nothing is received for the keepalive interval, the client sends a ping. If there is no
    response within the keepalive timeout, the connection is closed.

    A forked child must not use the connection, because it shares the socket with its parent, whose thread reads all
    responses.
    """

    def __init__(self, dialed: Dialed, options: ConnectionOptions) -> None:
        self._wire, self._session, self._authority = dialed
        self._interval_seconds = max(options.keepalive_interval_seconds, LEAST_KEEPALIVE_INTERVAL)
        self._process = os.getpid()
        self._timeout_seconds = options.keepalive_timeout_seconds
        self._lock = threading.Lock()
        self._sending = threading.Lock()
        # Set a timeout so that sending cannot block forever if the server stops reading.
        self._wire.socket.settimeout(self._interval_seconds + self._timeout_seconds)
        threading.Thread(target=self._read, name="backstay-connection", daemon=True).start()

    @property
    def is_usable(self) -> bool:
        """Whether the connection accepts new calls."""
        return not self._session.farewell

    @property
    def is_inherited(self) -> bool:
        """Whether the connection was inherited from a parent process through a fork."""
        return self._process != os.getpid()

    def open(self, path: str, *, seconds: float | None, token: str, requires_leader: bool = False) -> RunningCall:
        """Start a gRPC call with a deadline of `seconds`."""
        headers = request_headers(
            path,
            self._authority,
            is_tls=self._wire.is_tls,
            seconds=seconds,
            token=token,
            requires_leader=requires_leader,
        )
        call = RunningCall(self, headers, seconds)
        with self._lock:
            self._session.begin(call)
        return call

    def send(self, call: RunningCall, message: bytes | None, *, is_last: bool) -> None:
        """Send a message on `call`."""
        if self.is_inherited:
            return
        with self._lock:
            self._session.send(call, message, is_last=is_last)
        self._flush()

    def taken(self, call: RunningCall, size: int) -> None:
        """Record that the caller has consumed `size` bytes of messages, which allows the server to send more."""
        with self._lock:
            self._session.taken(call, size)
        self._flush()

    def narrow_windows(self, size: int) -> None:
        """Reduce the receive window of every call to `size` bytes. The new setting is sent with the next message."""
        with self._lock:
            self._session.narrow_windows(size)

    def widen_window(self, call: RunningCall) -> None:
        """Restore the default receive window for `call`."""
        with self._lock:
            self._session.widen_window(call)
        self._flush()

    def cancel(self, call: RunningCall) -> None:
        """Cancel `call`."""
        if self.is_inherited:
            return
        with self._lock:
            self._session.cancel(call)
        self._flush()

    def close(self) -> None:
        """Close the connection and abort its calls. Safe to call more than once."""
        if self.is_inherited:
            self._wire.socket.close()  # Do not shut down the socket, because the parent process still uses it.
            return
        with self._lock:
            self._session.lose("the client is closed")
        with contextlib.suppress(OSError):
            self._wire.socket.shutdown(socket.SHUT_RDWR)  # This stops the reader thread, which then closes the socket.

    def _flush(self) -> None:
        """Send the session's buffered output. If another thread is already sending, return immediately, because that
        thread will send it.
        """
        while self._session.out:
            if not self._sending.acquire(blocking=False):
                return
            try:
                with self._lock:
                    data, self._session.out = bytes(self._session.out), bytearray()
                self._wire.socket.sendall(self._wire.sealed(data))
            except OSError, ValueError:  # The reader thread will determine the cause.
                with contextlib.suppress(OSError):
                    self._wire.socket.shutdown(socket.SHUT_RDWR)
                return
            finally:
                self._sending.release()

    def _read(self) -> None:
        why = "the server closed the connection"
        selector = new_selector()
        selector.register(self._wire.socket, selectors.EVENT_READ)
        try:
            while True:
                has_pinged = self._session.has_silent_ping
                if not selector.select(self._timeout_seconds if has_pinged else self._interval_seconds):
                    if has_pinged:
                        why = f"the server did not respond to a ping within {self._timeout_seconds:g} s"
                        break
                    with self._lock:
                        if self._session.is_busy:
                            self._session.ping()
                    self._flush()
                    continue
                data = self._wire.socket.recv(_READ_BYTES)
                if not data:
                    break
                data = self._wire.opened(data)
                with self._lock:
                    self._session.receive(data)
                self._flush()
        except (OSError, EOFError, ProtocolError) as problem:
            why = reason_of(problem)
        with self._lock:
            self._session.lose(why)
        self._wire.socket.close()


def reason_of(problem: Exception) -> str:
    """Return a short description of why a connection was lost."""
    if isinstance(problem, ssl.SSLError):
        return f"TLS: {problem.reason or problem}"
    return (problem.strerror if isinstance(problem, OSError) else "") or str(problem)


class RunningCall(Call):
    """A gRPC call in progress. Only one thread may read its messages, but other threads may send messages or cancel the call."""

    def __init__(self, connection: Connection, headers: bytes, seconds: float | None) -> None:
        super().__init__(headers, has_deadline=seconds is not None)
        self._connection = connection
        self._ends = None if seconds is None else time.monotonic() + seconds
        self._seconds = seconds
        self._arrived: deque[list[bytes] | CallFailed | None] = deque()
        self._bell = threading.Lock()
        """A lock that is released to signal that data has arrived. A lock is several times cheaper than `threading.Event`."""
        self._bell.acquire()
        self._end: list[CallFailed | None] = []

    def deliver(self, messages: list[bytes]) -> None:
        self._ring(messages)

    def finish(self, problem: CallFailed | None) -> None:
        self._ring(problem)

    def _ring(self, arrived: list[bytes] | CallFailed | None) -> None:
        self._arrived.append(arrived)
        # This check cannot race, because only this method releases the lock and it runs under the connection's lock.
        if self._bell.locked():
            self._bell.release()

    def wait(self, seconds: float | None) -> bool:
        """Wait up to `seconds` for a message or the end of the call. Return whether `read` can now proceed without blocking."""
        if self._connection.is_inherited:
            self._end.append(CallFailed(StatusCode.UNAVAILABLE, FORKED))
        if self._arrived or self._end:
            return True
        for part in slices(seconds):
            while not self._arrived and self._bell.acquire(timeout=part):
                pass
            if self._arrived:
                return True
        return False

    def write(self, message: bytes, *, is_last: bool = False) -> None:
        """Send a message. If the call has already finished, this is reported by `read` rather than here."""
        self._connection.send(self, message, is_last=is_last)

    def read(self, wait_seconds: float | None = None) -> list[bytes]:
        """Return the next messages, or an empty list at the end of the stream. Raises `CallFailed` if the call fails.

        If the call has no deadline, `wait_seconds` is the timeout for this read.
        """
        if not self.wait(wait_seconds if self._ends is None else self._ends - time.monotonic()):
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
