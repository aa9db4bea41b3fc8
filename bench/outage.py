"""The outage after a lost data directory, beside the same recovery by hand: `python -m bench.outage [--write]`.

etcd is real. The kubelet and the API server are the stand-ins of the tests, because the real ones would add the same seconds to
both sides. Needs the peers of `make peers`, and six times the largest store in free space.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from dataclasses import astuple, dataclass
from pathlib import Path
from statistics import median

from backstay.host.api_server_readiness import readiness
from bench import stores, surroundings
from bench.cells import OURS, remove
from bench.document import DOCUMENT, put_section
from bench.files import SIZES
from bench.measure import run
from bench.stores import Store
from tests.support.kubelet import ControlPlane
from tests.support.peers import Peer
from tests.support.protected_host import ProtectedHost

INTRODUCTION = """## The outage

etcd's data directory is lost, and the kubelet has started an empty etcd. The table shows the seconds from the command to a ready
API server. *By hand* is a script without a pause and without a check: move the manifests away, run `etcdutl snapshot restore` on a
plain snapshot, and move the manifests back. `recover` reads an encrypted repository, whose newest backup has had a drill.
*Plan* is the time of `recover --plan`, and *forecast* the duration that this plan names. The last column is the first `run --once`.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Round:
    """Seconds."""

    ours: float
    by_hand: float
    plan: float
    forecast: float
    backup_and_drill: float


class Outage:
    """One control plane with `store` as its data."""

    def __init__(self, plane: ControlPlane, store: Store) -> None:
        self._plane = plane
        self._store = store
        self._host = ProtectedHost(plane, plane.root.with_name("backups"))
        self._host.environment["PATH"] = str(plane.peer.etcd.parent)

    def measure(self) -> Round:
        """Recover by hand, back up, lose the data, and recover with backstay."""
        self._lose_data()
        by_hand = self._recover_by_hand()
        self._host.configure(archives=False)
        with self._host.config.open("a", encoding="utf-8") as config:
            config.write("maintain = true\n")  # as `config init` does, for the daily drill
        first_run = run([*OURS, "run", "--once"], self._host.environment)
        self._lose_data()
        began = time.monotonic()
        printed = subprocess.check_output([*OURS, "recover", "--plan", "-o", "json"], env=self._host.environment)
        plan = time.monotonic() - began
        assert json.loads(printed)["is_timed_by_drill"]
        forecast = sum(step["seconds"] for step in json.loads(printed)["steps"])
        return Round(
            ours=self._recover(), by_hand=by_hand, plan=plan, forecast=forecast, backup_and_drill=first_run.seconds
        )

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

    def _recover(self) -> float:
        plane = self._plane
        command = [*OURS, "recover", "--yes", "--cluster-name", plane.name, "--quiet", "-o", "json"]
        began = time.monotonic()
        with subprocess.Popen(command, env=self._host.environment, stdout=subprocess.PIPE) as process:
            plane.wait_for(lambda: process.poll() is not None or self._is_stopped(), "nothing was stopped")
            plane.wait_for(lambda: process.poll() is not None or readiness(plane.ports.api_server) == 200, "not ready")
            seconds = time.monotonic() - began
            report = json.loads(process.communicate()[0])
        assert (report["proof"], report["keys"]) == ("quarantine", self._store.live_keys), report
        print(f"seconds of the steps: {report['seconds']}", file=sys.stderr)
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


def measure(store: Store, peer: Peer, directory: Path) -> Round:
    """One round on a new host."""
    with tempfile.TemporaryDirectory(dir=directory) as place, ControlPlane(Path(place, "root"), peer) as plane:
        found = Outage(plane, store).measure()
    print(f"{store.label}: {found}", file=sys.stderr)
    return found


def line(store: Store, rounds: list[Round]) -> str:
    """One row of the table, with medians."""
    ours, by_hand, *others = map(median, zip(*map(astuple, rounds), strict=True))
    rest = " | ".join(f"{seconds:.1f} s" for seconds in others)
    return f"| {store.label} | {ours:.1f} s | {by_hand:.1f} s | {ours / by_hand:.2f} | {rest} |"


def main(arguments: list[str]) -> int:
    """Measure what was asked for; returns the exit status."""
    parser = argparse.ArgumentParser(prog="python -m bench.outage", description=__doc__)
    parser.add_argument("--sizes", default="100MiB,1GiB", help=f"of {','.join(SIZES)}")
    parser.add_argument("--runs", type=int, default=3, help="the table gives medians")
    parser.add_argument("--directory", type=Path, default=stores.cache_directory(), help="for the host's files")
    parser.add_argument("--write", action="store_true", help=f"write {DOCUMENT.name}")
    chosen = parser.parse_args(arguments)
    peer = surroundings.newest_peer()
    if peer is None:
        print("bench needs a release of etcd with etcdutl; `make peers` installs them")
        return 1
    lines = [
        INTRODUCTION,
        "| store | `recover` | by hand | ratio | plan | forecast | backup and drill |",
        "|---|---:|---:|---:|---:|---:|---:|",
    ]
    for size in chosen.sizes.split(","):
        store = stores.prepare(SIZES[size], stores.cache_directory())
        lines.append(line(store, [measure(store, peer, chosen.directory) for _ in range(chosen.runs)]))
    method = f"{peer}; {surroundings.machine()}; {surroundings.file_system(chosen.directory)}; {surroundings.load()}."
    document = "\n".join(
        [*lines, "", f"{method} Medians of {chosen.runs} runs. The kubelet and the API server are stand-ins."]
    )
    print(document)
    if chosen.write:
        put_section("outage", document)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
