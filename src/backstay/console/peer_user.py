"""Identifies the local user who owns the other end of a loopback TCP connection."""

import socket
import sys
from pathlib import Path

_SOCKETS = Path("/proc/net/tcp")
_LOCAL = 1
_REMOTE = 2
_UID = 7


def peer_uid(peer: tuple[str, int], own: tuple[str, int]) -> int | None:
    """Return the ID of the local user who owns the client end of an IPv4 connection, or None if the kernel does not
    list the socket. `peer` is the client's address, and `own` is the server's.
    """
    try:
        lines = _SOCKETS.read_text(encoding="ascii").splitlines()[1:]
    except OSError:
        return None
    for fields in map(str.split, lines):
        if fields[_LOCAL] == _as_listed(peer) and fields[_REMOTE] == _as_listed(own):
            return int(fields[_UID])
    return None


def _as_listed(address: tuple[str, int]) -> str:
    host, port = address
    return f"{int.from_bytes(socket.inet_aton(host), sys.byteorder):08X}:{port:04X}"
