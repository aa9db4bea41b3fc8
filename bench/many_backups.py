"""Measures commands in repositories with many backups: `python -m bench.many_backups [--points 100,1000,10000]`.

A backup was made every quarter of an hour, and a base every day, so a manifest names up to two hundred runs. Only the backups of
the last hour are real; the runs of the others do not exist, which these commands do not notice. Processor time is compared with
the goals for 10,000 backups.
"""

import argparse
import sys
import tempfile
from collections.abc import Sequence
from datetime import timedelta
from pathlib import Path

from backstay.blobs.local import LocalStore
from backstay.crypto.object_encryption import SALT_SIZE, ObjectClass
from backstay.repository import object_names
from backstay.repository.lineage.commit import put_slots
from backstay.repository.lineage.manifest import BACKUP, Manifest, RunReference, encode_manifest, seal_facts
from backstay.repository.repository import sha256_text
from bench.measure import run
from tests.support.backups.sample_repository import Cluster, SampleRepository

DAY = 96
"""Backups between two bases."""
GOALS = {"restore": 2.0, "restore --at ID": 5.0, "list": 5.0, "status": 5.0}
"""Seconds of processor time with 10,000 backups."""


def main(arguments: Sequence[str]) -> int:
    """Measure, and print a table. The status is 1 if a goal was missed."""
    parser = argparse.ArgumentParser(prog="python -m bench.many_backups", description=__doc__)
    parser.add_argument("--points", default="100,1000,10000", help="how many backups the repositories have")
    chosen = parser.parse_args(arguments)
    missed = 0
    print("| backups | command | processor seconds | goal |\n|---:|---|---:|---:|")
    for count in map(int, chosen.points.split(",")):
        with tempfile.TemporaryDirectory(prefix="backstay-bench-") as directory:
            for command, seconds in measure(Path(directory), count).items():
                missed += seconds > GOALS[command]
                print(f"| {count:,} | `{command}` | {seconds:.2f} | {GOALS[command]:g} |", flush=True)
    return int(missed > 0)


def measure(directory: Path, count: int) -> dict[str, float]:
    """The processor seconds of each command."""
    place, last = make(directory / "repository", count)
    identity = directory / "operator.key"
    identity.write_text(f"{place.operator.secret}\n")
    identity.chmod(0o600)
    common = (directory / "repository", "--identity", identity, "--state-dir", directory / "state", "--quiet")
    backstay = (Path(sys.executable).with_name("backstay"),)
    commands = {
        "restore": ("restore", *common, "--to", directory / "newest.db"),
        "restore --at ID": ("restore", *common, "--to", directory / "named.db", "--at", last),
        "list": ("list", *common),
        "status": ("status", *common),
    }
    return {name: run([*backstay, *map(str, command)]).processor_seconds for name, command in commands.items()}


def make(directory: Path, count: int) -> tuple[SampleRepository, str]:
    """A repository with `count` backups, and the id of the last but one."""
    directory.mkdir()
    place, cluster = SampleRepository(LocalStore(directory), spill=directory.parent), Cluster()
    cluster.put(b"/registry/pods/default/web", b"1")
    first = place.back_up(cluster)
    repository, epoch = place.repository(readable=False), place.epoch
    slots = put_slots(repository, epoch) if epoch is not None else ()
    previous, lineage = first.manifest.sha256, first.manifest.lineage
    states: list[RunReference] = []
    histories: list[RunReference] = []
    for sequence in range(2, count - 3):
        if sequence % DAY == 2:
            states, histories = [_run(place, lineage, ObjectClass.BASE)], []
        states.append(_run(place, lineage, ObjectClass.STATE))
        histories.append(_run(place, lineage, ObjectClass.HISTORY))
        manifest = Manifest(
            lineage, sequence, previous, None, BACKUP, first.manifest.cluster, place.now, 1,
            (*states, *histories, _run(place, lineage, ObjectClass.ENTRIES)), slots,
            seal_facts(first.facts, repository.id, epoch, place.entropy(SALT_SIZE)),
        )  # fmt: skip
        data = encode_manifest(manifest, repository.id, place.writer)
        path = directory / manifest.where
        path.write_bytes(data)  # without a sync, which would take minutes
        previous = sha256_text(data)
        place.now += timedelta(minutes=15)
    place.memory = None
    ids = []
    for number in range(4):
        cluster.put(b"/registry/pods/default/web", b"%d" % number)
        ids.append(place.back_up(cluster).manifest.id)
    return place, ids[-2]


def _run(place: SampleRepository, lineage: str, kind: ObjectClass) -> RunReference:
    name = object_names.run(lineage, kind, place.now, place.entropy(8), place.entropy(32).hex())
    return RunReference(kind, name, 1000)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
