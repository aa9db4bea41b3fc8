"""The server for `programs/stand_in.py`, which handles a simulated machine's calls to `systemctl`, `journalctl` and `ssh`."""

import contextlib
import json
import os
import socket
import socketserver
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path

from tests.support.life.machine import Machine, Screen

Answer = Callable[[str, Sequence[str], Sequence[int]], Screen]
"""A handler for a mock command. It receives the machine name, the command line and the caller's three standard streams."""


@contextlib.contextmanager
def answering(shared: Path, answer: Answer) -> Iterator[None]:
    """Handle mock commands on a socket in the directory `shared`, which each machine mounts at /opt/site."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            request, streams, _, _ = socket.recv_fds(self.request, 1 << 16, 3)
            call = json.loads(request)
            try:
                screen = answer(call["machine"], call["words"], streams)
                with open(streams[2 if screen.status else 1], "wb", closefd=False) as stream:
                    stream.write(screen.text.encode())
            except BrokenPipeError:
                return
            finally:
                for descriptor in streams:
                    os.close(descriptor)
            with contextlib.suppress(BrokenPipeError):
                self.request.sendall(b"%d" % screen.status)

    address = shared / "programs.sock"
    with socketserver.ThreadingUnixStreamServer(str(address), Handler) as server:
        address.chmod(0o777)
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


def ssh(machines: Iterable[Machine], arguments: Sequence[str], streams: Sequence[int]) -> Screen:
    """Handle an `ssh` call by running its command as the `admin` user on one of `machines`."""
    name, *line = arguments[arguments.index("--") + 1 :] if "--" in arguments else arguments
    target = next((each for each in machines if name in (each.name, each.address)), None)
    if target is None:
        return Screen(255, f"ssh: connect to host {name} port 22: No route to host\n")
    session = target.log_in(" ".join(line), {}, stdin=streams[0], stdout=streams[1], stderr=streams[2])
    return Screen(session.wait(), "")
