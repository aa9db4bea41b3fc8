"""Makes a console that runs in a lab's network namespace reachable from a browser on the host.

A socket remains in the network namespace in which it was created. The command that opens the lab's shell therefore
creates a socket before it enters the lab. The shell inherits the socket, and `backstay console` listens on it.
"""

import fcntl
import socket
from collections.abc import Mapping

from backstay import errors

VARIABLE = "LAB_CONSOLE_SOCKET"
"""The environment variable that contains the file descriptor number of the inherited socket."""


def open_socket(environment: Mapping[str, str]) -> socket.socket:
    """Create the console socket for a new lab shell, or reuse the inherited socket when called from another lab's shell."""
    if (inherited := _inherited(environment)) is not None:
        return inherited
    created = socket.socket()
    created.bind(("127.0.0.1", 0))
    return created


def claim_socket(environment: Mapping[str, str]) -> socket.socket | None:
    """Lock and return the inherited console socket, or return None outside a lab shell. Raises `ListeningFailed` if
    another console is using the socket.
    """
    inherited = _inherited(environment)
    if inherited is None:
        return None
    try:
        fcntl.lockf(inherited, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as problem:
        raise errors.ListeningFailed(
            "another console is already running in this lab shell",
            next_step="stop that console, or open a second shell by running `backstay lab resume` in another terminal",
        ) from problem
    return inherited


def _inherited(environment: Mapping[str, str]) -> socket.socket | None:
    try:
        return socket.socket(fileno=int(environment[VARIABLE]))
    except KeyError, ValueError, OSError:  # An intermediate process may have closed the file descriptor.
        return None
