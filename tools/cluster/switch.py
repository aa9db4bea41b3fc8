"""An Ethernet switch in a thread. Its ports are socket pairs, so a frame can reach another guest and nothing else."""

import select
import socket
import threading
from contextlib import suppress

_LARGEST_FRAME = 1 << 16
_POLL_SECONDS = 0.2


class Switch:
    """Joins the guests of one test."""

    def __init__(self) -> None:
        self._ports: dict[bytes, socket.socket] = {}
        self._sockets: list[socket.socket] = []
        self._is_closed = False
        self._thread = threading.Thread(target=self._forward, name="switch", daemon=True)
        self._thread.start()

    def plug(self, mac: str) -> socket.socket:
        """The guest's end of a new cable. It replaces an earlier one with this address."""
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
        ours.setblocking(False)
        self._sockets.append(ours)
        self._ports = self._ports | {bytes.fromhex(mac.replace(":", "")): ours}
        return theirs

    def close(self) -> None:
        """Stop forwarding."""
        self._is_closed = True
        self._thread.join()
        for each in self._sockets:
            each.close()

    def _forward(self) -> None:
        while not self._is_closed:
            ports = self._ports
            for source in select.select(list(ports.values()), [], [], _POLL_SECONDS)[0]:
                with suppress(OSError):
                    _deliver(source.recv(_LARGEST_FRAME), source, ports)


def _deliver(frame: bytes, source: socket.socket, ports: dict[bytes, socket.socket]) -> None:
    """A frame for a guest that is off, or too slow, is lost, as on a real switch."""
    known = ports.get(frame[:6])
    for port in [known] if known else ports.values():
        if port is not source:
            with suppress(OSError):
                port.send(frame)
