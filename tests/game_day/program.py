"""The backstay program under test. Each command is a process of its own, forked by `fork_server.py`."""

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import Any

from tests.support.hosts.kubelet import MORTAL

_WAIT_SECONDS = 400


@dataclass(frozen=True)
class Result:
    """The end of a command with `-o json`. `status` is negative after a signal."""

    status: int
    out: str
    err: str

    @property
    def json(self) -> Any:
        return json.loads(self.out.splitlines()[-1]) if self.out else {}

    @property
    def error(self) -> dict[str, Any]:
        """The fields of the error; empty if there was none."""
        lines = [line for line in self.err.splitlines() if line.startswith('{"level": "error"')]
        return json.loads(lines[-1]) if lines else {}


class Process:
    """A command that has started. `wait` must be called."""

    def __init__(self, address: str, request: Mapping[str, object]) -> None:
        self._opened = contextlib.ExitStack()
        directory = Path(self._opened.enter_context(tempfile.TemporaryDirectory()))
        self._out, self._err = directory / "out", directory / "err"
        self._out.touch()
        self._err.touch()
        connection = self._opened.enter_context(socket.socket(socket.AF_UNIX))
        connection.settimeout(_WAIT_SECONDS)
        connection.connect(address)
        connection.sendall(json.dumps({**request, "out": str(self._out), "err": str(self._err)}).encode() + b"\n")
        self._answers = self._opened.enter_context(connection.makefile())
        self._pid = int(self._answers.readline())

    def terminate(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.kill(self._pid, signal.SIGTERM)

    def wait(self) -> Result:
        with self._opened:
            try:
                status = int(self._answers.readline())
            except BaseException:
                os.kill(self._pid, signal.SIGKILL)
                raise
            return Result(status=status, out=self._out.read_text(), err=self._err.read_text())


@dataclass(frozen=True)
class Program:
    address: str

    def start(
        self, words: Sequence[str], environment: Mapping[str, str], clock_offset: timedelta, killed_at_sync: int = 0
    ) -> Process:
        return Process(self.address, _request([*words, "-o", "json"], environment, clock_offset, killed_at_sync))

    def screen(self, words: Sequence[str], environment: Mapping[str, str], clock_offset: timedelta) -> Result:
        """Run a command without `-o json`."""
        return Process(self.address, _request(words, environment, clock_offset, 0)).wait()

    def session(self, environment: Mapping[str, str], clock_offset: timedelta, killed_at_sync: int) -> str:
        """The description of a host for `ssh.py`."""
        request = _request(["--remote-session"], environment, clock_offset, killed_at_sync)
        return json.dumps({**request, "server": self.address})


def _request(
    words: Sequence[str], environment: Mapping[str, str], clock_offset: timedelta, killed_at_sync: int
) -> dict[str, object]:
    return {
        "words": words,
        "environment": environment,
        "clock_offset": clock_offset.total_seconds(),
        "killed_at_sync": killed_at_sync,
    }


@contextlib.contextmanager
def loaded(source: Path) -> Iterator[Program]:
    """The program whose package `backstay` is in the directory `source`."""
    with tempfile.TemporaryDirectory() as directory:
        address = f"{directory}/commands"
        command = [*MORTAL, sys.executable, "-P", str(Path(__file__).with_name("fork_server.py")), address]
        environment = {**os.environ, "PYTHONPATH": str(source)}
        with subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as server:
            try:
                assert server.stdout is not None and server.stdout.readline(), "backstay cannot be imported"
                yield Program(address)
            finally:
                server.kill()
