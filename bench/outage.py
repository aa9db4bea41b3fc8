"""The outage after a lost data directory, beside the same recovery by hand: `python -m bench.outage [--write]`.

etcd is real. The kubelet and the API server are the stand-ins of the tests, because the real ones would add the same seconds to
both sides. Needs the peers of `make peers`, and six times the largest store in free space.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import astuple, dataclass
from pathlib import Path
from statistics import median
from subprocess import PIPE

from backstay.host.api_server_readiness import readiness
from bench import stores, surroundings
from bench.busy_day import RUNS_A_DAY, BusyDay
from bench.cells import OURS, remove
from bench.document import publish
from bench.files import SIZES
from bench.measure import run
from bench.stores import Store
from tests.support.backups.protected_host import ProtectedHost
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane

READING_SECONDS = 10
INTRODUCTION = f"""## Recovery time

In this benchmark, etcd's data directory has been lost and the kubelet has started an empty etcd. Each recovery is timed until the
API server is ready.

* *Manual* is a script that performs no checks and does not pause. It moves the manifests aside, runs `etcdutl snapshot restore`
  on an unencrypted snapshot, and moves the manifests back.
* `recover --yes` reads from an encrypted repository whose newest backup has passed a restore test.
* *After "yes"* is the time from the operator's confirmation of the plan until the API server is ready. It does not include the
  {READING_SECONDS} seconds allowed for reading the plan.
* *Plan* is the run time of `recover --plan`.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Round:
    """Seconds."""

    by_hand: float
    unattended: float
    after_yes: float
    plan: float


class Outage:
    """One control plane with `store` as its data."""

    def __init__(self, plane: ControlPlane, store: Store) -> None:
        self._plane = plane
        self._store = store
        self._keys = store.live_keys
        self._backups = plane.root.with_name("backups")
        self._host = ProtectedHost(plane, self._backups)
        self._host.environment["PATH"] = str(plane.peer.etcd.parent)

    def measure(self) -> Round:
        """Recover by hand, back up, and then lose the data and recover with backstay, twice from the same backup."""
        self._lose_data()
        by_hand = self._recover_by_hand()
        self._back_up()
        with self._taken_back():
            self._lose_data()
            plan = run([*OURS, "recover", "--plan"], self._host.environment).seconds
            unattended = self._recover(is_read=False)
        self._lose_data()
        return Round(by_hand=by_hand, unattended=unattended, after_yes=self._recover(is_read=True), plan=plan)

    def measure_day(self, day: BusyDay) -> tuple[float, float]:
        """The seconds of `recover --yes` from a backup alone, and with the changes of a `day` after it."""
        self._lose_data()
        self._recover_by_hand()
        self._back_up()
        with self._taken_back():
            self._lose_data()
            alone = self._recover(is_read=False)
        self._keys += day.store_batches(self._host.environment, RUNS_A_DAY)
        self._lose_data()
        return alone, self._recover(is_read=False)

    def _back_up(self) -> None:
        self._host.configure(archives=False)
        with self._host.config.open("a") as config:
            config.write('maintain = true\nkeep_changes = "7d"\n')  # as `config init` does
        run([*OURS, "run", "--once"], self._host.environment)

    @contextmanager
    def _taken_back(self) -> Iterator[None]:
        """Afterwards, neither the host nor the repository knows of a recovery in the block."""
        before = shutil.copytree(self._backups, self._backups.with_suffix(".before"))
        yield
        old_data = self._plane.data.parent.glob("*.before-recover-*")
        for each in (self._backups, self._plane.path("/var/lib/backstay"), *old_data):
            remove(each)
        before.rename(self._backups)

    def _lose_data(self) -> None:
        self._stop()
        remove(self._plane.data)
        self._plane.data.mkdir(mode=0o700)
        self._start()
        os.sync()

    def _recover_by_hand(self) -> float:
        plane = self._plane
        began = time.monotonic()
        self._stop()
        shutil.rmtree(plane.data)
        member = [
            f"--name={plane.name}",
            f"--initial-cluster={plane.name}={plane.peer_url}",
            f"--initial-advertise-peer-urls={plane.peer_url}",
        ]
        restore = [plane.peer.etcdutl or "etcdutl", "snapshot", "restore", self._store.path]
        run([*restore, "--data-dir", plane.data, *member])
        self._start()
        return time.monotonic() - began

    def _recover(self, *, is_read: bool) -> float:
        plane = self._plane
        command = [
            *OURS,
            "recover",
            *([] if is_read else ["--yes"]),
            "--cluster-name",
            plane.name,
            "--quiet",
            "-o",
            "json",
        ]
        began = time.monotonic()
        used = sum(os.times()[2:4])
        with subprocess.Popen(command, env=self._host.environment, stdin=PIPE, stdout=PIPE, stderr=PIPE) as process:
            if is_read:
                _read_and_confirm(process)
                began = time.monotonic()
            plane.wait_for(lambda: process.poll() is not None or self._is_stopped(), "nothing was stopped")
            plane.wait_for(lambda: process.poll() is not None or readiness(plane.ports.api_server) == 200, "not ready")
            seconds = time.monotonic() - began
            printed, problem = process.communicate()
        assert process.returncode == 0, problem
        report = json.loads(printed[printed.index(b"{") :])
        assert (report["proof"], report["keys"]) == ("quarantine", self._keys), report
        used = sum(os.times()[2:4]) - used
        print(
            f"seconds of the steps: {report['seconds']}; processor seconds of all that has ended: {used:.1f}",
            file=sys.stderr,
        )
        return seconds

    def _stop(self) -> None:
        for manifest in self._plane.manifests.iterdir():
            manifest.unlink()
        self._plane.wait_for(self._is_stopped, "the control plane does not stop")

    def _start(self) -> None:
        self._plane.write_manifests()
        self._plane.wait_ready()

    def _is_stopped(self) -> bool:
        return not any(map(self._plane.kubelet.process, self._plane.commands()))


def _read_and_confirm(process: subprocess.Popen[bytes]) -> None:
    assert process.stdin is not None and process.stderr is not None
    shown = b""
    while b"[y/N]" not in shown:
        shown += (more := os.read(process.stderr.fileno(), 4096))
        assert more, shown
    time.sleep(READING_SECONDS)
    process.stdin.write(b"y\n")
    process.stdin.flush()


def measure(store: Store, peer: Peer, directory: Path) -> Round:
    """One round on a new host."""
    with tempfile.TemporaryDirectory(dir=directory) as place, ControlPlane(Path(place, "root"), peer) as plane:
        plane.wait_ready()
        found = Outage(plane, store).measure()
    print(f"{store.label}: {found}", file=sys.stderr)
    return found


def compare_with_day(store: Store, peer: Peer, directory: Path, nodes: int) -> str:
    """One round on a new host, with and without a day of changes."""
    with tempfile.TemporaryDirectory(dir=directory) as place, ControlPlane(Path(place, "root"), peer) as plane:
        plane.wait_ready()
        alone, with_day = Outage(plane, store).measure_day(BusyDay(nodes))
    return f"{store.label}: {alone:.1f} s, and {with_day:.1f} s with a day of {nodes} nodes; {surroundings.load()}"


def line(store: Store, rounds: list[Round]) -> str:
    """One row of the table, with medians."""
    by_hand, *ours, plan = map(median, zip(*map(astuple, rounds), strict=True))
    cells = " | ".join(f"{seconds:.1f} s | {seconds / by_hand:.2f}" for seconds in ours)
    return f"| {store.label} | {by_hand:.1f} s | {cells} | {plan:.1f} s |"


def main(arguments: list[str]) -> int:
    """Measure what was asked for; returns the exit status."""
    parser = argparse.ArgumentParser(prog="python -m bench.outage", description=__doc__)
    parser.add_argument("--sizes", default="100MiB,1GiB", help=f"of {','.join(SIZES)}")
    parser.add_argument("--runs", type=int, default=3, help="the table gives medians")
    parser.add_argument("--directory", type=Path, default=stores.cache_directory(), help="for the host's files")
    parser.add_argument("--write", action="store_true", help="put the results on their page")
    parser.add_argument("--day-of", type=int, metavar="NODES", help="only measure what a day of changes adds")
    chosen = parser.parse_args(arguments)
    peer = surroundings.newest_peer()
    if peer is None:
        print("bench needs a release of etcd with etcdutl; `make peers` installs them")
        return 1
    prepared = [stores.prepare(SIZES[size], stores.cache_directory()) for size in chosen.sizes.split(",")]
    if chosen.day_of:
        for store in prepared:
            print(compare_with_day(store, peer, chosen.directory, chosen.day_of))
        return 0
    lines = [
        INTRODUCTION,
        '| database | manual | `recover --yes` | ratio | after "yes" | ratio | plan |',
        "|---|---:|---:|---:|---:|---:|---:|",
    ]
    lines += (line(store, [measure(store, peer, chosen.directory) for _ in range(chosen.runs)]) for store in prepared)
    method = surroundings.method(chosen.runs, chosen.directory)
    document = "\n".join([*lines, "", f"{method} The kubelet and the API server are simulated."])
    print(document)
    if chosen.write:
        publish("outage", document)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
