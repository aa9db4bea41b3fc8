"""Loads the modules of backstay once, and forks a process for each command line. `program.py` is its client.

    python fork_server.py SOCKET

It may run with the source of an earlier release, so it imports nothing from `tests`.
"""

import contextlib
import gc
import importlib
import itertools
import json
import os
import pkgutil
import signal
import socket
import sys
from datetime import UTC, datetime, timedelta
from functools import partialmethod
from pathlib import Path
from typing import Any, NoReturn

import backstay
from backstay.__main__ import main
from backstay.host import LocalHost
from backstay.host.systemd import Systemd
from backstay.runtime.clock import SystemClock

_UNUSED = tuple(f"backstay.{name}" for name in ("console", "lab", "server", "testing", "cli.commands.ctl"))


def load_modules() -> None:
    """Load what the commands need, so that a forked process has it."""
    for module in pkgutil.walk_packages(backstay.__path__, "backstay."):
        if not module.name.startswith(_UNUSED):
            with contextlib.suppress(ImportError):  # of an optional library
                importlib.import_module(module.name)
    gc.freeze()


def serve(address: str) -> NoReturn:
    """Each connection sends a request as one line of JSON, and gets two lines: the process id, and the exit status."""
    load_modules()
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    with socket.create_server(address, family=socket.AF_UNIX) as server:
        os.write(1, b"\n")
        while True:
            with server.accept()[0] as connection:
                if not os.fork():
                    _supervise(connection)


def _supervise(connection: socket.socket) -> NoReturn:
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    request = json.loads(connection.makefile().readline())
    pid = os.fork()
    if not pid:
        _run(request)
    with contextlib.suppress(OSError):
        connection.sendall(b"%d\n" % pid)
        connection.sendall(b"%d\n" % os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
    os._exit(0)


def _run(request: dict[str, Any]) -> NoReturn:
    """Become a command on the host of the request: with its name, its clock and its systemd."""
    os.dup2(os.open(request.get("in", os.devnull), os.O_RDONLY), 0)
    os.dup2(os.open(request["out"], os.O_WRONLY), 1)
    os.dup2(os.open(request["err"], os.O_WRONLY), 2)
    os.chdir(request["environment"]["HOME"])
    os.environ.update(request["environment"])
    root = Path(os.environ["BACKSTAY_HOST_ROOT"])
    socket.gethostname = lambda: root.name
    SystemClock.now = lambda _: datetime.now(UTC) + timedelta(seconds=request["clock_offset"])
    LocalHost.__init__ = partialmethod(LocalHost.__init__, units=Systemd(root / "usr/bin/systemctl"))
    if "GAME_DAY_IS_LARGE" in os.environ and (unread := sys.modules.get("backstay.recover.sources.unread_backup")):
        unread.READ_AT_ONCE_BYTES = 0
    syncs = itertools.count(1)

    def sync(descriptor: int) -> None:
        """No case cuts the power, so a sync is only a place to be killed at."""
        if next(syncs) == request["killed_at_sync"]:
            signal.raise_signal(signal.SIGKILL)

    os.fsync = sync
    sys.argv = ["backstay", *request["words"]]
    main()


if __name__ == "__main__":
    serve(sys.argv[1])
