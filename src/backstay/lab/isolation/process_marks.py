"""Finds and ends the processes of a lab by a mark in their environment, even if the process that started them is gone.

    BACKSTAY_LAB=DIRECTORY      the process runs in a lab: the learner's shell and everything started in it
    BACKSTAY_LAB_PROCESS=MARK   the process is a server or tool of the lab and ends with it; the learner's editor has no MARK

Only processes with the mark are ever signalled. A pidfd makes sure that the signal reaches the process that was checked.

    python -m ...marks MARK [FROM TO]    waits until its standard input is closed, then ends all processes with MARK,
                                        and copies the directory FROM, which is in memory, to TO

The supervisor of a lab starts this command and holds the other end of its standard input. So no process is left over, however
the supervisor ends.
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
    """The ids of all running processes with this mark, except the calling process."""
    wanted = f"{PROCESS}={mark}".encode()
    for entry in _PROC.iterdir():
        if entry.name.isdigit() and int(entry.name) != os.getpid() and wanted in _environment(int(entry.name)):
            yield int(entry.name)


def end_marked(mark: str) -> int:
    """End all processes with this mark, first with SIGTERM, then with SIGKILL. Returns how many there were."""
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
    """Whether a process in the lab of `directory` listens on this port."""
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
    """Copy `source`, and rename the complete copy to `target`; this replaces an older copy."""
    partial = target.with_name(f"{target.name}.new")
    shutil.rmtree(partial, ignore_errors=True)
    shutil.copytree(source, partial, symlinks=True)
    shutil.rmtree(target, ignore_errors=True)
    partial.rename(target)


def _environment(pid: int) -> list[bytes]:
    try:
        return (_PROC / str(pid) / "environ").read_bytes().split(b"\0")
    except OSError:
        return []  # another user's process, or it has ended


def _holds(entry: Path, sockets: set[str]) -> bool:
    with contextlib.suppress(OSError):
        for path in (entry / "fd").iterdir():
            with contextlib.suppress(OSError):
                if os.readlink(path) in sockets:
                    return True
    return False


def signal_marked(pid: int, mark: str, number: signal.Signals) -> None:
    """Signal exactly this process, if it has the mark."""
    with contextlib.suppress(OSError):
        descriptor = open_process(pid)
        try:
            if f"{PROCESS}={mark}".encode() in _environment(pid):
                send_signal(descriptor, number)
        finally:
            os.close(descriptor)


def _guard(mark: str, saved: list[str]) -> None:
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)  # the guard ends by itself, after all other processes of the lab
    sys.stdin.buffer.read()
    end_marked(mark)
    if saved:
        save_directory(Path(saved[0]), Path(saved[1]))


if __name__ == "__main__":
    _guard(sys.argv[1], sys.argv[2:])
