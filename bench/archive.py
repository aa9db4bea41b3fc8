"""Measures the archive beside an etcd under load: `python -m bench.archive [--seconds 60] [--rate 200]`.

lag         from a second until the repository has every change of it, 99 of 100 seconds
follower    its share of one processor
etcd        its processor time for each put, with the follower and without it, in turns

Needs `make peers`, Linux. If etcd cannot keep up with the rate, the figures would describe another load, so none are printed.
On a busy machine, compare only the two times of etcd.
"""

import argparse
import os
import random
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from backstay.etcd import Client, ConnectionOptions
from backstay.repository.archive.batches import open_batch
from backstay.repository.archive.index import batches_in
from bench.measure import BenchFailed
from tests.support.backups.followed_cluster import CLUSTER, local_place, state_of
from tests.support.backups.sample_repository import SampleRepository
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers

GOALS = {"lag p99, seconds": 12.0, "follower, % of a processor": 5.0, "etcd, processor time for each put": 1.05}
TURNS = 2
WRITERS = 8
LEAST_RATE = 0.95
"""The share of the wanted rate that must be reached."""
_TICKS = os.sysconf("SC_CLK_TCK")


def main(arguments: Sequence[str]) -> int:
    """Measure, and print a table. The status is 1 if a goal was missed."""
    parser = argparse.ArgumentParser(prog="python -m bench.archive", description=__doc__)
    parser.add_argument("--seconds", type=int, default=60, help="of each turn")
    parser.add_argument("--rate", type=int, default=200, help="puts a second")
    chosen = parser.parse_args(arguments)
    with tempfile.TemporaryDirectory(prefix="backstay-bench-") as text:
        try:
            found = measure(Path(text), chosen.seconds, chosen.rate)
        except BenchFailed as problem:
            print(problem, file=sys.stderr)
            return 2
    print("| | measured | goal |\n|---|---:|---:|")
    for name, value in found.items():
        print(f"| {name} | {value:.2f} | {GOALS[name]:g} |")
    return int(any(value > GOALS[name] for name, value in found.items()))


def measure(directory: Path, seconds: int, rate: int) -> dict[str, float]:
    """Each figure by its name."""
    place = local_place(directory)
    state_of(place, directory / "state")
    followed, alone, used = list[float](), list[float](), 0.0
    with EtcdProcess(peers.newest(), directory / "etcd") as etcd:
        command = [
            sys.executable, "-m", "backstay", "archive", str(directory / "place"), "--endpoints", etcd.endpoint,
            "--cluster", CLUSTER, "--state-dir", str(directory / "state"), "--quiet",
        ]  # fmt: skip
        for _ in range(TURNS):
            alone.append(_load(etcd, seconds, rate))
            with subprocess.Popen(command) as follower:
                while not batches_in(place.store.list("runs/"), frozenset()):  # until it has made its backup
                    _load(etcd, 1, rate)
                _load(etcd, 8, rate)
                before = _processor(follower.pid)
                followed.append(_load(etcd, seconds, rate))
                used += _processor(follower.pid) - before
                follower.terminate()
    return {
        "lag p99, seconds": _lag(place),
        "follower, % of a processor": 100 * used / (TURNS * seconds),
        "etcd, processor time for each put": sum(followed) / sum(alone),
    }


def _load(etcd: EtcdProcess, seconds: int, rate: int) -> float:
    """Put `rate` times a second, with several clients; returns the processor seconds of etcd for each put."""
    assert etcd.pid is not None
    before, end = _processor(etcd.pid), time.monotonic() + seconds
    with ThreadPoolExecutor(WRITERS) as writers:
        count = sum(writers.map(lambda number: _write(etcd.endpoint, number, end, rate / WRITERS), range(WRITERS)))
    if count < LEAST_RATE * seconds * rate:
        raise BenchFailed(
            f"etcd took {count / seconds:.0f} puts a second instead of {rate}; try again on a quiet machine"
        )
    return (_processor(etcd.pid) - before) / count


def _write(endpoint: str, number: int, end: float, rate: float) -> int:
    """Put at a steady rate until `end`, and return how often."""
    source, count = random.Random(number), 0
    with Client(ConnectionOptions.of([endpoint])) as client:
        begun = time.monotonic()
        while (now := time.monotonic()) < end:
            if count > (now - begun) * rate:
                time.sleep(min(1 / rate, end - now))
                continue
            client.kv.put(b"/registry/pods/%d" % source.randrange(5000), source.randbytes(1000))
            count += 1
    return count


def _lag(place: SampleRepository) -> float:
    """The seconds from a second to the storage of the batch that tells it, which 99 of 100 do not exceed."""
    repository = place.repository()
    lags = []
    for blob in batches_in(repository.store.list("runs/"), frozenset()):
        notes = open_batch(repository, blob.name, blob.size, is_named=True).notes
        lags += [blob.modified.timestamp() - second for second, _ in notes.seconds]
    return sorted(lags)[int(len(lags) * 0.99)]


def _processor(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text(encoding="ascii").rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / _TICKS


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
