"""Start a lab's supervisor process, join its Linux namespaces, and stop it along with any remaining lab processes."""

import os
import signal
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.lab.cluster.settings import read_settings
from backstay.lab.cluster.supervisor import FILE, read_supervisor
from backstay.lab.isolation import linux_namespaces, process_marks
from backstay.lab.state.directories import LabDirectory
from backstay.runtime.child_processes import open_process, send_signal
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until

START_SECONDS = 20.0
STOP_SECONDS = 40.0
_POLL_SECONDS = 0.02
_MODULE = "backstay.lab.cluster.supervisor"


@dataclass(frozen=True, slots=True)
class Supervisor:
    """A running lab supervisor process. `room` is the ID of the lab's network namespace.

    If the kernel refused to create the namespace, `room` is empty and `refused` gives the reason.
    """

    pid: int
    room: str
    refused: str
    has_disk: bool


def find_supervisor(lab_dir: LabDirectory) -> Supervisor | None:
    """Return a lab's supervisor, or None if it is not running."""
    supervisor = read_supervisor(lab_dir)
    if supervisor is None or not _is_it(int(supervisor["pid"]), lab_dir):
        return None
    return Supervisor(
        int(supervisor["pid"]), str(supervisor["room"]), str(supervisor["refused"]), bool(supervisor["disk"])
    )


def start_supervisor(lab_dir: LabDirectory, *, is_owned: bool, is_isolated: bool = True) -> Supervisor:
    """Start the lab's supervisor process and join its Linux namespaces. Raises `LabFailed` on failure.

    If `is_owned` is set, the supervisor exits when the current process does. If `is_isolated` is false, the supervisor
    runs in the current namespaces instead of creating new ones.
    """
    before = read_supervisor(lab_dir)
    is_inside = before is not None and bool(before["room"]) and before["room"] == linux_namespaces.room_of()
    (lab_dir.behind / FILE).unlink(missing_ok=True)
    settings = read_settings(lab_dir)
    assert settings is not None
    words = [*(["owned"] if is_owned else []), *(["inside"] if is_inside or not is_isolated else [])]
    kept = {name: text for name, text in os.environ.items() if not name.startswith("BACKSTAY_")}
    with (lab_dir.behind / "supervisor.log").open("ab") as log:
        process = subprocess.Popen(
            [sys.executable, "-P", "-m", _MODULE, str(lab_dir.directory), *words],
            stdin=subprocess.PIPE if is_owned else subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            env=kept | dict(settings.python),
            start_new_session=True,
        )
    _OWNED.append(process)
    wait_for(lambda: find_supervisor(lab_dir) is not None or process.poll() is not None, START_SECONDS)
    found = find_supervisor(lab_dir)
    if found is None:
        raise errors.LabFailed(
            "the process that runs the lab's servers failed to start",
            where=str(lab_dir.behind / "supervisor.log"),
            why=_tail(lab_dir.behind / "supervisor.log"),
        )
    if found.room and not linux_namespaces.enter(found.pid, found.room):
        stop_supervisor(lab_dir)
        raise errors.LabFailed("this command cannot enter the lab's network namespace", where=str(lab_dir.directory))
    return found


_OWNED: list[subprocess.Popen[bytes]] = []
"""The supervisor processes that this process has started. The references keep their standard input open, because a
supervisor started with `is_owned` exits when that pipe is closed.
"""


def stop_supervisor(lab_dir: LabDirectory) -> bool:
    """Stop a lab's supervisor and any remaining lab processes. Return True if any were running."""
    found = find_supervisor(lab_dir)
    if found is not None:
        descriptor = open_process(found.pid)
        try:
            if _is_it(found.pid, lab_dir):
                send_signal(descriptor, signal.SIGTERM)
                if not wait_for(lambda: not _is_it(found.pid, lab_dir), STOP_SECONDS):
                    send_signal(descriptor, signal.SIGKILL)
        except ProcessLookupError:
            pass
        finally:
            os.close(descriptor)
    settings = read_settings(lab_dir)
    left = process_marks.end_marked(settings.mark) if settings is not None else 0
    return found is not None or left > 0


def wait_for(condition: Callable[[], bool], seconds: float) -> bool:
    """Wait up to `seconds` for `condition` to become true, and return whether it did."""
    return wait_until(condition, SystemClock(), timeout=seconds, interval=_POLL_SECONDS)


def _is_it(pid: int, lab_dir: LabDirectory) -> bool:
    """Check whether `pid` is still the lab's supervisor rather than another process that reused the PID."""
    for process in _OWNED:
        if process.pid == pid:
            process.poll()  # Reap the child if it has exited, so that it does not remain as a zombie.
    try:
        words = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
    except OSError:
        return False
    return _MODULE.encode() in words and str(lab_dir.directory).encode() in words


def _tail(path: Path) -> str:
    try:
        return "\n".join(path.read_text(errors="replace").splitlines()[-10:])
    except OSError:
        return ""
