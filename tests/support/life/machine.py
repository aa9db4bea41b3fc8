"""A simulated machine with a separate network, process tree, /etc and disks, built from Linux namespaces. Requires
root.

/var/tmp is on the same disk as etcd's data. The user `admin` can use the real sudo. backstay is installed in a virtual
environment on the machine.
"""

import contextlib
import ctypes
import os
import shlex
import shutil
import subprocess
import sys
import sysconfig
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from tests.support.harness.peers import NOT_FOUND
from tests.support.harness.sandbox import NO_SANDBOX
from tests.support.hosts.kubelet import MORTAL
from tests.support.samples.released_program import ROOT

USER = "admin"
PATH = "/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin"
DISKS = ("/var/lib", "/var/log", "/var/tmp", "/run", "/opt", "/mnt", "/media", "/home", "/tmp", "/usr/local/sbin")
WAIT_SECONDS = 400
_CLONE_NEWPID = 0x20000000
_PYTHON = os.path.realpath(sys.executable)
_PYTHON_HOME = Path(sys.base_prefix).resolve()
_PROGRAMS = Path(__file__).with_name("programs")
_NEEDED = ("unshare", "nsenter", "setpriv", "ip", "sudo", "useradd", "pkill")
_BOOT = """
set -e
hostname {name}; ip link set lo up
mount -t tmpfs none {directory}; cd {directory}
cp -a /etc etc; mount --bind etc /etc
for number in $(seq {count}); do mkdir $number; done
{hold}
for disk in {disks}; do mount -t tmpfs -o mode=755,size=1G none $disk; done
mkdir /var/lib/tmp; mount --bind /var/lib/tmp /var/tmp; mount -t tmpfs none /dev/shm
chmod 1777 /tmp /var/tmp
{attach}
cd /; rm -rf /etc/kubernetes /etc/backstay /etc/systemd/system/* /etc/sudoers.d/* /etc/resolv.conf
mkdir -p /run/systemd/system /run/kubelet /etc/kubernetes/manifests /var/log/pods/kube-system_etcd-{name}_0/etcd
ln -s /var/log/etcd.log /var/log/pods/kube-system_etcd-{name}_0/etcd/0.log
echo {name} > /etc/hostname; tr -d - < /proc/sys/kernel/random/uuid > /etc/machine-id
printf '127.0.0.1 localhost\\n{address} {name}\\n' > /etc/hosts
useradd --create-home --no-log-init --no-user-group {user}
printf 'Defaults secure_path="{path}"\\n{user} ALL=(ALL) NOPASSWD: ALL\\n' > /etc/sudoers
echo up; exec >/dev/null
while :; do sleep 1000 & wait; done
"""
_BACKSTAY = """\
#!/opt/backstay/bin/python
from backstay.__main__ import main
main()
"""


class Screen(NamedTuple):
    """The result of a command. `text` combines stdout and stderr."""

    status: int
    text: str


def require_machines() -> None:
    """Skip the test if simulated machines cannot be booted, for example in a container that may not create namespaces."""
    has_programs = os.geteuid() == 0 and all(shutil.which(program, path=PATH) for program in _NEEDED)
    trial = ["unshare", "--net", "--pid", "--fork", "--mount-proc", "ip", "link", "add", "type", "veth"]
    if not has_programs or subprocess.run(trial, env={**NO_SANDBOX, "PATH": PATH}, check=False).returncode:
        pytest.skip(f"{NOT_FOUND}private machines: they need root, namespaces, sudo, iproute2, procps and util-linux")


def eventually(condition: Callable[[], object], otherwise: str) -> None:
    deadline = time.monotonic() + WAIT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, otherwise
        time.sleep(0.5)


class Machine:
    """A simulated machine that runs from its creation until `destroy` is called. `mounts` maps paths on the machine to
    directories outside it.
    """

    def __init__(
        self, name: str, address: str, directory: Path, mounts: Mapping[str, Path], *, has_kubelet: bool = True
    ) -> None:
        self.name, self.address = name, address
        libraries = {
            "/opt/libraries": Path(sysconfig.get_path("purelib")),
            "/opt/programs": _PROGRAMS,
            "/opt/checkout": ROOT / "src",
        }
        if any(_PYTHON_HOME.is_relative_to(disk) for disk in DISKS):
            libraries[str(_PYTHON_HOME)] = _PYTHON_HOME
        self._process = self._boot(directory, {**libraries, **mounts})
        self.pid = int(Path(f"/proc/{self._process.pid}/task/{self._process.pid}/children").read_text())
        for program in ("systemctl", "journalctl", "ssh"):
            self.write(
                f"/usr/local/sbin/{program}",
                f'#!/bin/sh\nexec {_PYTHON} -IS /opt/programs/stand_in.py "$0" "$@"\n',
                0o755,
            )
        kubelet = f"PYTHONPATH=/opt/checkout:/opt/libraries {_PYTHON} -P /opt/programs/kubelet.py"
        if has_kubelet:
            self.do(f"{kubelet} >/var/log/kubelet.log 2>&1 &")

    def _boot(self, directory: Path, mounts: Mapping[str, Path]) -> subprocess.Popen[bytes]:
        """Boot the machine. External directories are bind-mounted to temporary locations first, because the machine's
        disks may hide them.
        """
        directory.mkdir()
        numbered = list(enumerate(mounts.items(), 1))
        script = _BOOT.format(
            name=self.name,
            address=self.address,
            directory=shlex.quote(str(directory)),
            count=len(mounts),
            hold="\n".join(f"mount --bind {shlex.quote(str(source))} {number}" for number, (_, source) in numbered),
            disks=" ".join(DISKS),
            attach="\n".join(f"mkdir -p {path}; mount -c --bind {number} {path}" for number, (path, _) in numbered),
            user=USER,
            path=PATH,
        )
        unshare = ["unshare", "--net", "--mount", "--pid", "--uts", "--fork", "--mount-proc", "--kill-child"]
        command = [*MORTAL, *unshare, "sh", "-c", script]
        process = subprocess.Popen(
            command, env={**NO_SANDBOX, "PATH": PATH}, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE
        )
        assert process.stdout is not None
        with process.stdout:
            assert process.stdout.readline(), f"{self.name} does not boot"
        return process

    def destroy(self) -> None:
        self._process.kill()
        self._process.wait()

    def install_backstay(self, source: str) -> None:
        """Install backstay from the directory `source` on this machine, replacing any installed version."""
        packages = f"/opt/backstay/lib/python{sysconfig.get_python_version()}/site-packages"
        self.write("/opt/backstay/pyvenv.cfg", f"home = {os.path.dirname(_PYTHON)}\n")
        self.write(f"{packages}/backstay.pth", f"{source}\n/opt/libraries\nimport shifted_clock\n")
        self.write(f"{packages}/shifted_clock.py", (_PROGRAMS / "shifted_clock.py").read_text())
        self.write("/opt/backstay/bin/backstay", _BACKSTAY, 0o755)
        self.do(f"ln -sf {_PYTHON} /opt/backstay/bin/python && ln -sf /opt/backstay/bin/backstay /usr/local/sbin")

    def path(self, path: str) -> Path:
        """Return the path through which the test can access a file on the machine."""
        return Path(f"/proc/{self.pid}/root{path}")

    def write(self, path: str, content: str | bytes, mode: int = 0o644) -> None:
        """Replace a file atomically, so that the kubelet cannot read a partial file."""
        file = self.path(path)
        file.parent.mkdir(parents=True, exist_ok=True)
        new = file.with_name(f".{file.name}")
        new.write_bytes(content.encode() if isinstance(content, str) else content)
        new.chmod(mode)
        new.replace(file)

    def start(self, words: Sequence[str], variables: Mapping[str, str], **streams: Any) -> subprocess.Popen[bytes]:
        """Start a command on the machine as root."""
        entry = ["nsenter", f"--target={self.pid}", "--net", "--mount", "--pid", "--uts"]
        return subprocess.Popen(
            [*entry, *words], env={**NO_SANDBOX, "PATH": PATH, "LANG": "C.UTF-8", **variables}, **streams
        )

    def start_daemon(self, words: Sequence[str], variables: Mapping[str, str], **more: Any) -> subprocess.Popen[bytes]:
        """Start a command on the machine and return its process, so that it can be signalled directly.

        The `start` method cannot be used for this, because it returns the nsenter process, which forks to enter the PID
        namespace.
        """
        entry = ["nsenter", f"--target={self.pid}", "--net", "--mount", "--uts"]
        libc = ctypes.CDLL(None)
        with open("/proc/self/ns/pid") as own, open(f"/proc/{self.pid}/ns/pid") as inner:
            assert libc.setns(inner.fileno(), _CLONE_NEWPID) == 0
            try:
                return subprocess.Popen([*entry, *words], env={"PATH": PATH, **variables}, **more)
            finally:
                assert libc.setns(own.fileno(), _CLONE_NEWPID) == 0

    def log_in(self, line: str, variables: Mapping[str, str], **streams: Any) -> subprocess.Popen[bytes]:
        """Start a command line in the `admin` user's shell."""
        login = ["setpriv", f"--reuid={USER}", "--regid=users", "--init-groups", "env", f"--chdir=/home/{USER}"]
        return self.start([*login, "bash", "-c", line], {"HOME": f"/home/{USER}", "USER": USER, **variables}, **streams)

    def do(self, line: str) -> str:
        """Run a shell command as root, assert that it succeeds and return its output."""
        screen = read_screen(self.start(["sh", "-ec", line], {}, **CAPTURED))
        assert screen.status == 0, f"{self.name}# {line}\n{screen.text}"
        return screen.text


CAPTURED = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}


def process_tree(pid: int) -> list[int]:
    """Return the PIDs of a process started by the test and all of its descendants."""
    children = []
    with contextlib.suppress(OSError):  # The process may have just exited.
        for thread in Path(f"/proc/{pid}/task").iterdir():
            children += (thread / "children").read_text().split()
    return [pid, *(descendant for child in children for descendant in process_tree(int(child)))]


def read_screen(process: subprocess.Popen[bytes]) -> Screen:
    """Wait for a process started with the `CAPTURED` streams, and return its exit status and output."""
    try:
        printed, _ = process.communicate(timeout=WAIT_SECONDS)
    finally:
        process.kill()
    return Screen(process.returncode, printed.decode(errors="replace"))
