"""Notifies systemd that a service is ready, reloads or stops, with a datagram to its socket."""

import contextlib
import socket
import time
from collections.abc import Mapping

VARIABLE = "NOTIFY_SOCKET"
READY = "READY=1"
STOPPING = "STOPPING=1"
ADDRESSES = "X_BACKSTAY_ADDRESSES"
"""The name of the line that tells a parent process the server's addresses, because the server may have chosen its port itself.
systemd ignores names that begin with `X_`."""


def notify(environment: Mapping[str, str], *lines: str) -> bool:
    """Send `lines` to the process that started this process. Returns False if that process does not listen."""
    address = environment.get(VARIABLE, "")
    if not address.startswith(("/", "@")):
        return False
    with (
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as speaker,
        contextlib.suppress(OSError),
    ):
        # A leading @ means the zero byte of an abstract socket name.
        speaker.sendto("\n".join(lines).encode(), address.replace("@", "\0", 1) if address[0] == "@" else address)
        return True
    return False


def reloading() -> tuple[str, str]:
    """The lines that announce a reload, with its start time for systemd."""
    return "RELOADING=1", f"MONOTONIC_USEC={time.monotonic_ns() // 1000}"
