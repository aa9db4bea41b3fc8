"""An ordinary user who has only backstay on the PATH, and starts a store by hand."""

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
    """`said` is the output of the last command. The store has `port`, because etcd's usual one is not ours."""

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
        """Run a line, which must end with 0 or one of `statuses`, and must advise nothing that this user lacks."""
        with self._shell(line, subprocess.PIPE) as process:
            self.said = process.communicate(timeout=_SECONDS)[0].decode()
        assert process.returncode in (statuses or (0,)), f"{line}\n{self.said}"
        assert not re.search(r"sudo |systemctl|/etc/kubernetes|kubectl(?!,)|`etcd ", self.said), self.said
        return self.said

    def printed(self, beginning: str) -> str:
        """The command with this `beginning` in the last output."""
        found = re.search(rf"(?:`|^ +|^NEXT: +)({beginning}[^`#\n]*)", self.said, re.MULTILINE)
        assert found, self.said
        return found[1].strip()

    def start(self, line: str) -> None:
        """Run the store in the background, and wait until it listens."""
        self._store = self._shell(f"trap : TERM; {line}", subprocess.DEVNULL)  # the shell ends after the store
        endpoint = Endpoint.parse(f"127.0.0.1:{self.port}")
        assert wait_until(lambda: listens(endpoint), SystemClock(), timeout=_SECONDS), line

    def stop(self) -> None:
        """End the store."""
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
    """A workstation, for as long as the block lasts."""
    with ordinary_user() as user:
        workstation = Workstation(user)
        try:
            yield workstation
        finally:
            workstation.stop()
