"""A running guest. The host talks to the agent in it over a serial line, one line of JSON for each command and each answer."""

import base64
import itertools
import json
import os
import shlex
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Sequence
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from tools.cluster.hypervisor import Devices, Hypervisor
from tools.cluster.switch import Switch

WAIT_SECONDS = 900.0
"""For a boot, a command or a state. Only a broken test waits so long."""
_CONFINED = (
    "setpriv", "--pdeathsig", "KILL", "unshare", "--net", "--pid", "--fork", "--kill-child", "sh", "-c", '"$@"; exit', "sh",
)  # fmt: skip
"""The hypervisor has no network of the host, and all its processes end with ours. As process 1, it could not abort."""
_PAUSE_SECONDS = 3.0
_PIECE_BYTES = 2000
"""The serial line of user-mode Linux may stall after a request of more than 4 kB."""
_BOOTED = 0
"""The number of the answer with which the agent says that it runs."""


class GuestFailed(Exception):
    """A guest has ended, did not answer, or a command in it has failed."""


class KernelPanic(GuestFailed):
    """The kernel of a guest has crashed. User-mode Linux does that about once an hour, so the work is worth a second try."""


@dataclass(frozen=True, slots=True)
class Result:
    """What a command has printed, and how it ended."""

    script: str
    status: int
    out: str
    err: str

    @property
    def text(self) -> str:
        """Both streams."""
        return self.err + self.out

    def __str__(self) -> str:
        return f"$ {self.script}\n{self.text}[status {self.status}]"


class Guest:
    """The host `cpN` with the address 10.0.0.N. It writes to `disks`; `place` gets its console and a log of all commands."""

    def __init__(
        self, number: int, disks: Sequence[Path], place: Path, *, hypervisor: Hypervisor, kernel: Path, switch: Switch
    ) -> None:
        self.name, self.address = f"cp{number}", f"10.0.0.{number}"
        self.disks, self.place = list(disks), place
        self._mac = f"02:00:00:00:00:{number:02x}"
        self._hypervisor, self._kernel, self._switch = hypervisor, kernel, switch
        self._numbers = itertools.count(_BOOTED + 1)
        self._waiting: dict[int, tuple[str, Future[Result]]] = {}
        self._sending = threading.Lock()
        self._process: subprocess.Popen[bytes] | None = None
        self._begun = time.monotonic()

    @property
    def is_on(self) -> bool:
        """Whether the guest runs."""
        return self._process is not None and self._process.poll() is None

    @property
    def has_panicked(self) -> bool:
        """Whether the kernel has crashed."""
        return b"Kernel panic" in (self.place / "console.log").read_bytes()

    def power_on(self, *parameters: str) -> None:
        """Start to boot, with these parameters for the kernel. The first command waits until the guest is up."""
        self._booted = self._expect(_BOOTED, "(boot)")
        self._serial, serial = socket.socketpair()
        with serial, self._switch.plug(self._mac) as cable, (self.place / "console.log").open("ab") as console:
            devices = Devices(self.disks, serial.fileno(), cable.fileno(), self._mac)
            identity = (f"systemd.hostname={self.name}", f"agent.address={self.address}")
            self._process = subprocess.Popen(
                [*_CONFINED, *self._hypervisor.command(self._kernel, devices, (*identity, *parameters), self.place)],
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=console,
                pass_fds=(devices.serial, devices.network),
                env=os.environ | {"TMPDIR": "/dev/shm"},  # where user-mode Linux keeps its memory
                start_new_session=True,
            )
        self._reader = threading.Thread(target=self._read_answers, name=self.name, daemon=True)
        self._reader.start()

    def power_off(self) -> None:
        """Pull the plug: what the guest has not written to its disks is lost."""
        if self._process is None:
            return
        with suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()
        self._process = None
        self._reader.join()
        self._serial.close()

    def shut_down(self) -> None:
        """End all programs in order, write everything to the disks, and power off."""
        self.check("guest-halt")
        self.power_off()

    def reboot(self) -> None:
        """Let systemd stop everything, as `reboot` does, and start to boot again."""
        assert self._process is not None, "the guest is off"
        self.start("systemctl poweroff")
        self._process.wait(WAIT_SECONDS)
        self.power_off()
        self.power_on()

    def start(self, script: str) -> Future[Result]:
        """Begin `script` in root's bash, in /root."""
        self._booted.result(WAIT_SECONDS)
        number = next(self._numbers)
        answer = self._expect(number, script)
        with self._sending:
            self._serial.sendall(json.dumps({"number": number, "script": script}).encode() + b"\n")
        return answer

    def run(self, script: str) -> Result:
        """Run `script` to its end, whatever its status."""
        return self.start(script).result(WAIT_SECONDS)

    def check(self, script: str) -> str:
        """The standard output of `script`, every line of which must succeed."""
        result = self.run(f"set -e; {script}")
        if result.status != 0:
            raise GuestFailed(f"{self.name}: {result}")
        return result.out

    def until(self, script: str, seconds: float = WAIT_SECONDS) -> str:
        """Repeat `script` until it succeeds; returns its standard output."""
        deadline = time.monotonic() + seconds
        while (result := self.run(script)).status != 0:
            if time.monotonic() > deadline:
                raise GuestFailed(f"{self.name}: still failing after {seconds:.0f} s: {result}")
            time.sleep(_PAUSE_SECONDS)
        return result.out

    def read(self, path: str) -> bytes:
        """A small file of the guest."""
        return base64.b64decode(self.check(f"base64 -w0 {shlex.quote(path)}"))

    def write(self, path: str, content: bytes | str) -> None:
        """Create a small file in the guest, and its directory."""
        data, file = content.encode() if isinstance(content, str) else content, shlex.quote(path)
        self.check("mkdir -p /run/pieces; : >/run/pieces/file")
        for start in range(0, len(data), _PIECE_BYTES):
            self.check(
                f"base64 -d >>/run/pieces/file <<<{base64.b64encode(data[start : start + _PIECE_BYTES]).decode()}"
            )
        self.check(f"mkdir -p $(dirname {file}); cat /run/pieces/file >{file}")

    def _expect(self, number: int, script: str) -> Future[Result]:
        answer = Future[Result]()
        self._waiting[number] = script, answer
        return answer

    def _read_answers(self) -> None:
        with suppress(ConnectionError), self._serial.makefile("rb") as lines:
            for line in lines:
                if line.endswith(b"\n"):  # a power cut may have torn the last one
                    self._answer(**json.loads(line))
        failure = KernelPanic if self.has_panicked else GuestFailed
        while self._waiting:
            script, answer = self._waiting.popitem()[1]
            answer.set_exception(failure(f"{self.name} ended during `{script}`: see {self.place / 'console.log'}"))

    def _answer(self, number: int, status: int, out: str, err: str) -> None:
        script, answer = self._waiting.pop(number)
        result = Result(script[:2000], status, out, err)
        with (self.place / "commands.log").open("a") as log:
            log.write(f"{result} after {time.monotonic() - self._begun:.0f} s\n")
        answer.set_result(result)
