"""The longest stall during `backstay defragment` and `etcdctl defrag --cluster`: `python -m bench.defragment [--write]`."""

import argparse
import os
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from itertools import pairwise
from pathlib import Path
from statistics import median
from typing import NamedTuple

from backstay import errors
from backstay.etcd import Client, ConnectionOptions
from bench import measure, surroundings
from bench.document import publish
from bench.nightly import new_directory
from tests.support.etcd.etcd_process import EtcdCluster, EtcdProcess
from tests.support.etcd.fragmented_cluster import client_of, statuses
from tests.support.harness import peers

LOADS = {"15 writes/s": 0.2, "without a pause": 0.0}
"""The seconds between two writes of each of the three clients."""
VALUE_BYTES = 100_000
INTRODUCTION = """## Defragmentation

Three members share this machine and its disk, and a client writes through each. Every tool blocks the member that it is
defragmenting, so the *member's stall* is the slowest write of any client. The *cluster's stall* is the longest time in which no
client completed a write, less the clients' own pause. A leadership transfer counts as an election.

| data | load | command | seconds | member's stall, ms | cluster's stall, ms | failed writes | elections |
|---|---|---|---:|---:|---:|---:|---:|"""


class Write(NamedTuple):
    """One write of a client, with the times of the monotonic clock."""

    begin: float
    end: float
    has_failed: bool


class Result(NamedTuple):
    """What the clients have seen during one command. The stalls are in seconds."""

    seconds: float
    member_stall: float
    cluster_stall: float
    failed: int
    elections: int


def write_until(is_done: threading.Event, pause: float, member: EtcdProcess) -> list[Write]:
    """Write through `member` until `is_done` is set, and once more."""
    writes: list[Write] = []
    with Client(replace(ConnectionOptions.of([member.endpoint]), command_timeout_seconds=60)) as client:
        client.maintenance.status()  # connects
        while True:
            is_last = is_done.wait(pause)
            begin = time.monotonic()
            has_failed = False
            try:
                client.kv.put(b"/bench/put", bytes(300))
            except errors.BackstayError:
                has_failed = True
            writes.append(Write(begin, time.monotonic(), has_failed))
            if is_last:
                return writes


def term_of(cluster: EtcdCluster) -> int:
    """Return the raft term, which each election increases."""
    return max(status.raft_term for status in statuses(cluster).values())


def measure_command(cluster: EtcdCluster, pause: float, command: Callable[[], measure.Measurement]) -> Result:
    """Run `command` while a client writes through each member."""
    os.sync()
    term = term_of(cluster)
    is_done = threading.Event()
    with ThreadPoolExecutor(len(cluster.members)) as pool:
        clients = pool.map(partial(write_until, is_done, pause), cluster.members.values())
        try:
            seconds = command().seconds
        finally:
            is_done.set()
        writes = [write for client in clients for write in client]
    ends = sorted(write.end for write in writes if not write.has_failed)
    return Result(
        seconds=seconds,
        member_stall=max(write.end - write.begin for write in writes),
        cluster_stall=max(0, *(later - earlier - pause for earlier, later in pairwise(ends))),
        failed=sum(write.has_failed for write in writes),
        elections=term_of(cluster) - term,
    )


def fill(cluster: EtcdCluster, megabytes: int) -> None:
    """Write the live data, whose size determines how long a defragmentation takes."""
    with client_of(cluster) as client:
        for number in range(megabytes * 1_000_000 // VALUE_BYTES):
            client.kv.put(b"/bench/data/%d" % number, os.urandom(VALUE_BYTES))


def row(labels: Sequence[str], results: Sequence[Result]) -> str:
    """Format one row of the table."""
    cells = (
        *labels,
        f"{median(result.seconds for result in results):.1f}",
        f"{median(result.member_stall for result in results) * 1000:.0f}",
        f"{median(result.cluster_stall for result in results) * 1000:.0f}",
        str(sum(result.failed for result in results)),
        str(sum(result.elections for result in results)),
    )
    return f"| {' | '.join(cells)} |"


def measure_cluster(megabytes: int, runs: int) -> list[str]:
    """Return the rows of the table. The two commands alternate, so that both meet the same conditions."""
    rows = []
    with new_directory() as directory, EtcdCluster(peers.newest(), directory) as cluster:
        fill(cluster, megabytes)
        endpoints = f"--endpoints={cluster.endpoints}"
        environment = {"BACKSTAY_STATE_DIR": str(directory / "state"), "BACKSTAY_HOST_ROOT": str(directory)}
        commands = {
            "`backstay defragment`": [sys.executable, "-P", "-m", "backstay", "defragment", endpoints],
            "`etcdctl defrag --cluster`": [
                str(cluster.peer.etcdctl),
                endpoints,
                "--command-timeout=60s",
                "defrag",
                "--cluster",
            ],
        }
        for load, pause in LOADS.items():
            results: dict[str, list[Result]] = {name: [] for name in commands}
            for _ in range(runs):
                for name, words in commands.items():
                    command = partial(measure.run, words, environment, allowed=(0,))
                    results[name].append(measure_command(cluster, pause, command))
            rows += [row((f"{megabytes} MB", load, name), own) for name, own in results.items()]
    return rows


def main(arguments: list[str]) -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(prog="python -m bench.defragment", description=__doc__)
    parser.add_argument("--size", type=int, default=200, metavar="MB")
    parser.add_argument("--runs", type=int, default=3, help="the table gives medians")
    parser.add_argument("--write", action="store_true", help="put the results on their page")
    chosen = parser.parse_args(arguments)
    rows = measure_cluster(chosen.size, chosen.runs)
    method = surroundings.file_system(Path(tempfile.gettempdir()))
    footer = f"Times are medians of {chosen.runs} runs, and counts are totals; {method}; {surroundings.load()}."
    document = "\n".join([INTRODUCTION, *rows, "", footer])
    print(document)
    if chosen.write:
        publish("defragment", document)


if __name__ == "__main__":
    main(sys.argv[1:])
