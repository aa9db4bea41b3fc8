"""Lets a browser reach a console that runs in a lab, although the lab has its own network.

A socket stays in the network in which it was created. So the command that opens the lab's shell creates one before it enters the
lab, the shell inherits it, and `backstay console` listens on it.
"""

import fcntl
import socket
from collections.abc import Mapping

from backstay import errors

VARIABLE = "LAB_CONSOLE_SOCKET"
"""The number of the inherited file descriptor."""


def open_socket(environment: Mapping[str, str]) -> socket.socket:
    """The socket for a new shell. In the shell of another lab, that is the inherited one."""
    if (inherited := _inherited(environment)) is not None:
        return inherited
    created = socket.socket()
    created.bind(("127.0.0.1", 0))
    return created


def claim_socket(environment: Mapping[str, str]) -> socket.socket | None:
    """The inherited socket, for this process alone; None outside a lab's shell. Raises `ListeningFailed`."""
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
    except KeyError, ValueError, OSError:  # a program in between may have closed it
        return None
