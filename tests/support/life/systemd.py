"""A mock systemd for a simulated machine, which manages the kubelet and backstay's units.

It applies a service's environment files, capabilities and `ProtectSystem=` read-only mounts. Timers only fire when the
test triggers them.
"""

import shlex
import subprocess
from collections import defaultdict
from collections.abc import Callable, Sequence

from backstay.lab.cluster.kubelet import REQUEST
from tests.support.life.machine import CAPTURED, DISKS, Machine, Screen, eventually, read_screen

UNITS = "/etc/systemd/system"
_KUBELET = "kubelet.service"


class Systemd:
    """A mock systemd for one machine. `note` is called with the output of each service."""

    def __init__(self, machine: Machine, note: Callable[[str], None]) -> None:
        self._machine, self._note = machine, note
        self._active = {_KUBELET}
        self._daemons: dict[str, subprocess.Popen[bytes]] = {}
        self._ends: dict[str, Screen] = {}

    def fire_timers(self) -> None:
        """Run the service of each active timer, and restart any daemons that have exited."""
        for unit in sorted(self._active):
            if unit.endswith(".timer"):
                self._start(unit.replace(".timer", ".service"))
            elif unit in self._daemons and self._daemons[unit].poll() is not None:
                self._stop(unit)
                self._start(unit)

    def stop_daemons(self) -> None:
        for unit in list(self._daemons):
            self._stop(unit)

    def journalctl(self, words: Sequence[str]) -> Screen:
        return Screen(0, "")

    def systemctl(self, words: Sequence[str]) -> Screen:
        verb, *names = (word for word in words if not word.startswith("-"))
        units = [name if "." in name else f"{name}.service" for name in names]
        if verb == "show":
            return Screen(0, "" if "--value" in words else self._show(units[-1]))
        if verb in ("is-active", "is-enabled"):
            return Screen(0 if units[-1] in self._active else 3, "")
        if missing := [unit for unit in units if not self._exists(unit)]:
            return Screen(5, f"Unit {missing[0]} not found.\n")
        for unit in units:
            if verb in ("enable", "disable"):
                self._link(unit, is_enabled=verb == "enable")
            if verb in ("stop", "restart", "disable"):
                self._stop(unit)
            if verb in ("start", "restart", "enable") and not self._start(unit):
                return Screen(1, f"Job for {unit} failed because the control process exited with error code.\n")
        return Screen(0, "")

    def _exists(self, unit: str) -> bool:
        return unit == _KUBELET or self._machine.path(f"{UNITS}/{unit}").exists()

    def _show(self, unit: str) -> str:
        properties = {
            "LoadState": "loaded" if self._exists(unit) else "not-found",
            "ActiveState": "active" if unit in self._active else "inactive",
        }
        if unit in self._ends:
            properties |= {"ExecMainCode": "1", "ExecMainStatus": str(self._ends[unit].status)}
        return "".join(f"{name}={text}\n" for name, text in properties.items())

    def _link(self, unit: str, *, is_enabled: bool) -> None:
        for target in self._settings(unit)["WantedBy"]:
            wants = f"{UNITS}/{target}.wants"
            self._machine.do(f"mkdir -p {wants}; ln -sf ../{unit} {wants}" if is_enabled else f"rm -f {wants}/{unit}")

    def _start(self, unit: str) -> bool:
        """Start a unit and return whether it succeeded."""
        if unit == _KUBELET:
            self._ask_kubelet("start")
        elif unit.endswith(".service") and unit not in self._daemons:
            settings = self._settings(unit)
            if settings["Type"] == ["oneshot"]:
                end = self._ends[unit] = read_screen(self._launch(settings, **CAPTURED))
                self._note(f"{self._machine.name}: {unit} ends with {end.status}\n{end.text}")
                return end.status == 0 or str(end.status) in settings["SuccessExitStatus"]
            with self._machine.path(f"/var/log/{unit}").open("wb") as log:
                self._daemons[unit] = self._launch(settings, **CAPTURED | {"stdout": log})
        self._active.add(unit)
        return True

    def _stop(self, unit: str) -> None:
        self._active.discard(unit)
        if unit == _KUBELET:
            self._ask_kubelet("stop")
        elif daemon := self._daemons.pop(unit, None):
            if daemon.poll() is None:  # nsenter does not forward signals, so signal its child.
                subprocess.run(["pkill", "--parent", str(daemon.pid)], check=False)
            status = daemon.wait()
            self._note(f"{self._machine.name}: {unit} ends with {status}\n{self._machine.do(f'cat /var/log/{unit}')}")

    def _ask_kubelet(self, verb: str) -> None:
        self._machine.write(f"/run/kubelet/{REQUEST}", verb)
        eventually(lambda: not self._machine.path(f"/run/kubelet/{REQUEST}").exists(), "the kubelet does not answer")

    def _settings(self, unit: str) -> defaultdict[str, list[str]]:
        settings = defaultdict(list)
        for line in self._machine.path(f"{UNITS}/{unit}").read_text().replace("\\\n", " ").splitlines():
            name, _, value = line.partition("=")
            if not name.startswith("#"):
                settings[name] += shlex.split(value)
        return settings

    def _launch(self, settings: defaultdict[str, list[str]], **streams: object) -> subprocess.Popen[bytes]:
        files = (self._machine.path(name.lstrip("-")) for name in settings["EnvironmentFile"])
        lines = (line for file in files if file.exists() for line in shlex.split(file.read_text(), comments=True))
        capabilities = "".join(f",+{name.removeprefix('CAP_').lower()}" for name in settings["CapabilityBoundingSet"])
        words = ["setpriv", "--no-new-privs", f"--bounding-set=-all{capabilities}", *settings["ExecStart"]]
        sandbox = ["unshare", "--mount", "sh", "-ec", f'{_sandbox(settings)}; umask 077; exec "$@"', "sh"]
        return self._machine.start([*sandbox, *words], dict(line.split("=", 1) for line in lines), **streams)


def _sandbox(settings: defaultdict[str, list[str]]) -> str:
    """Return shell commands that restrict the write access of a service with `ProtectSystem=strict` to /tmp, /var/tmp
    and the directories listed in its unit.
    """
    state = [f"/var/lib/{name}" for name in settings["StateDirectory"]]
    writable = [*state, *(path.lstrip("-") for path in settings["ReadWritePaths"])]
    steps = [f"mkdir -p -m 700 {path}" for path in state]
    steps += [f"if test -e {path}; then mount --rbind {path} {path}; fi" for path in writable]
    if settings["ProtectSystem"] == ["strict"]:
        protected = (disk for disk in ("/", "/etc", *DISKS) if disk not in (*writable, "/tmp", "/var/tmp"))
        steps += [f"mount -o remount,bind,ro {disk}" for disk in protected]
    return "; ".join(steps)
