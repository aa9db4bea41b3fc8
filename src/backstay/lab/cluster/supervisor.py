"""The lab supervisor, which starts the lab's processes and stops them when it exits.

    python -m backstay.lab.cluster.supervisor DIRECTORY [owned] [inside]

The supervisor creates the lab's Linux namespaces if the kernel permits it, mounts the size-limited disk and runs the
kubelets. `inside` means that it does not create new namespaces. It exits at the configured time limit or on SIGTERM.
With `owned`, it also exits when the process that holds its standard input exits. If the supervisor is killed, a guard
process cleans up (see `process_marks`). The supervisor does not depend on etcd or the grader, so errors in either
cannot stop it.
"""

import contextlib
import json
import os
import select
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from types import FrameType

from backstay.lab.cluster.kubelet import Kubelet
from backstay.lab.cluster.settings import ETCD, LabSettings, read_settings
from backstay.lab.isolation import linux_namespaces, process_marks
from backstay.lab.state.attempt import Beat, write_beat
from backstay.lab.state.directories import LabDirectory, write_whole
from backstay.runtime import file_status
from backstay.runtime.child_processes import python_command

FILE = "supervisor.json"
OPEN_DOOR = "open-door"
"""The name of the file that records when the API server was running while the lab's forbidden etcd key (`watched_key`)
existed. It gets one line per second.
"""
BEAT_SECONDS = 1.0
WARNING_SECONDS = 300.0
TIME_IS_UP, TERMINAL_GONE, ASKED = "its time limit was reached", "its terminal was closed", "paused"

_SLEPT_SECONDS = 30.0
_TOOLS = Path(__file__).resolve().parent.parent / "tools"
_IDLE = "import signal; signal.pause()"


def main(directory: str, *, is_owned: bool, is_inside: bool) -> int:
    """Run the lab until it is stopped or reaches its time limit, and return the exit status."""
    lab_dir = LabDirectory(Path(directory))
    settings = read_settings(lab_dir)
    if settings is None:
        return 1
    ends: list[str] = []

    def end(number: int, frame: FrameType | None) -> None:
        ends.append(ASKED)

    signal.signal(signal.SIGTERM, end)
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    refused = "" if is_inside else linux_namespaces.why_not() or linux_namespaces.enclose()
    disk = lab_dir.host / "var/lib"
    has_disk = _bring_disk(lab_dir, settings, disk)
    with _guard(lab_dir, settings, disk if has_disk else None):
        kubelets = [_kubelet(lab_dir, settings, host) for host in settings.hosts]
        _start_beside(lab_dir, settings)
        _write_state(lab_dir, refused, has_disk)
        why = _wait(lab_dir, settings, ends, is_owned)
        for kubelet in kubelets:
            kubelet.close(kill=False)
        write_beat(lab_dir, Beat(time.time(), why))
    return 0


def _bring_disk(lab_dir: LabDirectory, settings: LabSettings, disk: Path) -> bool:
    """Mount the lab's size-limited disk and restore the files that it contained when the lab last stopped. Returns
    False if the lab has no disk or the mount fails.
    """
    if not settings.disk_mebibytes:
        return False
    disk.mkdir(parents=True, exist_ok=True)
    if not os.path.ismount(disk) and not linux_namespaces.mount_disk(disk, settings.disk_mebibytes):
        return False
    if file_status.is_dir(lab_dir.disk) and not any(disk.iterdir()):
        shutil.copytree(lab_dir.disk, disk, symlinks=True, dirs_exist_ok=True)
    return True


@contextlib.contextmanager
def _guard(lab_dir: LabDirectory, settings: LabSettings, disk: Path | None) -> Iterator[None]:
    """Run a guard process that cleans up the lab when the supervisor exits for any reason."""
    saved = [str(disk), str(lab_dir.disk)] if disk is not None else []
    command = python_command(process_marks.__name__, settings.mark, *saved)
    with subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True) as guard:
        yield
        assert guard.stdin is not None
        guard.stdin.close()
        guard.wait()


def _kubelet(lab_dir: LabDirectory, settings: LabSettings, host: str) -> Kubelet:
    root, behind = lab_dir.host / host, lab_dir.behind / host
    behind.mkdir(parents=True, exist_ok=True)
    return Kubelet(
        root,
        _pod_programs(root, lab_dir, settings),
        behind,
        ports=frozenset(settings.ports.values()),
        environment=_pod_environment(lab_dir, settings),
        look_seconds=settings.look_seconds,
        restart_seconds=(min(1.0, settings.look_seconds), 8.0),
    )


def _pod_programs(root: Path, lab_dir: LabDirectory, settings: LabSettings) -> dict[str, list[str]]:
    """Create symlinks with the real component names under the host's root directory, and return the command for each
    pod. The names matter because `doctor` and `recover` identify processes by name.
    """
    programs = root / "usr/local/bin"
    programs.mkdir(parents=True, exist_ok=True)
    python = str(Path(sys.executable).resolve())
    is_real = settings.engine == ETCD
    targets = {"etcd": settings.programs["etcd"][0] if is_real else python}
    targets |= dict.fromkeys(("kube-apiserver", "kube-controller-manager", "kube-scheduler"), python)
    for name, target in targets.items():
        link = programs / name
        link.unlink(missing_ok=True)
        link.symlink_to(target)
    served = [] if is_real else ["-P", "-m", "backstay", "serve"]
    api_server = ["-I", "-S", str(_TOOLS / "api_server.py"), "founding", f"library={settings.python['PYTHONPATH']}"]
    if settings.watched_key:
        api_server.append(f"watching={settings.watched_key}={lab_dir.behind / OPEN_DOOR}")
    idle = ["-I", "-S", "-c", _IDLE]
    return {
        "etcd": [str(programs / "etcd"), *served],
        "kube-apiserver": [str(programs / "kube-apiserver"), *api_server],
        "kube-controller-manager": [str(programs / "kube-controller-manager"), *idle],
        "kube-scheduler": [str(programs / "kube-scheduler"), *idle],
    }


def _start_beside(lab_dir: LabDirectory, settings: LabSettings) -> None:
    """Start the lab's additional background process, if it has one. The guard process terminates it together with the
    lab's other processes.
    """
    if settings.beside:
        with (lab_dir.behind / "beside.log").open("ab") as log:
            subprocess.Popen(
                [sys.executable, "-P", "-m", settings.beside, str(lab_dir.directory)],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=_pod_environment(lab_dir, settings) | dict(settings.python),
                start_new_session=True,
            ).returncode = 0  # Setting `returncode` prevents Python from warning that the subprocess is still running.


def _pod_environment(lab_dir: LabDirectory, settings: LabSettings) -> dict[str, str]:
    kept = {name: text for name, text in os.environ.items() if name in ("PATH", "HOME", "LANG", "TZ", "TMPDIR")}
    own = {
        process_marks.INSIDE: str(lab_dir.behind),
        process_marks.PROCESS: settings.mark,
        "ETCD_UNSUPPORTED_ARCH": os.uname().machine,
    }
    return {**kept, **own, **(settings.python if settings.engine != ETCD else {})}


def read_supervisor(lab_dir: LabDirectory) -> dict[str, str | int | bool] | None:
    """Return the status that the lab's most recent supervisor process recorded:

    * `pid`: its process ID
    * `room`: its network namespace
    * `refused`: the error if the namespace could not be set up
    * `disk`: whether a disk is mounted
    """
    try:
        stored: dict[str, str | int | bool] = json.loads((lab_dir.behind / FILE).read_bytes())
    except OSError, ValueError:
        return None
    return stored


def _write_state(lab_dir: LabDirectory, refused: str, has_disk: bool) -> None:
    write_beat(lab_dir, Beat(time.time()))
    stored = {
        "pid": os.getpid(),
        "room": "" if refused else linux_namespaces.room_of(),
        "refused": refused,
        "disk": has_disk,
    }
    write_whole(lab_dir.behind / FILE, json.dumps(stored))


def _wait(lab_dir: LabDirectory, settings: LabSettings, ends: list[str], is_owned: bool) -> str:
    """Wait until the lab must stop, and return the reason. Time during which the machine was suspended does not count
    towards the time limit.
    """
    until, last, slept, is_warned = settings.until, time.time(), 0.0, False
    while not ends:
        owner = [sys.stdin] if is_owned else []
        ready, _, _ = select.select(owner, [], [], BEAT_SECONDS)
        if ready and not os.read(sys.stdin.fileno(), 1):
            return TERMINAL_GONE
        now = time.time()
        if now - last > _SLEPT_SECONDS:
            slept += now - last
            until += now - last if until else 0.0
        if until and now > until:
            return TIME_IS_UP
        if until and not is_warned and now > until - WARNING_SECONDS:
            is_warned = True
            ends_at = time.strftime("%H:%M", time.localtime(until))
            text = f"This lab will pause automatically at {ends_at}. Run `lab resume` to continue where you left off.\n"
            with contextlib.suppress(OSError):
                (lab_dir.behind / "notice").write_text(text)
        write_beat(lab_dir, Beat(now, until=until, slept=slept))
        last = now
    return ends[0]


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], is_owned="owned" in sys.argv[2:], is_inside="inside" in sys.argv[2:]))
