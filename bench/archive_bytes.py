"""Measures what an archive stores in a day: `python -m bench.archive_bytes [--scale 0.05]`.

The busy cluster of `bench/busy.py` writes for half an hour, with a batch every eight seconds and a backup every quarter of an hour.
Beside it, a copy of the database and `restic backup` every quarter of an hour. The results are multiplied to a day and to scale 1.
Takes half a minute; restic needs `make peers`.
"""

import argparse
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from backstay.blobs.local import LocalStore
from backstay.crypto.object_encryption import ObjectClass
from backstay.repository import object_names
from bench.busy import INTERVAL_SECONDS, PARTS, BusyCluster, Write
from bench.places import Restic
from tests.support.backups.followed_cluster import BatchWriter
from tests.support.backups.sample_repository import Cluster, SampleRepository

BATCH_SECONDS = 8
INTERVALS = 2
DAY = 24 * 3600 // INTERVAL_SECONDS


def main(arguments: Sequence[str]) -> int:
    """Measure, and print a table."""
    parser = argparse.ArgumentParser(prog="python -m bench.archive_bytes", description=__doc__)
    parser.add_argument("--scale", type=float, default=0.05, help="of the busy cluster; 1 is its full size")
    chosen = parser.parse_args(arguments)
    with tempfile.TemporaryDirectory(prefix="backstay-bench-") as directory:
        found = measure(Path(directory), chosen.scale)
    print("| a day of the busy cluster, with a backup every quarter of an hour | GB |\n|---|---:|")
    for what, size in found.items():
        print(f"| {what} | {size * DAY / chosen.scale / 1e9:.2f} |")
    return 0


def measure(directory: Path, scale: int | float) -> dict[str, float]:
    """The bytes that each way adds in one interval."""
    (directory / "repository").mkdir()
    archived = SampleRepository(LocalStore(directory / "repository"), spill=directory)
    restic = Restic(directory / "restic")
    busy, cluster = BusyCluster(scale=scale), Cluster()
    for write in busy.preload():
        _apply(cluster, write)
    writing, copied = BatchWriter(archived, archived.back_up(cluster)), list[int]()
    known, batches, taken = _stored(archived), 0, 0
    theirs = restic.backup(cluster.file(directory / "snapshot.db"))
    for _ in range(INTERVALS):
        for part in busy.interval():
            floor = cluster.revision
            step = len(part) * PARTS * BATCH_SECONDS // INTERVAL_SECONDS
            for begin in range(0, len(part), max(step, 1)):
                for write in part[begin : begin + max(step, 1)]:
                    _apply(cluster, write)
                writing.cut(cluster)
            cluster.compact(floor)
        point = archived.back_up(cluster)
        assert point.is_complete
        written = {name: size for name, size in _stored(archived).items() if name not in known}
        known |= written
        batches += sum(written[name] for name in writing.names)
        taken += sum(written.values()) - sum(written[name] for name in writing.names)
        writing = BatchWriter(archived, point)
        copied.append(cluster.file(directory / "snapshot.db").stat().st_size)
        theirs_before, theirs = theirs, restic.backup(directory / "snapshot.db")
    return {
        "copies of the database": sum(copied) / INTERVALS,
        "restic 0.14": theirs - theirs_before,
        "**backstay** with an archive: any second": taken / INTERVALS,
        "its batches, which a sweep deletes after four days": batches / INTERVALS,
    }


def _apply(cluster: Cluster, write: Write) -> None:
    key, value = write
    if value is None:
        cluster.delete(key)
    else:
        cluster.put(key, value)


def _stored(place: SampleRepository) -> dict[str, int]:
    """The size of each run."""
    return {
        blob.name: blob.size
        for blob in place.store.list(object_names.RUNS)
        if ObjectClass.COMPANIONS.label not in blob.name
    }


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
