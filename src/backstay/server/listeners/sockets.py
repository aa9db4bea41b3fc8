"""Open listening sockets, reporting the operating system's error message on failure."""

import contextlib
import os
import socket
import stat

from backstay import errors
from backstay.errors import BackstayError
from backstay.server.listeners.listener import Listener

UNIX_MODE = 0o600
BACKLOG = 4096


def bind(listener: Listener) -> socket.socket:
    """Return a non-blocking socket that listens on the listener's address. Raises `ListeningFailed` on error."""
    if listener.unix_path:
        _remove_stale(listener.unix_path)
        return _listening(listener, socket.AF_UNIX, listener.unix_path)
    try:
        found = socket.getaddrinfo(
            listener.host or None, listener.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )
    except (OSError, UnicodeError) as problem:
        raise _failed(listener, getattr(problem, "strerror", None) or str(problem)) from problem
    family, _, _, _, address = min(found, key=lambda candidate: candidate[0] != socket.AF_INET)
    return _listening(listener, family, address)


def _listening(listener: Listener, family: int, address: object) -> socket.socket:
    listening = socket.socket(family, socket.SOCK_STREAM)
    try:
        if family != socket.AF_UNIX:
            listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            # Accepted connections inherit this option. Without it, the second part of a response could be delayed by 40
            # ms while waiting for the client to acknowledge the first.
            listening.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        listening.bind(address)  # type: ignore[arg-type]  # an address of that family
        if family == socket.AF_UNIX:
            os.chmod(listener.unix_path, UNIX_MODE)
        listening.listen(BACKLOG)
        listening.setblocking(False)
    except OSError as problem:
        listening.close()
        raise _failed(listener, problem.strerror or str(problem)) from problem
    return listening


def _remove_stale(path: str) -> None:
    """Delete a stale Unix socket file on which no process is listening. A server that is killed leaves this file behind."""
    try:
        if not stat.S_ISSOCK(os.lstat(path).st_mode):
            return
    except OSError:
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as client:
        try:
            client.connect(path)
        except ConnectionRefusedError:
            os.unlink(path)
        except OSError:
            return


class SocketFile:
    """A Unix socket file that this process has bound. The file is removed only if no other process has replaced it."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._identity = self._found()

    def remove(self) -> None:
        """Delete the socket file. Call this before closing the socket. Once the socket stops listening, another server
        could replace the file, and its file might then be deleted by mistake.
        """
        if self._identity is not None and self._found() == self._identity:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(self._path)

    def _found(self) -> tuple[int, int] | None:
        try:
            status = os.lstat(self._path)
        except OSError:
            return None
        return status.st_dev, status.st_ino


def _failed(listener: Listener, why: str) -> BackstayError:
    return errors.ListeningFailed(f"the server cannot listen on {listener.where}", where=listener.where, why=why)
