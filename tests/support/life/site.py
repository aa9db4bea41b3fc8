"""What the machines of a life share: a private network, the storages, the receiver of alerts, the safe, and the clock.

The clock begins in the past, and jumps. Only backstay has it, so files that have changed get its time before each command.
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
"""Every machine reaches these directories. backstay knows nothing of the safe, unless the user names a file in it."""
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
    """`sources` are directories with a package `backstay`, which each machine has below /opt.

    `script` gets what is typed and shown.
    """

    def __init__(self, directory: Path, sources: dict[str, Path], script: TextIO, opened: contextlib.ExitStack) -> None:
        self.directory, self._script, self._opened = directory, script, opened
        self.machines: dict[str, Machine] = {}
        self.names: set[str] = set()
        """Of all machines that have ever existed."""
        self.systemd: dict[str, Systemd] = {}
        self.alerts: list[Any] = []
        self.safe, self.nas = directory / "safe", directory / "nas"
        self._shared = Path(opened.enter_context(tempfile.TemporaryDirectory()))  # a socket needs a short path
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
        """Add a command to the script."""
        self._script.write(f"{machine.name}$ {line}\n")

    def tell(self, sentence: str) -> None:
        """Add what happens to the script."""
        self._script.write(f"# {self.now:%m-%d %H:%M:%S} {sentence}\n")

    def note(self, text: str) -> None:
        """Add what a program has printed to the script."""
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
        """Put a new identity of age into the safe. Returns its recipient."""
        identity = identity_of(os.urandom(32))
        (self.safe / name).write_text(f"{identity.secret}\n")
        (self.safe / name).chmod(0o600)
        return identity.public

    def boot(self, name: str, number: int) -> Machine:
        """A new machine at the address with this number."""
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
    """Move this thread into a network with nothing but a switch. The threads and processes that it starts are there too."""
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
    """Connect a machine to the switch of the private network."""
    name = machine.name
    number = int(machine.address.rpartition(".")[2])
    _ip(f"link add {name} type veth peer name eth0 netns {machine.pid}", f"link set {name} master switch up")
    link = f"ip link set eth0 address 02:00:00:00:00:{number:02x} up"
    machine.do(f"{link}; ip address add {machine.address}/24 dev eth0; ip route add default via {ADDRESS}")


def unplug(machine: Machine) -> None:
    _ip(f"link delete {machine.name}")


def _ip(*commands: str) -> None:
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)
