"""The slowest put on three members, during `run` and during `etcdctl snapshot save`: `python -m bench.three_members [--write]`.

Needs eight times the size of the store on the disk.
"""

import argparse
import sys
import tempfile
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

from bench import measure, stores, surroundings
from bench.document import publish
from bench.nightly import HOURLY, SAVE, Cost, Program, beside_puts, new_directory
from bench.stores import MIB
from tests.support.etcd.compacted_cluster import CompactedCluster
from tests.support.harness import peers

RUNS = {"the first run": 0, "a later run": 60}
"""The minute of each kind of run."""
INTRODUCTION = """## Three members

In this benchmark, three etcd members share one machine and one disk, and a client writes to each member. Before each job, the
benchmark compacts etcd as Kubernetes does, up to the revision that was current at the previous compaction. The jobs are
the same as in the previous table. *Hashes* is the number of times that a member paused to compute HashKV.

| database | job | seconds | hashes | slowest put, ms | in each round, ms |
|---|---|---:|---:|---:|---|"""


class Result(NamedTuple):
    """The cost of one job, and the hashes that the members have computed meanwhile."""

    cost: Cost
    hashes: int


def measure_job(cluster: CompactedCluster, job: Callable[[], Cost]) -> Result:
    """Compact, and do `job` beside the clients."""
    cluster.compact()
    before = cluster.computed_hashes()
    cost = beside_puts(list(cluster.members.values()), job)
    hashes = cluster.computed_hashes() - before
    print(f"{cost.process.seconds:.1f} s, {hashes} hashes, slowest put {cost.slowest_put:.3f} s", file=sys.stderr)
    return Result(cost, hashes)


def measure_round(cluster: CompactedCluster) -> dict[str, Result]:
    """Each job once, on a new host."""
    endpoint = cluster.members["one"].endpoint
    save = [str(cluster.peer.etcdctl), "--endpoints", endpoint, "snapshot", "save", "saved.db"]
    with new_directory():
        results = {SAVE: measure_job(cluster, lambda: Cost(measure.run(save, {}, allowed=(0,))))}
    # Both backups are on one day. etcd's start is hours ago by then, or the watch of etcd would examine its election.
    first = (datetime.now(UTC) + timedelta(days=1)).replace(hour=2, minute=5)
    with new_directory() as directory:
        environment = {"BACKSTAY_STATE_DIR": str(directory / "state"), "PATH": str(cluster.peer.etcd.parent)}
        init = ["config", "init", "--to", "near", "--to", "far", "--schedule", HOURLY, "--endpoints", endpoint]
        Program().run(init, environment, first)
        for job, minutes in RUNS.items():
            run = partial(Program().run, ["run", "--once"], environment, first + timedelta(minutes=minutes))
            results[job] = measure_job(cluster, run)
    return results


def measure_store(size: int, rounds: int) -> list[str]:
    """The rows for three members of `size` bytes."""
    store = stores.prepare(size, stores.cache_directory())
    with new_directory() as directory:
        cluster = CompactedCluster(peers.newest(), directory)
        for name, port in cluster.peer_ports.items():
            member = ("--name", name, "--initial-advertise-peer-urls", f"http://127.0.0.1:{port}")
            stores.restore(store.path, directory / name, *member, "--initial-cluster", cluster.initial_cluster)
        with cluster:
            cluster.compact()
            measured = [measure_round(cluster) for _ in range(rounds)]
    return [row(store.label, job, [results[job] for results in measured]) for job in measured[0]]


def row(store: str, job: str, results: Sequence[Result]) -> str:
    """One row of the table."""
    puts = [result.cost.slowest_put * 1000 for result in results]
    cells = (
        store,
        job,
        f"{median(result.cost.process.seconds for result in results):.1f}",
        str(max(result.hashes for result in results)),
        f"{median(puts):.0f}",
        ", ".join(f"{put:.0f}" for put in puts),
    )
    return f"| {' | '.join(cells)} |"


def main(arguments: list[str]) -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(prog="python -m bench.three_members", description=__doc__)
    parser.add_argument("--size", type=int, default=1024, metavar="MIB")
    parser.add_argument("--runs", type=int, default=3, help="the table gives medians")
    parser.add_argument("--write", action="store_true", help="put the results on their page")
    chosen = parser.parse_args(arguments)
    rows = measure_store(chosen.size * MIB, chosen.runs)
    method = surroundings.method(chosen.runs, Path(tempfile.gettempdir()))
    document = "\n".join([INTRODUCTION, *rows, "", method])
    print(document)
    if chosen.write:
        publish("three_members", document)


if __name__ == "__main__":
    main(sys.argv[1:])
