"""What catching up costs etcd, beside `etcdctl snapshot save`: `python -m bench.catching_up [--etcd 3.5.35] [--other-mib 500]`.

A real etcd gets a backlog of puts of 1,000 bytes. Then one run of the timer stores it, while a client puts every 20 ms.
What that client costs etcd is measured before, and subtracted. A run lasts longer than a snapshot, so it meets more of the
machine's own pauses. A sleep of the same length shows these.
"""

import argparse
import os
import shutil
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

from backstay.backups.archive.status_files import read_reports
from backstay.etcd import Client, ConnectionOptions
from bench import measure, surroundings
from bench.idle_run import Host
from tests.support.etcd.backlog import allocated_bytes, write_revisions
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers

_VALUE_BYTES = 1000
_PUT_SECONDS = 0.02


class Cost(NamedTuple):
    """What etcd has spent during a command, and what the command has needed."""

    allocated_bytes: float
    processor_seconds: float
    slowest_put: float
    command: measure.Measurement


def main(arguments: Sequence[str]) -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(prog="python -m bench.catching_up", description=__doc__)
    parser.add_argument("--etcd", default="3.5.35,3.7.3", help="releases, with commas")
    parser.add_argument("--backlogs", default="2500,25000,100000", help="revisions, with commas")
    parser.add_argument("--other-mib", type=int, default=0, help="data that etcd has besides the backlog")
    parser.add_argument("--runs", type=int, default=3, help="the table gives medians")
    parser.add_argument("--commit", default="", help="measure this earlier backstay instead")
    chosen = parser.parse_args(arguments)
    print(
        "| etcd | revisions | database MiB | etcd allocations, MiB | etcd CPU s | slowest put, ms | idle, ms | backstay |"
    )
    print("|---|---:|---:|---:|---:|---:|---:|---:|")
    for release in chosen.etcd.split(","):
        for revisions in map(int, chosen.backlogs.split(",")):
            with tempfile.TemporaryDirectory(prefix="backstay-bench-") as directory:
                _measure(Path(directory), release, revisions, chosen)
    print(f"\nThe run, and in brackets the snapshot; medians of {chosen.runs} runs; {surroundings.load()}.")


def _measure(directory: Path, release: str, revisions: int, chosen: argparse.Namespace) -> None:
    peer = peers.peer(release)
    with EtcdProcess(peer, directory / "etcd") as etcd, Client(ConnectionOptions.of([etcd.endpoint])) as client:
        for number in range(chosen.other_mib):
            client.kv.put(b"/other/%d" % number, os.urandom(1 << 18) * 4)
        client.kv.put(b"/first", b"")
        host = Host(directory / "host", etcd.endpoint, commit=chosen.commit)
        shutil.copytree(directory / "host", directory / "before")
        write_revisions(client.options, revisions, _VALUE_BYTES)
        database = client.maintenance.status().database_size_bytes
        save = [peer.etcdctl, "--endpoints", etcd.endpoint, "snapshot", "save", directory / "snapshot.db"]
        runs, snapshots, sleeps = [], [], []
        for _ in range(chosen.runs):
            newest = client.kv.put(b"/last", b"").header.revision
            idle = _cost(etcd, client, lambda: measure.run(["sleep", "1"]))
            snapshots.append(_without(idle, _cost(etcd, client, lambda: measure.run(save, {"ETCDCTL_API": "3"}))))
            runs.append(_without(idle, _cost(etcd, client, lambda: host.measure("run", "--once"))))
            sleep = partial(measure.run, ["sleep", f"{runs[-1].command.seconds:.2f}"])
            sleeps.append(_cost(etcd, client, sleep).slowest_put)
            if (report := read_reports(directory / "host/state", "etcd")["near"]).revision < newest:
                print(f"the run has not caught up: {report.paused}", file=sys.stderr)
            shutil.rmtree(directory / "host")
            shutil.copytree(directory / "before", directory / "host")

    def pair(figure: Callable[[Cost], float], form: str) -> str:
        return f"{median(map(figure, runs)):{form}} ({median(map(figure, snapshots)):{form}})"

    own = measure.of_several([run.command for run in runs])
    cells = (
        pair(lambda cost: cost.allocated_bytes / (1 << 20), ".0f"),
        pair(lambda cost: cost.processor_seconds, ".2f"),
        pair(lambda cost: cost.slowest_put * 1000, ".0f"),
        f"{median(sleeps) * 1000:.0f}",
        f"{own.processor_seconds:.1f} s, {own.private_bytes >> 20} MiB",
    )
    print(f"| {release} | {revisions:,} | {database >> 20} | {' | '.join(cells)} |", flush=True)


def _cost(etcd: EtcdProcess, client: Client, command: Callable[[], measure.Measurement]) -> Cost:
    is_over = threading.Event()
    puts = [0.0]

    def put() -> None:
        while not is_over.wait(_PUT_SECONDS):
            began = time.monotonic()
            client.kv.put(b"/probe", b"x")
            puts.append(time.monotonic() - began)

    assert etcd.pid is not None
    allocated = allocated_bytes(client.options)
    used = measure.processor_seconds(etcd.pid)
    putting = threading.Thread(target=put)
    putting.start()
    try:
        measured = command()
    finally:
        is_over.set()
        putting.join()
    used = measure.processor_seconds(etcd.pid) - used
    return Cost(allocated_bytes(client.options) - allocated, used, max(puts), measured)


def _without(idle: Cost, cost: Cost) -> Cost:
    """`cost` without what the putting client has cost during that time."""
    share = cost.command.seconds / idle.command.seconds
    return cost._replace(
        allocated_bytes=cost.allocated_bytes - share * idle.allocated_bytes,
        processor_seconds=max(cost.processor_seconds - share * idle.processor_seconds, 0),
    )


if __name__ == "__main__":
    main(sys.argv[1:])
