"""Notify systemd that the service is ready, reloading or stopping by sending a datagram to its notification socket."""

import contextlib
import socket
import time
from collections.abc import Mapping

VARIABLE = "NOTIFY_SOCKET"
READY = "READY=1"
STOPPING = "STOPPING=1"
ADDRESSES = "X_BACKSTAY_ADDRESSES"
"""The notification field that reports the server's addresses to its parent process, which is needed if the server chose
its own port. systemd ignores fields that start with `X_`.
"""


def notify(environment: Mapping[str, str], *lines: str) -> bool:
    """Send `lines` to the service manager's notification socket. Return False if no socket is configured or the message
    cannot be sent.
    """
    address = environment.get(VARIABLE, "")
    if not address.startswith(("/", "@")):
        return False
    with (
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as speaker,
        contextlib.suppress(OSError),
    ):
        # A leading @ stands for the null byte of an abstract socket name.
        speaker.sendto("\n".join(lines).encode(), address.replace("@", "\0", 1) if address[0] == "@" else address)
        return True
    return False


def reloading() -> tuple[str, str]:
    """Return the notification lines that announce a reload to systemd, including its start time."""
    return "RELOADING=1", f"MONOTONIC_USEC={time.monotonic_ns() // 1000}"
