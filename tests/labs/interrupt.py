"""Interrupts a lab in every way, as an ordinary user, and prints after each what is left. Started by `test_interruptions`.

It has a network and a disk of its own, as a kernel has them that lets nobody make others inside: so the lab's servers listen
where this process sees them, and the disk can be full without a neighbour.
"""

import ctypes
import json
import os
import pty
import signal
import subprocess
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent))

from kernel import be_alone  # type: ignore[import-not-found]  # beside this file

from backstay.errors import BackstayError
from backstay.lab.cluster.launcher import find_supervisor, wait_for
from backstay.lab.current import Current
from backstay.lab.definition import load
from backstay.lab.isolation import linux_namespaces, process_marks
from backstay.lab.lifecycle import Practice, Start
from backstay.lab.shell import shell_environment
from backstay.lab.state.attempt import now
from backstay.lab.state.directories import labs_directory
from backstay.telemetry import SilentProgress

DISK_MEBIBYTES = 1500
"""Room for a second lab, and for the reserve of the first one's running etcd."""
_DAY = 86_400
_REMOUNT = 32 | 2 | 4
"""With the flags that the disk has: no programs for others, no devices."""
_ON_A_TERMINAL = (
    "import fcntl, os, sys, termios; os.setsid(); fcntl.ioctl(0, termios.TIOCSCTTY, 0); "
    "os.execv(sys.executable, [sys.executable, '-m', 'backstay', 'lab', 'resume'])"
)


def listening() -> list[str]:
    """The addresses on which anybody listens, as `ss -ltn` shows them."""
    rows = [row.split() for table in ("tcp", "tcp6") for row in Path(f"/proc/net/{table}").read_text().splitlines()[1:]]
    return sorted(row[1] for row in rows if row[3] == "0A")


def tell(step: str, practice: Practice, mark: str, **more: object) -> None:
    """What runs, and what a learner finds; nothing may run, and everything be there."""
    gone = wait_for(lambda: not any(process_marks.marked(mark)) and not listening(), 20)
    current = practice.current()
    assert current is not None
    said = {
        "step": step,
        "is_gone": gone,
        "listening": listening(),
        "why": current.interrupted,
        "seconds": current.attempt.spent,
        "notes": (current.place.host / "notes/mine").read_text(),
        "hints": current.attempt.hints,
        **more,
    }
    sys.stdout.write(json.dumps(said) + "\n")


def close_terminal(practice: Practice, current: Current) -> None:
    """Go on in a terminal, and kill what runs in it, as whoever closes its window."""
    ours, theirs = pty.openpty()
    command = [sys.executable, "-c", _ON_A_TERMINAL]
    with subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs) as terminal:
        os.close(theirs)
        said = b""
        while b"] $ " not in said:  # the prompt of the lab's shell
            said += os.read(ours, 4096)
        assert find_supervisor(current.place) is not None
        terminal.kill()
    os.close(ours)
    wait_for(lambda: find_supervisor(current.place) is None, 40)


def let_a_day_pass(current: Current) -> None:
    """Everything that the lab has written becomes a day older."""
    for path in current.place.directory.rglob("*"):
        if path.is_file() and not path.is_symlink():
            at = path.stat().st_mtime - _DAY
            os.utime(path, (at, at))
    current.attempt.began -= _DAY
    for event in current.attempt.events:
        event.at -= _DAY
    current.keep()


def resize(disk: Path, options: str) -> None:
    """Let the disk have another size."""
    done = ctypes.CDLL(None, use_errno=True).mount(b"tmpfs", bytes(disk), b"tmpfs", _REMOUNT, options.encode())
    assert done == 0, os.strerror(ctypes.get_errno())


def main() -> None:
    be_alone(others=True)
    home = Path(os.environ["HOME"])
    disk = home / ".local/state"
    disk.mkdir(parents=True, exist_ok=True)
    before = {*os.listdir(home), ".local"}
    assert linux_namespaces.mount_disk(disk, DISK_MEBIBYTES)
    Path("/proc/sys/user/max_user_namespaces").write_text("0")
    practice = Practice(labs_directory(os.environ), os.environ)
    start = Start(until=now() + 600)
    current, supervisor = practice.begin(load("exam"), start, SilentProgress())
    mark = current.settings.mark
    (current.place.host / "notes/mine").write_text("the port is in the manifest")
    practice.hint(current)
    current.attempt.began -= 100  # so much is on the clock, to be kept
    current.keep()
    os.kill(supervisor.pid, signal.SIGKILL)
    tell("killed supervisor", practice, mark)

    close_terminal(practice, current)
    tell("killed terminal", practice, mark)

    practice.resume(Start(until=now() + 2))
    wait_for(lambda: find_supervisor(current.place) is None, 40)
    tell("time was up", practice, mark)

    current, _ = practice.resume(start)
    held = practice.check(current).held
    practice.pause()
    paused = practice.current()
    assert paused is not None
    let_a_day_pass(paused)
    tell("paused", practice, mark)
    current, _ = practice.resume(start)
    assert practice.check(current).held == held

    with practice.place.held():
        try:
            practice.begin(load("namespace"), start, SilentProgress())
        except BackstayError as problem:
            sys.stderr.write(f"{problem}\n")
        else:
            raise AssertionError("two terminals have begun a lab at once")
    environment = shell_environment(current.lab, current.place, current.settings, os.environ)
    typed = [current.place.behind / "bin/lab", "start", "namespace", "--yes", "--no-shell"]  # in the shell of the first
    subprocess.run(typed, env=environment, cwd=current.place.host, check=True, stdout=subprocess.DEVNULL)
    assert not any(process_marks.marked(mark)), "the first lab runs beside the second"
    other = practice.current()
    assert other is not None and other.lab.name == "namespace" and list(practice.left()) == ["exam"]
    current, supervisor = practice.resume(start, "exam")
    assert not any(process_marks.marked(other.settings.mark)), "the second lab runs beside the first"

    status = os.statvfs(disk)
    resize(disk, f"size={(status.f_blocks - status.f_bfree) * status.f_frsize}")
    practice.hint(current)
    not_saved = current.not_saved
    os.kill(supervisor.pid, signal.SIGKILL)
    wait_for(lambda: not any(process_marks.marked(mark)), 20)
    refused = ""
    try:
        practice.resume(start)
    except BackstayError as problem:
        refused = str(problem)
    resize(disk, f"size={DISK_MEBIBYTES}m")
    tell("full disk", practice, mark, not_saved=not_saved, refused=refused)

    current, _ = practice.resume(start)
    assert current.scene().wait_settled(20) and current.scene().api_server_status() == 200
    practice.clean()
    assert (current.place.host / "notes/mine").exists()
    assert not listening() and not any(process_marks.marked(mark))
    assert set(os.listdir(home)) <= before, "a lab writes below its state directory alone"


if __name__ == "__main__":
    main()
