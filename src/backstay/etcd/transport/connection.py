"""A connection that several threads share: their calls, and a thread that reads what the server sends."""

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

    If calls are running and the server is silent for the keepalive interval, the client sends a ping. If the server stays
    silent for the keepalive timeout, the connection is lost.

    A forked child shares the socket with its parent, whose thread reads all answers. So the child must not touch the connection.
    """

    def __init__(self, dialed: Dialed, options: ConnectionOptions) -> None:
        self._wire, self._session, self._authority = dialed
        self._interval_seconds = max(options.keepalive_interval_seconds, LEAST_KEEPALIVE_INTERVAL)
        self._process = os.getpid()
        self._timeout_seconds = options.keepalive_timeout_seconds
        self._lock = threading.Lock()
        self._sending = threading.Lock()
        # If the server does not read, sending must not wait forever.
        self._wire.socket.settimeout(self._interval_seconds + self._timeout_seconds)
        threading.Thread(target=self._read, name="backstay-connection", daemon=True).start()

    @property
    def is_usable(self) -> bool:
        """Whether the connection accepts new calls."""
        return not self._session.farewell

    @property
    def is_inherited(self) -> bool:
        """Whether this process is a forked child of the one that has made the connection."""
        return self._process != os.getpid()

    def open(self, path: str, *, seconds: float | None, token: str, requires_leader: bool = False) -> RunningCall:
        """Begin a call that must end within `seconds`."""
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
        """Send a message of a call."""
        if self.is_inherited:
            return
        with self._lock:
            self._session.send(call, message, is_last=is_last)
        self._flush()

    def taken(self, call: RunningCall, size: int) -> None:
        """Note that the caller has taken messages of `size` bytes, so the server may send more."""
        with self._lock:
            self._session.taken(call, size)
        self._flush()

    def narrow_windows(self, size: int) -> None:
        """Give every call a window of only `size` bytes. The server learns of it with the next message."""
        with self._lock:
            self._session.narrow_windows(size)

    def widen_window(self, call: RunningCall) -> None:
        """Give a call the usual window again."""
        with self._lock:
            self._session.widen_window(call)
        self._flush()

    def cancel(self, call: RunningCall) -> None:
        """End a call."""
        if self.is_inherited:
            return
        with self._lock:
            self._session.cancel(call)
        self._flush()

    def close(self) -> None:
        """End the connection and its calls. It may be called twice."""
        if self.is_inherited:
            self._wire.socket.close()  # without a shutdown, so the parent keeps its connection
            return
        with self._lock:
            self._session.lose("the client is closed")
        with contextlib.suppress(OSError):
            self._wire.socket.shutdown(socket.SHUT_RDWR)  # ends the reading thread, which closes the socket

    def _flush(self) -> None:
        """Send the bytes that wait in the session. If another thread is already sending, that thread sends them too."""
        while self._session.out:
            if not self._sending.acquire(blocking=False):
                return
            try:
                with self._lock:
                    data, self._session.out = bytes(self._session.out), bytearray()
                self._wire.socket.sendall(self._wire.sealed(data))
            except OSError, ValueError:  # the reading thread finds out why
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
    """The reason of a lost connection in a few words."""
    if isinstance(problem, ssl.SSLError):
        return f"TLS: {problem.reason or problem}"
    return (problem.strerror if isinstance(problem, OSError) else "") or str(problem)


class RunningCall(Call):
    """A call on a connection. One thread reads its messages; other threads may send messages and cancel the call."""

    def __init__(self, connection: Connection, headers: bytes, seconds: float | None) -> None:
        super().__init__(headers, has_deadline=seconds is not None)
        self._connection = connection
        self._ends = None if seconds is None else time.monotonic() + seconds
        self._seconds = seconds
        self._arrived: deque[list[bytes] | CallFailed | None] = deque()
        self._bell = threading.Lock()
        """Released when something has arrived. A lock is several times cheaper than an event."""
        self._bell.acquire()
        self._end: list[CallFailed | None] = []

    def deliver(self, messages: list[bytes]) -> None:
        self._ring(messages)

    def finish(self, problem: CallFailed | None) -> None:
        self._ring(problem)

    def _ring(self, arrived: list[bytes] | CallFailed | None) -> None:
        self._arrived.append(arrived)
        if self._bell.locked():  # only this method releases it, under the lock of the connection
            self._bell.release()

    def wait(self, seconds: float | None) -> bool:
        """Wait until `read` has something to report, for at most `seconds`. Returns whether it has."""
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
        """Send a message. If the call has ended, `read` reports it, not this method."""
        self._connection.send(self, message, is_last=is_last)

    def read(self, wait_seconds: float | None = None) -> list[bytes]:
        """The next messages, at least one; an empty list at the end. Raises `CallFailed`.

        If the call has no time limit of its own, `patience_seconds` limits the wait for these messages.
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
        """End the call; a waiting reader gets `CallFailed` with the code CANCELLED. It may be called twice."""
        self._connection.cancel(self)
