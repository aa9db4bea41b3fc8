"""The infrastructure shared by the machines in a lifecycle test: a private network, backup storage, an alert receiver,
offline key storage and a simulated clock.

The clock starts in the past and advances in jumps. Only backstay uses it, so recently modified files are given
simulated timestamps before each command.
"""

import contextlib
import ctypes
import os
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, TextIO

from backstay.crypto.key_slots import identity_of
from tests.support.harness import peers
from tests.support.life.machine import Machine, Screen
from tests.support.life.stand_ins import answering, ssh
from tests.support.life.systemd import Systemd
from tests.support.services.alert_servers import web_hook
from tests.support.services.blob_servers import S3Server

SAFE, NAS, SHARE = "/media/safe", "/mnt/nas", "/mnt/share"
"""Directories that are mounted on every machine. `SAFE` represents offline key storage, which backstay only accesses if
the user specifies a file in it.
"""
ADDRESS = "10.9.0.254"
_CLONE_NEWNET = 0x40000000
_PAST = timedelta(days=200)


class Bucket(S3Server):
    HOST = ADDRESS

    @property
    def address(self) -> str:
        return f"{self.location('etcd')}&allow-http=yes"

    def rotate_key(self) -> None:
        self.stop()
        self.SECRET_KEY += "-again"
        self.start_on(self.port)


class Site:
    """The shared environment of the simulated machines.

    `sources` are directories containing a `backstay` package, which are mounted under /opt on each machine. `script`
    receives a transcript of commands and output.
    """

    def __init__(self, directory: Path, sources: dict[str, Path], script: TextIO, opened: contextlib.ExitStack) -> None:
        self.directory, self._script, self._opened = directory, script, opened
        self.machines: dict[str, Machine] = {}
        self.names: set[str] = set()
        """The names of all machines ever booted, including destroyed ones."""
        self.systemd: dict[str, Systemd] = {}
        self.alerts: list[Any] = []
        self.safe, self.nas = directory / "safe", directory / "nas"
        self._shared = Path(opened.enter_context(tempfile.TemporaryDirectory()))  # Unix socket paths must be short.
        self._mounts = {
            "/opt/etcd": peers.newest().etcd.parent,
            "/opt/kube-apiserver": (peers.newest_kubernetes().directory / "kube-apiserver").resolve().parent,
            "/opt/age": peers.tool("age").directory,
            "/opt/site": self._shared,
            SAFE: self.safe,
            NAS: self.nas,
            SHARE: directory / "share",
            **{f"/opt/{name}": source for name, source in sources.items()},
        }
        for path in (SAFE, NAS, SHARE):
            self._mounts[path].mkdir()
        self._shared.chmod(0o755)
        opened.enter_context(private_network())
        self.alert_address = opened.enter_context(web_hook(self.alerts, host=ADDRESS))
        self.bucket = opened.enter_context(Bucket(peers.tool("versitygw"), directory, is_quick=True))
        opened.enter_context(answering(self._shared, self._answer))
        opened.callback(lambda: [self.destroy(machine) for machine in list(self.machines.values())])
        self._booted = 0
        self._offset = -_PAST
        self.wait_until("10:00")

    @property
    def now(self) -> datetime:
        return datetime.now(UTC) + self._offset

    def record(self, machine: Machine, line: str) -> None:
        """Append a command to the transcript."""
        self._script.write(f"{machine.name}$ {line}\n")

    def tell(self, sentence: str) -> None:
        """Append a timestamped event description to the transcript."""
        self._script.write(f"# {self.now:%m-%d %H:%M:%S} {sentence}\n")

    def note(self, text: str) -> None:
        """Append a command's output to the transcript."""
        self._script.writelines(f"#     {line}\n" for line in text.splitlines() if line)

    def wait(self, span: timedelta) -> None:
        self.redate()
        self._offset += span
        new = self._shared / "offset.new"
        new.write_text(str(self._offset.total_seconds()))
        new.replace(self._shared / "offset")

    def wait_until(self, time_of_day: str) -> None:
        hour, minute = map(int, time_of_day.split(":"))
        self.wait((self.now.replace(hour=hour, minute=minute, second=0) - self.now) % timedelta(days=1))

    def redate(self) -> None:
        recently = time.time() - timedelta(days=1).total_seconds()
        disks = [machine.path(disk) for machine in self.machines.values() for disk in ("/var/lib", "/mnt", "/home")]
        for disk in (*disks, self.bucket.data):
            for directory, _, names in os.walk(disk):
                for path in (directory, *(f"{directory}/{name}" for name in names)):
                    with contextlib.suppress(FileNotFoundError):
                        if (changed := os.lstat(path).st_mtime) > recently:
                            moment = changed + self._offset.total_seconds()
                            os.utime(path, (moment, moment), follow_symlinks=False)

    def create_key(self, name: str) -> str:
        """Create an age private key in the offline key storage and return its public key."""
        identity = identity_of(os.urandom(32))
        (self.safe / name).write_text(f"{identity.secret}\n")
        (self.safe / name).chmod(0o600)
        return identity.public

    def boot(self, name: str, number: int) -> Machine:
        """Boot a new machine with the address 10.9.0.`number`."""
        self._booted += 1
        self.names.add(name)
        machine = Machine(name, f"10.9.0.{number}", self.directory / f"machine-{self._booted}", self._mounts)
        self.machines[name], self.systemd[name] = machine, Systemd(machine, self.note)
        plug_in(machine)
        return machine

    def destroy(self, machine: Machine) -> None:
        self.systemd.pop(machine.name).stop_daemons()
        unplug(machine)
        self.machines.pop(machine.name).destroy()

    def _answer(self, machine: str, words: Sequence[str], streams: Sequence[int]) -> Screen:
        program, *arguments = words
        if program == "ssh":
            return ssh(self.machines.values(), arguments, streams)
        return getattr(self.systemd[machine], program)(arguments)


@contextlib.contextmanager
def private_network() -> Iterator[None]:
    """Move this thread into a private network that contains only a bridge. Threads and processes that it starts inherit
    the network.
    """
    libc = ctypes.CDLL(None)
    with open("/proc/thread-self/ns/net") as earlier:
        assert libc.unshare(_CLONE_NEWNET) == 0
        try:
            switch = "link add switch address 02:00:00:00:00:fe up type bridge"
            _ip("link set lo up", switch, f"address add {ADDRESS}/24 dev switch")
            yield
        finally:
            assert libc.setns(earlier.fileno(), _CLONE_NEWNET) == 0


def plug_in(machine: Machine) -> None:
    """Connect a machine to the private network's bridge."""
    name = machine.name
    number = int(machine.address.rpartition(".")[2])
    _ip(f"link add {name} type veth peer name eth0 netns {machine.pid}", f"link set {name} master switch up")
    link = f"ip link set eth0 address 02:00:00:00:00:{number:02x} up"
    machine.do(f"{link}; ip address add {machine.address}/24 dev eth0; ip route add default via {ADDRESS}")


def unplug(machine: Machine) -> None:
    _ip(f"link delete {machine.name}")


def _ip(*commands: str) -> None:
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)
