"""Measures rolling a backup forward, beside etcd's own replay of the same log: `python -m bench.roll_forward [--mb 300]`.

etcd       starts on the backup and the log, until it answers with the last revision
roll       `roll_forward.save` without the member's database, until the snapshot is on the disk
witness    the same with an intact database, of which every record is compared
overlap    `roll` for a backup from the end of the log, so that the whole log is compared and nothing is added
restore    `backstay snapshot restore --roll-forward` without the database, until the data directory is proven

The goal for `roll` is twice the time of etcd, in 300 MiB of private memory. The result must have etcd's HashKV.
Needs `make peers`. On a busy machine, compare only the processor time.
"""

import argparse
import os
import random
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from itertools import count
from pathlib import Path

from backstay.etcd import Client, ConnectionOptions
from backstay.formats import wal
from backstay.formats.raft import EntryType, LogEntry
from backstay.formats.requests import (
    Compaction,
    Compare,
    CompareTarget,
    LeaseGrant,
    Message,
    Operation,
    Put,
    Range,
    Request,
    Txn,
    encode_request,
)
from backstay.snapshot.hash import hash_kv_of
from backstay.snapshot.opened import open_file
from backstay.store.durable.wal_replay import read_segments
from backstay.text.values import Revision
from bench import measure
from bench.document import publish
from bench.measure import BenchFailed, Measurement
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers

MOST_TIMES_ETCD = 2
MOST_PRIVATE_BYTES = 300 << 20

_SECTION = """## Rolling a backup forward

{mb} MB of etcd's log are added to a backup. The machine had a load of {load:.0f} on {cores} processors.
The first column has the number of log entries, and their kind: writes of Kubernetes, puts of 64 bytes (*small*), or puts of
100 kB (*large*). The jobs are:

* *etcd*: etcd replays the log at its start.
* *roll*: backstay proves that the log continues the backup, applies the log, and writes a snapshot.
* *restore*: `snapshot restore --roll-forward` does the same, but writes a data directory.
* *witness*: like *roll*, but the log's data directory still has its database, and backstay compares the result with that too.
* *overlap*: like *roll*, but the backup already has every write in the log. backstay only compares the log with the backup.

"""
_BACKUP_REVISION = 2
_ROLL = """
import sys
from pathlib import Path
from backstay.durable import LocalDisk
from backstay.snapshot import roll_forward
from backstay.snapshot.opened import open_file
backup, directory, target = map(Path, sys.argv[1:])
with open_file(backup) as store, roll_forward.open_log(directory) as log:
    roll_forward.save(store, log, target, disk=LocalDisk())
"""


def kubernetes(source: random.Random) -> Iterator[Message]:
    """Updates of 20,000 objects of 0.5 to 4 kB. Every tenth write creates an Event, which has a lease. Some compactions."""
    yield LeaseGrant(3600, 1)
    revisions: dict[bytes, int] = {}
    for revision in count(_BACKUP_REVISION + 1):
        is_event = revision % 10 == 0
        key = (
            b"/registry/events/shop/pod-%d" % revision
            if is_event
            else b"/registry/pods/shop/pod-%d" % source.randrange(20_000)
        )
        condition = Compare(target=CompareTarget.MOD, key=key, mod_revision=revisions.get(key, 0))
        put = Put(key, source.randbytes(source.randint(500, 4_000)), lease=int(is_event))
        yield Txn((condition,), (Operation(put=put),), (Operation(range=Range(key)),) if key in revisions else ())
        revisions[key] = revision
        if revision % 20_000 == 0:
            yield Compaction(revision - 10_000)


def small(source: random.Random) -> Iterator[Message]:
    """Puts of 64 bytes on 100,000 keys."""
    while True:
        yield Put(b"/small/%d" % source.randrange(100_000), source.randbytes(64))


def large(source: random.Random) -> Iterator[Message]:
    """Puts of 100 kB, each on a new key."""
    for number in count():
        yield Put(b"/large/%d" % number, source.randbytes(100_000))


SHAPES: dict[str, Callable[[random.Random], Iterator[Message]]] = {
    "kubernetes": kubernetes,
    "small": small,
    "large": large,
}


def main(arguments: Sequence[str]) -> int:
    """Measure, and print a table. The status is 1 if a goal was missed."""
    parser = argparse.ArgumentParser(prog="python -m bench.roll_forward", description=__doc__)
    parser.add_argument("--mb", type=int, default=300, help="size of the log")
    parser.add_argument("--shapes", default=",".join(SHAPES), help="kinds of writes")
    parser.add_argument("--write", action="store_true", help="put the results on their page")
    chosen = parser.parse_args(arguments)
    lines = ["| entries | job | seconds | CPU s | private MiB |\n|---|---|---:|---:|---:|"]
    print(lines[0])
    is_missed = False
    for shape in chosen.shapes.split(","):
        with tempfile.TemporaryDirectory(prefix="backstay-bench-") as text:
            entries, found = measure_shape(Path(text), SHAPES[shape](random.Random(1)), chosen.mb * 1_000_000)
        for name, each in found.items():
            numbers = f"{each.seconds:.1f} | {each.processor_seconds:.1f} | {each.private_bytes >> 20}"
            lines.append(f"| {entries:,} {shape} | {name} | {numbers} |")
            print(lines[-1], flush=True)
        is_missed |= found["roll"].seconds > MOST_TIMES_ETCD * found["etcd"].seconds
        is_missed |= found["roll"].private_bytes > MOST_PRIVATE_BYTES
    if chosen.write:
        publish(
            "roll_forward",
            _SECTION.format(mb=chosen.mb, load=os.getloadavg()[2], cores=os.cpu_count()) + "\n".join(lines),
        )
    return int(is_missed)


def measure_shape(place: Path, bodies: Iterator[Message], size: int) -> tuple[int, dict[str, Measurement]]:
    """The number of entries in the log, and the measurements."""
    data, backup, database = place / "data", place / "backup.db", place / "data/member/snap/db"
    etcd = EtcdProcess(peers.newest(), data)
    with etcd:
        etcd.etcdctl("put", "before", "the backup")
        etcd.etcdctl("snapshot", "save", str(backup))
    entries = extend_log(data / "member/wal", bodies, size)
    database.rename(place / "db")
    found = {"roll": measure.run([sys.executable, "-c", _ROLL, backup, data, place / "rolled.db"])}
    restore = ("snapshot", "restore", backup, "--roll-forward", data, "--data-dir", place / "restored")
    found["restore"] = measure.run([sys.executable, "-m", "backstay", *restore], {"TMPDIR": str(place)})
    shutil.rmtree(place / "restored")
    (place / "db").rename(database)
    # etcd deletes old files of its log after it has started.
    shutil.copytree(data / "member/wal", place / "wal")
    found = {"etcd": _replayed_by(etcd, place / "rolled.db"), **found}
    shutil.rmtree(data / "member/wal")
    (place / "wal").rename(data / "member/wal")
    found["witness"] = measure.run([sys.executable, "-c", _ROLL, backup, data, place / "witnessed.db"])
    for path in (database, min((data / "member/wal").iterdir())):
        path.unlink()
    found["overlap"] = measure.run([sys.executable, "-c", _ROLL, place / "rolled.db", data, place / "again.db"])
    return entries, found


def extend_log(directory: Path, bodies: Iterator[Message], size: int) -> int:
    """Add `size` bytes to a log, as etcd would write them with a hard state after every entry. Returns the number of entries."""
    log = read_segments(directory, 0)
    assert log.end is not None and log.hard_state is not None and log.metadata is not None
    encoder, state, index, written = wal.LogEncoder(log.end.checksum), log.hard_state, log.last_index, 0
    with (directory / log.end.segment).open("r+b") as file:
        file.truncate(log.end.offset)
    for sequence in count(1):
        frames = [encoder.crc(), encoder.metadata(*log.metadata), encoder.state(state)]
        name, end = wal.SegmentName(sequence, index + 1), min(size, written + wal.SEGMENT_SIZE)
        while written < end:
            index += 1
            request = encode_request(Request(next(bodies), 1 << 62 | index, "kube-apiserver-etcd-client", 1))
            state = state._replace(commit=index)
            frames.append(encoder.entry(LogEntry(state.term, index, EntryType.NORMAL, request)) + encoder.state(state))
            written += len(frames[-1])
        (directory / str(name)).write_bytes(b"".join(frames))
        if written >= size:
            break
    return index - log.last_index


def _replayed_by(etcd: EtcdProcess, rolled: Path) -> Measurement:
    """Measure the start of `etcd`, and compare its HashKV with that of the snapshot `rolled`."""
    begun = time.perf_counter()
    try:
        etcd.start(seconds=600)
        with Client(ConnectionOptions.of([etcd.endpoint])) as client, open_file(rolled) as store:
            client.kv.get(b"before")  # a linearizable read waits for every entry
            assert etcd.pid is not None
            found = Measurement(
                time.perf_counter() - begun, measure.processor_seconds(etcd.pid), *measure.memory(etcd.pid)
            )
            if client.maintenance.hash_kv().hash != hash_kv_of(store, Revision(0)).hash:
                raise BenchFailed("the rolled-forward backup has another HashKV than etcd")
    finally:
        etcd.stop()
    return found


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
