"""Simulates an unprivileged user who has only backstay on the PATH and starts the embedded server manually."""

import os
import re
import shutil
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from backstay.etcd.connection_options import Endpoint
from backstay.resolve.clusters import listens
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from tests.support.commands.ordinary_user import OrdinaryUser, ordinary_user

_SHELL = shutil.which("bash") or "/bin/sh"
_SECONDS = 120


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


class Workstation:
    """A test machine with an unprivileged user.

    * `said`: the output of the last command.
    * `port`: a free port for the embedded server, because tests must not use etcd's default port.
    """

    def __init__(self, user: OrdinaryUser) -> None:
        self.user = user
        self.home = user.home
        self.port = free_port()
        self.said = ""
        self._store: subprocess.Popen[bytes] | None = None
        program = user.home / "bin/backstay"
        program.parent.mkdir()
        program.write_text(f"#!{user.python}\nfrom backstay.__main__ import main\nmain()\n")
        program.chmod(0o755)
        user.environment |= {"PATH": str(program.parent), "PYTHONPYCACHEPREFIX": str(user.home / "bytecode")}

    def type(self, line: str, *statuses: int) -> str:
        """Run a shell command and return its output. Assert that the exit status is in `statuses` (0 by default), and
        that the output does not suggest tools that are unavailable to this user.
        """
        with self._shell(line, subprocess.PIPE) as process:
            self.said = process.communicate(timeout=_SECONDS)[0].decode()
        assert process.returncode in (statuses or (0,)), f"{line}\n{self.said}"
        assert not re.search(r"sudo |systemctl|/etc/kubernetes|kubectl(?!,)|`etcd ", self.said), self.said
        return self.said

    def printed(self, beginning: str) -> str:
        """Return the command in the last output that starts with `beginning`."""
        found = re.search(rf"(?:`|^ +|^NEXT: +)({beginning}[^`#\n]*)", self.said, re.MULTILINE)
        assert found, self.said
        return found[1].strip()

    def start(self, line: str) -> None:
        """Start the embedded server in the background and wait until it is listening."""
        # The trap keeps the shell alive until the server has exited.
        self._store = self._shell(f"trap : TERM; {line}", subprocess.DEVNULL)
        endpoint = Endpoint.parse(f"127.0.0.1:{self.port}")
        assert wait_until(lambda: listens(endpoint), SystemClock(), timeout=_SECONDS), line

    def stop(self) -> None:
        """Stop the embedded server."""
        if self._store is not None:
            with suppress(ProcessLookupError):
                os.killpg(self._store.pid, signal.SIGTERM)
            self._store.wait(_SECONDS)
            self._store = None

    def _shell(self, line: str, output: int) -> subprocess.Popen[bytes]:
        return subprocess.Popen(
            [_SHELL, "-c", line],
            env=self.user.environment,
            cwd=self.home,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            start_new_session=True,
            **self.user.become,
        )


@contextmanager
def new_workstation() -> Iterator[Workstation]:
    """Yield a workstation, and stop its embedded server when the block exits."""
    with ordinary_user() as user:
        workstation = Workstation(user)
        try:
            yield workstation
        finally:
            workstation.stop()
