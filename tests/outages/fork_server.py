"""Runs each `backstay` of the machines in a forked process, because loading its modules takes longer than most commands.

The program on a machine is `CLIENT`. The forked process takes over its namespaces, user, variables and streams. It also saves the
JSON form of what it shows, because a screen lacks the code of its cause.
"""

import contextlib
import ctypes
import json
import os
import signal
import socket
import struct
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NoReturn

from backstay.__main__ import main
from backstay.cli.context import Call
from tests.game_day.fork_server import load_modules
from tests.support.incidents.without_causes import without_causes

SOCKETS, SHOWN = "/opt/commands", "shown.json"
"""The directory in which a machine has the socket, and the file in its /opt/site that gets the JSON."""
WITHOUT_CAUSES = "--without-causes"
"""This word in a command line switches the rules for causes off, on that machine."""
CLIENT = f"""\
#!{os.path.realpath(sys.executable)} -IS
import _socket, os, sys
server = _socket.socket(_socket.AF_UNIX, _socket.SOCK_SEQPACKET)
server.connect("{SOCKETS}/socket")
request = "\\0".join([os.getcwd(), *map("=".join, os.environ.items()), "", *sys.argv])
streams = b"".join(number.to_bytes(4, sys.byteorder) for number in range(3))
server.sendmsg([request.encode()], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, streams)])
sys.exit(int(server.recv(8) or 255))
"""


@contextlib.contextmanager
def serving() -> Iterator[Path]:
    """Start the server. Returns the directory with its socket."""
    with tempfile.TemporaryDirectory() as directory:
        command = ["setpriv", "--pdeathsig", "KILL", sys.executable, "-m", __name__, directory]
        root = Path(__file__).parents[2]
        variables = {"PATH": os.defpath, "LANG": "C.UTF-8"}
        with subprocess.Popen(
            command, cwd=root, env=variables, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE
        ) as server:
            try:
                assert server.stdout is not None and server.stdout.readline(), "backstay cannot be imported"
                yield Path(directory)
            finally:
                server.kill()


def _serve(directory: Path) -> NoReturn:
    load_modules()
    Call.show = _also_saving(Call.show)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as server:
        server.bind(str(directory / "socket"))
        server.listen()
        directory.chmod(0o755)
        (directory / "socket").chmod(0o777)
        os.write(1, b"\n")
        while True:
            with server.accept()[0] as connection:
                if not os.fork():
                    _supervise(connection)


def _supervise(connection: socket.socket) -> NoReturn:
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    request, streams, _, _ = socket.recv_fds(connection, 1 << 16, 3)
    client, user, group = struct.unpack("3i", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
    for kind in ("net", "uts", "pid", "mnt"):
        with open(f"/proc/{client}/ns/{kind}") as namespace:
            assert ctypes.CDLL(None).setns(namespace.fileno(), 0) == 0
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
        os.close(stream)
    if not (pid := os.fork()):
        os.setgroups([group])
        os.setgid(group)
        os.setuid(user)
        _run(request.decode())
    with contextlib.suppress(OSError):
        connection.sendall(b"%d" % (os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) % 256))
    os._exit(0)


def _run(request: str) -> NoReturn:
    setting, _, words = request.partition("\0\0")
    directory, *variables = setting.split("\0")
    os.chdir(directory)
    os.environ.clear()
    os.environ.update(variable.split("=", 1) for variable in variables)
    typed = words.split("\0")
    sys.argv = [word for word in typed if word != WITHOUT_CAUSES]
    with without_causes() if WITHOUT_CAUSES in typed else contextlib.nullcontext():
        main()


def _also_saving(show: Callable[..., None]) -> Callable[..., None]:
    def save_and_show(call: Call, value: object, *more: Any) -> None:
        Path("/opt/site", SHOWN).write_text(json.dumps(value, default=str))
        show(call, value, *more)

    return save_and_show


if __name__ == "__main__":
    _serve(Path(sys.argv[1]))
