"""Finds and terminates a lab's processes by a marker in their environment, even if their parent has exited.

    BACKSTAY_LAB=DIRECTORY      set for the learner's shell and everything that is started from it
    BACKSTAY_LAB_PROCESS=MARK   set for servers and tools that must stop with the lab, but not for the learner's editor

Only processes with the marker are signalled. A pidfd ensures that the signal reaches the process that was checked.

    python -m backstay.lab.isolation.process_marks MARK [FROM TO]

This command waits until its standard input is closed, terminates all processes with MARK and copies the in-memory
directory FROM to TO. The lab supervisor starts the command and holds the other end of its standard input, so the
processes are cleaned up however the supervisor exits.
"""

import contextlib
import os
import shutil
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

from backstay.runtime.child_processes import open_process, send_signal
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import poll

INSIDE = "BACKSTAY_LAB"
PROCESS = "BACKSTAY_LAB_PROCESS"
STOP_SECONDS = 8.0
KILL_SECONDS = 120.0

_PROC = Path("/proc")
_LISTENS = "0A"
_POLL_SECONDS = 0.05


def marked(mark: str) -> Iterator[int]:
    """Yield the PIDs of running processes that have this marker in their environment, excluding the calling process."""
    wanted = f"{PROCESS}={mark}".encode()
    for entry in _PROC.iterdir():
        if entry.name.isdigit() and int(entry.name) != os.getpid() and wanted in _environment(int(entry.name)):
            yield int(entry.name)


def end_marked(mark: str) -> int:
    """Terminate all processes that have this marker, first with SIGTERM and then with SIGKILL. Returns the number of
    processes found.
    """
    signalled: set[int] = set()
    for elapsed in poll(SystemClock(), timeout=STOP_SECONDS + KILL_SECONDS, interval=_POLL_SECONDS):
        running = set(marked(mark))
        if not running:
            break
        for pid in running:
            if elapsed > STOP_SECONDS:
                signal_marked(pid, mark, signal.SIGKILL)
            elif pid not in signalled:
                signal_marked(pid, mark, signal.SIGTERM)
        signalled |= running
    return len(signalled)


def belongs_to_lab(port: int, directory: str) -> bool:
    """Check whether a process in the lab at `directory` is listening on `port`."""
    sockets = set()
    for table in ("tcp", "tcp6"):
        with contextlib.suppress(OSError):
            for row in (_PROC / "net" / table).read_text("ascii").splitlines()[1:]:
                columns = row.split()
                if columns[3] == _LISTENS and int(columns[1].rpartition(":")[2], 16) == port:
                    sockets.add(f"socket:[{columns[9]}]")
    wanted = f"{INSIDE}={directory}".encode()
    return bool(sockets) and any(
        wanted in _environment(int(entry.name)) and _holds(entry, sockets)
        for entry in _PROC.iterdir()
        if entry.name.isdigit()
    )


def save_directory(source: Path, target: Path) -> None:
    """Copy `source` to a temporary directory and then rename it to `target`, replacing any previous copy."""
    partial = target.with_name(f"{target.name}.new")
    shutil.rmtree(partial, ignore_errors=True)
    shutil.copytree(source, partial, symlinks=True)
    shutil.rmtree(target, ignore_errors=True)
    partial.rename(target)


def _environment(pid: int) -> list[bytes]:
    try:
        return (_PROC / str(pid) / "environ").read_bytes().split(b"\0")
    except OSError:
        return []  # The process belongs to another user or has exited.


def _holds(entry: Path, sockets: set[str]) -> bool:
    with contextlib.suppress(OSError):
        for path in (entry / "fd").iterdir():
            with contextlib.suppress(OSError):
                if os.readlink(path) in sockets:
                    return True
    return False


def signal_marked(pid: int, mark: str, number: signal.Signals) -> None:
    """Send a signal to a process if it has the marker, using a pidfd to guard against PID reuse."""
    with contextlib.suppress(OSError):
        descriptor = open_process(pid)
        try:
            if f"{PROCESS}={mark}".encode() in _environment(pid):
                send_signal(descriptor, number)
        finally:
            os.close(descriptor)


def _guard(mark: str, saved: list[str]) -> None:
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        # Ignore termination signals because the guard process must outlive the lab's other processes.
        signal.signal(number, signal.SIG_IGN)
    sys.stdin.buffer.read()
    end_marked(mark)
    if saved:
        save_directory(Path(saved[0]), Path(saved[1]))


if __name__ == "__main__":
    _guard(sys.argv[1], sys.argv[2:])
