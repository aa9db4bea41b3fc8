"""Stands in for the systemd of a machine, for services that run all the time.

It has drop-ins, masks, `User=`, `Type=notify` with its timeout, `Restart=always`, and a journal. Like the real one, it reads a
unit at `daemon-reload`, and a file of variables at each start.
"""

import contextlib
import os
import shlex
import signal
import socket
import subprocess
import threading
import time
from collections import defaultdict
from collections.abc import Sequence
from datetime import UTC, datetime
from itertools import pairwise

from tests.outages.daemon import start_daemon
from tests.support.life.machine import Machine, Screen, eventually

UNITS, PACKAGED_UNITS = "/etc/systemd/system", "/usr/lib/systemd/system"
_START_SECONDS, _STOP_SECONDS = 90, 10
_TICK_SECONDS = 0.3


class Service:
    """One unit. `state` is its ActiveState, and `ends` counts the processes that have ended."""

    def __init__(self, machine: Machine, name: str) -> None:
        self._machine, self.name = machine, name
        self.state, self.result, self.restarts, self.ends = "inactive", "success", 0, 0
        self.journal: list[str] = []
        self._process: subprocess.Popen[bytes] | None = None
        self._last_status = 0
        self._supervisor: threading.Thread | None = None
        self._is_stopping, self._is_pause_over = threading.Event(), threading.Event()
        self.reload()

    @property
    def process(self) -> subprocess.Popen[bytes] | None:
        return self._process if self._process is not None and self._process.poll() is None else None

    @property
    def is_wanted(self) -> bool:
        """Whether the service runs, or will be started again."""
        return self._supervisor is not None

    def reload(self) -> None:
        own, packaged = (self._machine.path(f"{directory}/{self.name}") for directory in (UNITS, PACKAGED_UNITS))
        self.is_masked = own.is_symlink() and os.readlink(own) == os.devnull
        drop_ins = sorted(self._machine.path(f"{UNITS}/{self.name}.d").glob("*.conf"))
        settings: dict[str, list[str]] = defaultdict(list)
        for file in (own if own.is_file() else packaged, *drop_ins):
            for line in file.read_text().replace("\\\n", " ").splitlines():
                name, _, value = line.partition("=")
                settings[name] = [*settings[name], value] if value else []
        self._settings = settings

    def start(self, *, waits: bool) -> Screen:
        if self.is_masked:
            return Screen(1, f"Failed to start {self.name}: Unit {self.name} is masked.\n")
        if "!/" in self._settings["AssertPathExists"]:
            return Screen(1, f"Assertion failed on job for {self.name}.\n")
        ends = self.ends
        if self._supervisor is None:
            self.state, self.restarts = "activating", 0
            self._is_stopping.clear()
            self._supervisor = threading.Thread(target=self._supervise, daemon=True)
            self._supervisor.start()
        if waits:
            eventually(lambda: self.state != "activating" or self.ends > ends, f"the start of {self.name} never ends")
            if self._notifies and self.state != "active":  # any other unit has started, however soon its process ends
                return Screen(1, f"Job for {self.name} failed because the control process exited with error code.\n")
        return Screen(0, "")

    def stop(self, *, kills: bool = False) -> None:
        if (supervisor := self._supervisor) is not None:
            self._is_stopping.set()
            self.end_pause()
            if kills and (process := self.process) is not None:
                process.kill()
            supervisor.join()
            self._supervisor = None

    def end_pause(self) -> None:
        """Skip the rest of RestartSec=, or else the next one."""
        self._is_pause_over.set()

    def properties(self) -> dict[str, object]:
        between = "start" if self.process is not None else "auto-restart"
        return {
            "LoadState": "masked" if self.is_masked else "loaded",
            "ActiveState": self.state,
            "SubState": {"active": "running", "activating": between}.get(self.state, "dead"),
            "Result": self.result,
            "NRestarts": self.restarts,
            "ExecMainCode": (os.CLD_KILLED if self._last_status < 0 else os.CLD_EXITED) if self.ends else 0,
            "ExecMainStatus": abs(self._last_status),
        }

    @property
    def _notifies(self) -> bool:
        return self._last("Type", "simple") == "notify"

    def _supervise(self) -> None:
        while True:
            self._run_once()
            self._is_pause_over.wait(float(self._last("RestartSec", "0.1")))
            self._is_pause_over.clear()
            if self._is_stopping.is_set():
                break
            self.restarts += 1
            self._log(f"{self.name}: Scheduled restart job, restart counter is at {self.restarts}.")
        self._log(f"Stopped {self.name}.")
        self.state = "inactive"

    def _run_once(self) -> None:
        self._log(f"Starting {self.name}...")
        address = f"/run/notify-{self.name}"
        self._machine.path(address).unlink(missing_ok=True)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notices:
            notices.bind(str(self._machine.path(address)))
            notices.settimeout(_TICK_SECONDS)
            self._machine.path(address).chmod(0o777)
            process = self._process = self._launch(address)
            has_timed_out = self._watch(process, notices)
        if self._is_stopping.is_set():
            self._log(f"Stopping {self.name}...")
        elif has_timed_out:
            self._log(f"{self.name}: start operation timed out. Terminating.")
        self._note_end(_end(process), has_timed_out=has_timed_out)

    def _watch(self, process: subprocess.Popen[bytes], notices: socket.socket) -> bool:
        """Wait until the process ends or must be ended. Returns whether its start has timed out."""
        is_ready = not self._notifies
        waits_for_connection = self._last("TimeoutStartSec", "") == "infinity"
        deadline = time.monotonic() + _START_SECONDS
        while process.poll() is None and not self._is_stopping.is_set():
            if is_ready and self.state != "active":
                self.state = "active"
                self._log(f"Started {self.name}.")
            if not is_ready and not waits_for_connection and time.monotonic() > deadline:
                return True
            with contextlib.suppress(TimeoutError):
                is_ready |= b"READY=1" in notices.recv(4096)
        return False

    def _note_end(self, status: int, *, has_timed_out: bool) -> None:
        self._last_status, self.result = status, "success"
        if status not in (0, -signal.SIGTERM):
            self.result, code = ("signal", "killed") if status < 0 else ("exit-code", "exited")
            self._log(f"{self.name}: Main process exited, code={code}, status={abs(status)}/FAILURE")
        if has_timed_out:
            self.result = "timeout"
        if self.result != "success":
            self._log(f"{self.name}: Failed with result '{self.result}'.")
        self.state = "activating"
        self.ends += 1

    def _launch(self, notify_socket: str) -> subprocess.Popen[bytes]:
        files = (self._machine.path(name.lstrip("-")) for name in self._settings["EnvironmentFile"])
        texts = [*self._settings["Environment"], *(file.read_text() for file in files if file.exists())]
        variables = dict(word.split("=", 1) for text in texts for word in shlex.split(text, comments=True))
        for name in " ".join(self._settings["UnsetEnvironment"]).split():
            variables.pop(name, None)
        user, words = self._last("User", "root"), shlex.split(self._last("ExecStart", ""))
        program = os.path.basename(words[0])
        return start_daemon(
            self._machine,
            f"exec setpriv --reuid={user} --regid={user} --init-groups {shlex.join(words)}",
            {**variables, "NOTIFY_SOCKET": notify_socket},
            f"/system.slice/{self.name}",
            lambda line: self._log(line, program),
        )

    def _last(self, name: str, default: str) -> str:
        return (self._settings[name] or [default])[-1]

    def _log(self, line: str, program: str = "systemd") -> None:
        self.journal.append(f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S%z} {self._machine.name} {program}[1]: {line}\n")


class Systemd:
    """`services` has the packaged units of the machine, by their names without `.service`."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        units = sorted(machine.path(PACKAGED_UNITS).iterdir())
        self.services = {unit.stem: Service(machine, unit.name) for unit in units}

    def journalctl(self, words: Sequence[str]) -> Screen:
        options = _options_of(words)
        service = self.services.get(options.get("--unit", options.get("-u", "")).removesuffix(".service"))
        count = int(options.get("--lines", options.get("-n", "1000")))
        return Screen(0, "".join(service.journal[-count:]) if service is not None else "")

    def systemctl(self, words: Sequence[str]) -> Screen:
        verb, *names = (word.removesuffix(".service") for word in words if not word.startswith("-"))
        if verb == "show":
            return Screen(0, self._show(names[-1], words))
        if missing := [name for name in names if name not in self.services]:
            return Screen(5, f"Unit {missing[0]}.service not found.\n")
        services = [self.services[name] for name in names]
        if verb in ("mask", "unmask"):
            self._machine.do(f"{'ln -s /dev/null' if verb == 'mask' else 'rm -f'} {UNITS}/{services[0].name}")
        if verb in ("daemon-reload", "mask", "unmask"):
            for service in self.services.values():
                service.reload()
        for service in services:
            if verb in ("stop", "restart"):
                service.stop()
            if verb in ("start", "restart") and (screen := service.start(waits="--no-block" not in words)).status:
                return screen
        return Screen(0, "")

    def _show(self, name: str, words: Sequence[str]) -> str:
        service = self.services.get(name)
        properties = service.properties() if service else {"LoadState": "not-found", "ActiveState": "inactive"}
        wanted = _options_of(words).get("--property", ",".join(properties)).split(",")
        form = "{1}\n" if "--value" in words else "{0}={1}\n"
        return "".join(form.format(key, properties.get(key, "")) for key in wanted)


def _options_of(words: Sequence[str]) -> dict[str, str]:
    long = dict(word.split("=", 1) for word in words if "=" in word)
    return long | {word: value for word, value in pairwise(words) if word in ("-u", "-n")}


def _end(process: subprocess.Popen[bytes]) -> int:
    """End a process as systemd does, and return its status."""
    process.terminate()
    process.send_signal(signal.SIGCONT)
    with contextlib.suppress(subprocess.TimeoutExpired):
        process.wait(_STOP_SECONDS)
    process.kill()
    return process.wait()
