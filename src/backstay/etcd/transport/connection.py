"""A connection that several threads share: their calls, and a thread that reads what the server sends."""

from __future__ import annotations

import contextlib
import select
import socket
import ssl
import threading
import time
from queue import Empty, SimpleQueue

from backstay.etcd.connection_options import ConnectionOptions
from backstay.etcd.grpc_errors import CallFailed, StatusCode
from backstay.etcd.http2.frames import ProtocolError
from backstay.etcd.http2.headers import request_headers
from backstay.etcd.http2.session import Call
from backstay.etcd.timeouts import LEAST_KEEPALIVE_INTERVAL
from backstay.etcd.transport.dialer import Dialed

_READ_BYTES = 256 << 10


class Connection:
    """An HTTP/2 connection to one member.

    If calls are running and the server is silent for the keepalive interval, the client sends a ping. If the server stays
    silent for the keepalive timeout, the connection is lost.
    """

    def __init__(self, dialed: Dialed, options: ConnectionOptions) -> None:
        self._wire, self._session, self._authority = dialed
        self._interval_seconds = max(options.keepalive_interval_seconds, LEAST_KEEPALIVE_INTERVAL)
        self._requires_leader = options.requires_leader
        self._patience_seconds = options.keepalive_timeout_seconds
        self._lock = threading.Lock()
        self._sending = threading.Lock()
        # If the server does not read, sending must not wait forever.
        self._wire.socket.settimeout(self._interval_seconds + self._patience_seconds)
        threading.Thread(target=self._read, name="backstay-connection", daemon=True).start()

    @property
    def is_usable(self) -> bool:
        """Whether the connection accepts new calls."""
        return not self._session.farewell

    def open(self, path: str, *, seconds: float | None, token: str) -> RunningCall:
        """Begin a call that must end within `seconds`."""
        headers = request_headers(
            path,
            self._authority,
            is_tls=self._wire.is_tls,
            seconds=seconds,
            token=token,
            requires_leader=self._requires_leader,
        )
        call = RunningCall(self, headers, seconds)
        with self._lock:
            self._session.begin(call)
        return call

    def send(self, call: RunningCall, message: bytes | None, *, is_last: bool) -> None:
        """Send a message of a call."""
        with self._lock:
            self._session.send(call, message, is_last=is_last)
        self._flush()

    def taken(self, call: RunningCall, size: int) -> None:
        """Note that the caller has taken messages of `size` bytes, so the server may send more."""
        with self._lock:
            self._session.taken(call, size)
        self._flush()

    def cancel(self, call: RunningCall) -> None:
        """End a call."""
        with self._lock:
            self._session.cancel(call)
        self._flush()

    def close(self) -> None:
        """End the connection and its calls. It may be called twice."""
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
            except (OSError, ValueError):  # the reading thread finds out why
                with contextlib.suppress(OSError):
                    self._wire.socket.shutdown(socket.SHUT_RDWR)
                return
            finally:
                self._sending.release()

    def _read(self) -> None:
        why = "the server closed the connection"
        poll = select.poll()
        poll.register(self._wire.socket, select.POLLIN)
        try:
            while True:
                has_pinged = self._session.has_silent_ping
                if not poll.poll(1000 * (self._patience_seconds if has_pinged else self._interval_seconds)):
                    if has_pinged:
                        why = f"the server did not answer a ping within {self._patience_seconds:g} s"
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
        super().__init__(headers)
        self._connection = connection
        self._ends = None if seconds is None else time.monotonic() + seconds
        self._seconds = seconds
        self._arrived: SimpleQueue[list[bytes] | CallFailed | None] = SimpleQueue()
        self._end: list[CallFailed | None] = []

    def deliver(self, messages: list[bytes]) -> None:
        self._arrived.put(messages)

    def finish(self, problem: CallFailed | None) -> None:
        self._arrived.put(problem)

    def write(self, message: bytes, *, is_last: bool = False) -> None:
        """Send a message. If the call has ended, `read` reports it, not this method."""
        self._connection.send(self, message, is_last=is_last)

    def read(self, patience_seconds: float | None = None) -> list[bytes]:
        """The next messages, at least one; an empty list at the end. Raises `CallFailed`.

        If the call has no time limit of its own, `patience_seconds` limits the wait for these messages.
        """
        if self._end:
            return self._at_end()
        left = patience_seconds if self._ends is None else max(0.0, self._ends - time.monotonic())
        try:
            arrived = self._arrived.get(timeout=left)
        except Empty:
            self.cancel()
            seconds = self._seconds or patience_seconds or 0
            raise CallFailed(StatusCode.DEADLINE_EXCEEDED, f"no answer within {seconds:g} s") from None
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
