"""The sockets that a server listens on."""

import socket
from pathlib import Path

from backstay.server.listeners.listener import Listener
from backstay.server.listeners.sockets import SocketFile, bind


def test_a_connection_sends_at_once() -> None:
    """Without the option every answer of the gateway took 44 ms: two pieces, the second held back by Nagle's rule."""
    with bind(Listener(host="127.0.0.1", port=0)) as listening:
        listening.settimeout(5)
        with socket.create_connection(listening.getsockname(), timeout=5):
            connection, _ = listening.accept()
            with connection:
                assert connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)


def test_the_name_of_a_socket_is_removed_only_while_it_is_ours(tmp_path: Path) -> None:
    """A server that ended removed the socket of the one that had taken its place."""
    path = tmp_path / "s"
    listener = Listener(unix_path=str(path))
    with bind(listener):
        own = SocketFile(str(path))
        path.rename(tmp_path / "elsewhere")  # still there, so its number is not given to the next one
        with bind(listener):
            own.remove()
            assert path.exists()
            SocketFile(str(path)).remove()
            assert not path.exists()
