"""A control-plane host with a real etcd, for tests that prevent etcd from starting, diagnose it with `doctor` and apply
the suggested repair.

    with Scene(tmp_path, peer) as scene:        # stopped, with 95 keys and a backup of 90 of them
        scene.tell("--quota-backend-bytes=8G")  # add a flag to etcd's manifest
        scene.start()                           # wait until etcd exits or a timeout expires
        scene.doctor()                          # the output of `backstay doctor -o json`
        scene.type(command)                     # run a suggested command on this host
"""

import json
import os
import re
import shutil
import subprocess
import sys
import threading
import time
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from backstay.errors import BackstayError
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.hosts.three_hosts import command
from tests.support.incidents.busy_machine import judged, timed_reads
from tests.support.incidents.doctor_units import files_of
from tests.support.incidents.recoveries import fill, save

KEYS, SAVED = 95, 90
LOGS = "/var/log/pods/kube-system_etcd-cp1_0123456789abcdef/etcd"
ENDS_SECONDS = 6.0
COMMAND_SECONDS = 120
SKIPPED = "clock,space,quota,sync-latency"
"""The `doctor` checks to skip because their results depend on the test machine."""


class Scene:
    """A single-host etcd failure scenario. `plane` is the simulated host, which runs without an API server or controllers."""

    def __init__(self, place: Path, peer: Peer, *, flags: tuple[str, ...] = ()) -> None:
        self.root = place / "host"
        self.peer = peer
        self.flags = list(flags)
        self.plane = ControlPlane(self.root, peer, starts=False)
        for name in ("kube-apiserver", "kube-controller-manager", "kube-scheduler"):
            (self.plane.manifests / f"{name}.yaml").unlink()
        self.plane._authority.private_key_pem.write_to_path(str(self.plane.path(f"{PKI}/etcd/ca.key")))
        self.backup = self.root / "var/lib/backstay/snapshots/etcd.db"
        self.backup.parent.mkdir(parents=True)
        self.is_mended = threading.Event()
        self.strangers: list[subprocess.Popen[bytes]] = []

    def __enter__(self) -> Self:
        self.plane.__enter__()
        self.tell(*self.flags)
        self.plane.kubelet.go_on()
        self.wait_serving()
        fill(self.plane, SAVED)
        save(self.plane, self.backup)
        fill(self.plane, KEYS)
        self.stop()
        self.log.unlink()
        logs = self.plane.path(LOGS)
        logs.mkdir(parents=True)
        (logs / "0.log").symlink_to(self.log)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.is_mended.set()
        for each in self.strangers:
            each.kill()
            each.wait()
        self.plane.__exit__(kind, problem, trace)

    @property
    def log(self) -> Path:
        """The path of etcd's log file."""
        return self.root / "etcd.log"

    @property
    def data(self) -> Path:
        """etcd's data directory."""
        return self.plane.data

    def tell(self, *flags: str, without: str = "", replace: tuple[str, str] | None = None) -> None:
        """Rewrite etcd's manifest, adding `flags`, removing the flags that start with `without` and applying the
        substitution `replace`.
        """
        command = [each for each in self.plane.etcd_command(*flags) if not without or not each.startswith(without)]
        if replace is not None:
            command = [each.replace(*replace) for each in command]
        self.plane.write_manifest("etcd", command)

    def use(self, peer: Peer) -> None:
        """Switch to another etcd release for subsequent starts."""
        self.plane.peer = self.peer = peer
        program = self.root / "usr/local/bin/etcd"
        program.unlink()
        program.symlink_to(peer.etcd)
        self.tell(*self.flags)

    def run_through(self, *words: str) -> None:
        """Start etcd through the wrapper command `words`. The etcd binary is copied to a location where any user can
        execute it.
        """
        program = self.root / "opt/etcd"
        program.parent.mkdir()
        shutil.copy(self.peer.etcd, program)
        self.plane.kubelet._programs["etcd"] = [*words, str(program)]  # type: ignore[index]

    def start(self, seconds: float = ENDS_SECONDS) -> None:
        """Resume the kubelet and wait until etcd has started and exited, or until `seconds` have passed."""
        self.plane.kubelet.go_on()
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            time.sleep(0.1)
            if self.log.exists() and self.log.stat().st_size and self.plane.kubelet.process("etcd") is None:
                return

    def stop(self) -> None:
        """Stop etcd gracefully and pause the kubelet so that it is not restarted."""
        self.plane.kubelet.pause()
        self.plane.kubelet.stop_all()

    def doctor(self, *options: str) -> dict[str, Any]:
        """Run `doctor` and return its JSON report."""
        _, out, err = command(
            self.plane, "doctor", "--quiet", "-o", "json", "--skip", SKIPPED, *options, etcd=self.peer.etcd
        )
        assert out, err
        said: dict[str, Any] = json.loads(out)
        return said

    def fix(self, *options: str) -> dict[str, Any]:
        """Run `doctor --fix --yes` and return its JSON report. If `doctor` blames high latency and the test's own reads
        were also slow, that diagnosis is removed from the report.
        """
        with timed_reads(self.plane.client):
            return judged(self.doctor("--fix", *options, "--yes"))

    def files(self) -> dict[Path, object]:
        """Return the file system state that a repair may change. For configuration files, this is the content, owner
        and mode. For data directories, it is the name, owner and mode.
        """
        # Skip regular files, because etcd creates and deletes some while it starts.
        found = {path: path.lstat() for path in self.data.rglob("*") if path.is_dir()}
        directories = {path: (status.st_mode, status.st_uid, status.st_gid) for path, status in found.items()}
        return {**files_of(self.root / "etc"), **directories, self.data: self.data.stat()[:1] + self.data.stat()[4:6]}

    def type(self, printed: str) -> subprocess.CompletedProcess[str]:
        """Run a command suggested by `doctor` on this host, with `--yes`."""
        return type_on(self.plane, printed)

    def wait_serving(self) -> None:
        """Wait until etcd is serving requests."""
        self.plane.wait_for(lambda: self.count() >= 0, "etcd does not serve")

    def count(self) -> int:
        """Return the number of keys that etcd serves under /registry/, or -1 if the request fails."""
        try:
            with self.plane.client() as client:
                return client.kv.range(b"/registry/", range_end=b"/registry0", count_only=True).count
        except BackstayError:
            return -1

    def empty(self) -> None:
        """Replace the data directory with an empty one."""
        shutil.rmtree(self.data)
        self.data.mkdir(mode=0o700)


def type_on(plane: ControlPlane, printed: str) -> subprocess.CompletedProcess[str]:
    """Run a suggested command line against the host `plane`, adding `--yes` where confirmation is needed."""
    line = printed.partition("   #")[0].replace("sudo ", "")
    line = re.sub(r"\bbackstay recover\b", f"backstay recover --yes --etcd {plane.peer.etcd}", line)
    line = re.sub(r"(?<![\w/.-])backstay (?=[a-z])", f"{sys.executable} -m backstay ", line)
    line = line.replace("doctor --fix", "doctor --fix --yes")
    environment = os.environ | {"BACKSTAY_HOST_ROOT": str(plane.root)}
    return subprocess.run(
        ["sh", "-c", line], env=environment, capture_output=True, text=True, timeout=COMMAND_SECONDS, check=False
    )
