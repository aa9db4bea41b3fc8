"""Measures how the archive catches up with a backlog: `python -m bench.archive_backlog [--megabytes 3000] [--value-bytes 500000]`.

The archive is stopped, clients write the backlog, and the archive starts again. Then etcd is compacted, and a backup takes the
batches over. Needs `make peers`, Linux, five times the backlog on the disk, and five times the backlog in memory for etcd.
"""

import argparse
import random
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from backstay.etcd import Client, ConnectionOptions
from backstay.etcd.messages.transactions import Operation
from backstay.repository.archive.batches import open_batch
from bench.measure import BenchFailed, memory, run
from tests.support.backups.followed_cluster import CLUSTER, local_place, state_of
from tests.support.backups.sample_repository import SampleRepository
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers

GOAL_MIB = 200
_TRANSACTION_BYTES, _MOST_OPERATIONS = 500_000, 100
_WAIT_SECONDS = 1800.0


def main(arguments: Sequence[str]) -> int:
    """Measure, and print a table. The status is 1 if the follower missed its goal."""
    parser = argparse.ArgumentParser(prog="python -m bench.archive_backlog", description=__doc__)
    parser.add_argument("--megabytes", type=int, default=3000, help="of the backlog")
    parser.add_argument("--value-bytes", type=int, default=500_000)
    chosen = parser.parse_args(arguments)
    print("| | seconds | private MiB | goal |\n|---|---:|---:|---:|")
    with tempfile.TemporaryDirectory(prefix="backstay-bench-") as text:
        try:
            return int(measure(Path(text), chosen.megabytes * 10**6, chosen.value_bytes) > GOAL_MIB << 20)
        except BenchFailed as problem:
            print(problem, file=sys.stderr)
            return 2


def measure(directory: Path, backlog_bytes: int, value_bytes: int) -> int:
    """Print the rows of the table, and return the most private bytes of the follower."""
    place = local_place(directory)
    state_of(place, directory / "state")
    quota = [f"--quota-backend-bytes={3 * backlog_bytes + (1 << 30)}"]
    with (
        EtcdProcess(peers.newest(), directory / "etcd", extra_args=quota) as etcd,
        Client(ConnectionOptions.of([etcd.endpoint])) as client,
    ):
        words = [
            str(directory / "place"), "--endpoints", etcd.endpoint, "--cluster", CLUSTER,
            "--state-dir", str(directory / "state"), "--scratch", str(directory), "--quiet",
        ]  # fmt: skip
        archive = [sys.executable, "-m", "backstay", "archive", *words]
        _follow(archive, lambda: _stored(place) > 0)
        newest = _fill(client, backlog_bytes, value_bytes)
        seconds, private = _follow(archive, lambda: _stored(place) >= newest)
        if len(place.catalogue().points) != 1:
            raise BenchFailed("the archive made a new backup instead of catching up")
        print(f"| the archive catches up | {seconds:.0f} | {private >> 20} | {GOAL_MIB} MiB |", flush=True)
        client.kv.compact(newest, physical=True)
        client.maintenance.defragment()
        backup = run([sys.executable, "-m", "backstay", "backup", *words])
        if _stored(place, is_taken_over=True) != newest:
            raise BenchFailed("the backup did not take the batches over")
        print(f"| the next backup takes it over | {backup.seconds:.0f} | {backup.private_bytes >> 20} | |")
    return private


def _fill(client: Client, backlog_bytes: int, value_bytes: int) -> int:
    """Write values that cannot be compressed, and return the last revision."""
    source, count, revision = random.Random(1), max(1, min(_TRANSACTION_BYTES // value_bytes, _MOST_OPERATIONS)), 0
    for number in range(backlog_bytes // (count * value_bytes)):
        puts = (Operation.put(b"/%d/%d" % (number % 20, key), source.randbytes(value_bytes)) for key in range(count))
        revision = client.kv.txn((), tuple(puts)).header.revision
    return revision


def _follow(command: Sequence[str], is_done: Callable[[], bool]) -> tuple[float, int]:
    """Run the archive until `is_done`. Returns the seconds, and its most private bytes."""
    begun, private = time.monotonic(), 0
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as follower:
        try:
            while not is_done():
                if follower.poll() is not None or time.monotonic() - begun > _WAIT_SECONDS:
                    raise BenchFailed("the archive did not catch up")
                for _ in range(100):
                    private = max(private, memory(follower.pid)[0])
                    time.sleep(0.01)
        finally:
            follower.terminate()
    return time.monotonic() - begun, private


def _stored(place: SampleRepository, *, is_taken_over: bool = False) -> int:
    """The last revision of the newest batch, or of the changes that a backup has taken over; 0 if there are none."""
    repository = place.repository()
    logs = [blob for blob in repository.store.list("runs/") if "/log/" in blob.name]
    newest = sorted(logs, key=lambda blob: blob.modified)[-1:]
    notes = [open_batch(repository, blob.name, blob.size, is_named=True).notes for blob in newest]
    return max((found.end for found in notes if found.is_complete == is_taken_over), default=0)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
