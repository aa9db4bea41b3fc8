"""Runs a test server either in a child process or on a thread.

A child process behaves as in production, can be killed and keeps gRPC out of the test process. A thread starts within a
few milliseconds once gRPC has been loaded. In both cases the server is ready when `start` returns. The child process
signals readiness using systemd's notify protocol.
"""

import os
import select
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Protocol
lazy import asyncio
lazy from random import SystemRandom

from backstay import errors
from backstay.runtime import file_status
from backstay.runtime.child_processes import python_command, python_environment
lazy from backstay.runtime.clock import SystemClock
lazy from backstay.server import event_loop
lazy from backstay.server.settings import Given, resolve
lazy from backstay.server.startup import OpenedServer, open_server

START_SECONDS = 60.0
"""The startup timeout in seconds. The same amount is added for each GiB of data, which may have to be read from a slow disk."""
STOP_SECONDS = 30.0

_POLL_SECONDS = 0.1
_LAST_LINES = 20
_NOTE_BYTES = 4096
_ADDRESSES = "X_BACKSTAY_ADDRESSES="


class Serving(Protocol):
    """The interface for starting and stopping a test server."""

    def start(self) -> str:
        """Start the server, wait until it is ready and return the address of its first client URL.

        If the server fails to start, raise an error that includes the reason.
        """
        ...

    def stop(self) -> None:
        """Stop the server after in-flight requests have finished. This has no effect if the server has already exited."""
        ...

    def kill(self) -> None:
        """Stop the server immediately."""
        ...

    @property
    def running(self) -> bool:
        """Whether the server is running."""
        ...


class ChildServing:
    """Runs `backstay serve` in a child process, with its output written to the file `log`."""

    def __init__(self, flags: Mapping[str, str], log: Path) -> None:
        given = (f"--{name}={text}" for name, text in flags.items())
        self._command = python_command("backstay.testing.child", "serve", *given)
        self._log = log
        self._data_dir = Path(flags["data-dir"])
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int | None:
        """The process ID of the server, or None if it is not running."""
        return self._process.pid if self._process is not None and self.running else None

    @property
    def running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def start(self) -> str:
        path = self._log.with_name("ready")
        path.unlink(missing_ok=True)
        directory = os.open(path.parent, os.O_PATH | os.O_DIRECTORY)
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as listener:
                # Use a /proc path so that the socket path stays short regardless of the length of the directory's
                # path.
                name = f"/proc/self/fd/{directory}/{path.name}"
                listener.bind(name)
                with self._log.open("ab") as log:
                    self._process = subprocess.Popen(
                        self._command, stdin=subprocess.PIPE, stdout=log, stderr=log,
                        env=python_environment() | {"NOTIFY_SOCKET": name}, pass_fds=(directory,),
                    )  # fmt: skip
                return self._heard(listener, self._process)
        except BaseException:
            self.kill()
            raise
        finally:
            os.close(directory)
            path.unlink(missing_ok=True)

    def _heard(self, listener: socket.socket, process: subprocess.Popen[bytes]) -> str:
        seconds = START_SECONDS * (1 + _data_bytes(self._data_dir) / (1 << 30))
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            ready, _, _ = select.select([listener], [], [], _POLL_SECONDS)
            if ready:
                for line in listener.recv(_NOTE_BYTES).decode().splitlines():
                    if line.startswith(_ADDRESSES):
                        return line.removeprefix(_ADDRESSES).partition(",")[0]
            elif process.poll() is not None:
                break
        ended = process.poll()
        what = (
            f"the process exited with status {ended}"
            if ended is not None
            else f"the server did not become ready within {seconds:.0f} s"
        )
        raise errors.StoreNotStarted(
            "the embedded server failed to start", where=str(self._log), why=f"{what}\n{self._output()}"
        )

    def _output(self) -> str:
        return "\n".join(self._log.read_text(errors="replace").splitlines()[-_LAST_LINES:])

    def wait(self) -> int:
        """Wait up to `STOP_SECONDS` for the process to exit, and return its exit status."""
        if self._process is None:
            raise ValueError("the embedded server is not running")
        return self._process.wait(STOP_SECONDS)

    def stop(self) -> None:
        self._end(signal.SIGTERM)

    def kill(self) -> None:
        self._end(signal.SIGKILL)

    def _end(self, number: signal.Signals) -> None:
        process = self._process
        if process is None:
            return
        process.send_signal(number)
        try:
            process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
        finally:
            assert process.stdin is not None
            process.stdin.close()
        self._process = None


def _data_bytes(data_dir: Path) -> int:
    """Return the size of the database file that the server must read before it is ready."""
    database = data_dir / "member" / "snap" / "db"
    return database.stat().st_size if file_status.exists(database) else 0


class ThreadServing:
    """Runs the embedded server on a thread of the current process. It logs to backstay's loggers through `logging`."""

    def __init__(self, flags: Mapping[str, str]) -> None:
        self._flags = dict(flags)
        self._thread: threading.Thread | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._opened: OpenedServer | None = None
        self._stopping: asyncio.Event | None = None
        self._settled = threading.Event()
        self._failures: list[BaseException] = []
        self._grace = 0.0

    @property
    def running(self) -> bool:
        return self._thread is not None and self._thread.is_alive()

    def start(self) -> str:
        self._settled.clear()
        self._failures.clear()
        self._thread = threading.Thread(target=self._run, name="backstay", daemon=True)
        self._thread.start()
        self._settled.wait()
        if self._failures:
            self._thread.join()
            self._thread = None
            raise self._failures[0]
        assert self._opened is not None
        return self._opened.traffic[0][1]

    def stop(self) -> None:
        self._end(grace_seconds=1.0)

    def kill(self) -> None:
        self._end(grace_seconds=0.0)

    def _end(self, *, grace_seconds: float) -> None:
        thread, loop, stopping = self._thread, self._loop, self._stopping
        if thread is None or loop is None or stopping is None:
            return
        self._grace = grace_seconds
        loop.call_soon_threadsafe(stopping.set)
        thread.join(STOP_SECONDS)
        self._thread = None
        if self._failures:
            raise self._failures[0]

    def _run(self) -> None:
        try:
            event_loop.run(self._serve())
        except BaseException as problem:
            self._failures.append(problem)
        finally:
            self._settled.set()

    async def _serve(self) -> None:
        settings = resolve({name: Given(text, f"--{name}") for name, text in self._flags.items()}).settings
        opened = open_server(settings, clock=SystemClock(), randomness=SystemRandom())
        try:
            await opened.start()
            self._loop, self._stopping, self._opened = asyncio.get_running_loop(), asyncio.Event(), opened
            self._settled.set()
            over = asyncio.ensure_future(opened.wait())
            ended = asyncio.ensure_future(self._stopping.wait())
            await asyncio.wait((over, ended), return_when=asyncio.FIRST_COMPLETED)
            ended.cancel()
            await opened.stop(self._grace)
            await over
        finally:
            self._opened = None
            opened.close()
