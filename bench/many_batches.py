"""The processor time of `list` and `status` in a repository whose archive has 30 days of batches that no sweep has deleted.

    python -m bench.many_batches [--days 30] [--dated] [--beside OTHER/src]

There is a backup every hour, and a batch every eight seconds. `--dated` names the batches as version 0.2 did, and `--beside` also
measures the source tree of another version on the same repository. To save time, the empty batches of all but the last two days are
links to one file of their hour, except the last batch of each hour: a command pays for them as for any other batch.
"""

import argparse
import hashlib
import os
import resource
import shutil
import statistics
import subprocess
import sys
import tempfile
from datetime import timedelta
from pathlib import Path

from backstay.blobs.local import LocalStore
from backstay.crypto.object_encryption import SALT_SIZE, ObjectClass
from backstay.repository import object_names
from backstay.repository.archive.batches import Batch, Sealing, open_batch, write_batch
from backstay.repository.archive.history import Archived
from backstay.repository.archive.notes import Notes
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.records import StoredRecord, record_of
from tests.support.backups.followed_cluster import local_place
from tests.support.backups.sample_repository import Cluster, SampleRepository

BATCHES_PER_HOUR, SECONDS_PER_BATCH = 450, 8
RUNS = 3


def main() -> None:
    """Build the repository, and print the median processor time of each command."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--days", type=int, default=30)
    parser.add_argument("--dated", action="store_true")
    parser.add_argument("--beside", type=Path)
    parser.add_argument("--directory", type=Path, help="keep the repository there, and use it again")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        directory = options.directory or Path(scratch)
        key = directory / "operator.key"
        if not key.exists():
            directory.mkdir(exist_ok=True)
            place = local_place(directory)
            # Each backup lists the repository, so the batches are moved there at the end.
            _fill(place, directory / "batches", options.days * 24, is_dated=options.dated)
            shutil.copytree(directory / "batches", directory / "place", copy_function=os.rename, dirs_exist_ok=True)
            key.write_text(place.operator.secret)
            key.chmod(0o600)
        for command in (["list"], ["list", "--identity", str(key)], ["status"], ["status", "--identity", str(key)]):
            sources = [Path(__file__).parent.parent / "src", *filter(None, [options.beside])]
            rounds = [[_seconds(source, command, directory) for source in sources] for _ in range(RUNS)]
            medians = [statistics.median(column) for column in zip(*rounds, strict=True)]
            beside = f", beside {medians[1]:.2f} s: {medians[0] / medians[1]:.2f} times" if options.beside else ""
            sys.stdout.write(f"{' '.join(command[:2]):18} {medians[0]:.2f} s{beside}\n")


def _fill(place: SampleRepository, root: Path, hours: int, *, is_dated: bool) -> None:
    cluster = Cluster()
    cluster.put(b"a", b"")
    for hour in range(hours):
        cluster.compact(cluster.revision)
        point = place.back_up(cluster).manifest
        archived = Archived(_hour(place, root, cluster, point, is_dated=is_dated, links=hour < hours - 48))
        place.archived = lambda memory, revision, archived=archived: archived  # type: ignore[misc]
        place.now = point.time + timedelta(hours=1)


def _hour(
    place: SampleRepository, root: Path, cluster: Cluster, point: Manifest, *, is_dated: bool, links: bool
) -> list[Batch]:
    """Write the batches of the hour after `point`, with the modification times that they would have had."""
    repository, batches, before = place.repository(), list[Batch](), ""
    sealing = Sealing(repository.id, place.epoch, place.writer)
    for number in range(BATCHES_PER_HOUR):
        start, first = cluster.revision, int(point.time.timestamp()) + number * SECONDS_PER_BATCH
        if number % 50 == 0:
            cluster.put(b"a", b"%d" % number)
        records = [record_of(*element) for element in cluster.elements(start + 1)]
        seconds = tuple((second, cluster.revision) for second in range(first, first + SECONDS_PER_BATCH))
        notes = Notes(point.lineage, start, cluster.revision, before, point.sequence, len(records), seconds, {})
        time, salt = point.time + timedelta(seconds=number * SECONDS_PER_BATCH + 7), place.entropy(SALT_SIZE)
        is_link = links and not records and number < BATCHES_PER_HOUR - 1
        content = b"" if is_link else _sealed(records, notes, sealing, salt, place.spill)
        before = hashlib.sha256(content or salt).hexdigest()
        dated = object_names.run(point.lineage, ObjectClass.LOG, time, salt, before)
        name = dated if is_dated else notes.batch_name(number + 1, before)
        if is_link:
            os.link(root / batches[-1].reader.name, root / name)
        else:
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_bytes(content)
            os.utime(root / name, (time.timestamp(), time.timestamp()))
        opened = open_batch(repository, name, len(content), store=LocalStore(root)) if records else batches[-1]
        batches.append(Batch(opened.reader, notes))
    return batches


def _sealed(records: list[StoredRecord], notes: Notes, sealing: Sealing, salt: bytes, spill: Path) -> bytes:
    with write_batch(records, notes, sealing, salt=salt, spill=spill) as written:
        return b"".join(written.content())


def _seconds(source: Path, command: list[str], directory: Path) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    environment = os.environ | {"PYTHONPATH": str(source), "BACKSTAY_STATE_DIR": str(directory / "state")}
    arguments = [sys.executable, "-m", "backstay", command[0], str(directory / "place"), *command[1:]]
    subprocess.run(arguments, env=environment, stdout=subprocess.DEVNULL, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


if __name__ == "__main__":
    main()
