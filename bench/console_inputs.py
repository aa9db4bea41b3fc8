"""The sources on which `bench.console` measures. They are made once, in the cache directory, which takes six minutes."""

import shutil
import sys
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path

from backstay.blobs.local import LocalStore
from backstay.repository.notes.verification_results import Fact, PointFact, put_fact
from bench import kubernetes_store
from bench.places import Place as Repository
from bench.stores import cache_directory
from tests.support.backups.sample_repository import Cluster, SampleRepository

CLUSTERS = 100
BACKUPS_OF_EACH = 48
"""Each of the many clusters has the hourly backups of two days, and each backup was verified."""
MANY_BACKUPS = 1000
_HOLE = range(500, 540)
"""The hours without a backup."""


def snapshot() -> Path:
    """A snapshot file with 190,000 objects."""
    return kubernetes_store.prepare(kubernetes_store.GIB, cache_directory())


def two_backups(size: int = kubernetes_store.GIB, namespaces: int = kubernetes_store.NAMESPACES) -> Path:
    """A directory with an encrypted `repository` and its `identity`. 1 % of the objects differ in its two backups."""

    def make(directory: Path) -> None:
        earlier, later = (
            kubernetes_store.prepare(size, cache_directory(), earlier=is_earlier, namespaces=namespaces)
            for is_earlier in (True, False)
        )
        repository = Repository(directory)
        for each in (earlier, later):
            repository.backup("--from", each)
        earlier.unlink()

    return _made(f"two-backups-{size >> 20}MiB-{namespaces}-namespaces", make)


def many_backups() -> Path:
    """A directory with an encrypted `repository` of 1,000 hourly backups, and its `identity`."""

    def make(directory: Path) -> None:
        place = _repository(
            directory / "repository", "shop", [each for each in range(MANY_BACKUPS + len(_HOLE)) if each not in _HOLE]
        )
        _write_identity(directory / "identity", place)

    return _made("console-many-backups", make)


def many_clusters() -> Path:
    """A directory with one encrypted repository for each cluster, `cluster-NN`."""

    def make(directory: Path) -> None:
        for number in range(CLUSTERS):
            _repository(directory / f"cluster-{number:02d}", f"cluster-{number:02d}", list(range(BACKUPS_OF_EACH)))

    return _made("console-many-clusters", make)


def _repository(directory: Path, name: str, hours: list[int]) -> SampleRepository:
    directory.mkdir()
    place, cluster = SampleRepository(LocalStore(directory), spill=directory.parent), Cluster()
    place.cluster, begin = name, datetime.now(UTC) - timedelta(hours=hours[-1])
    for hour in hours:
        cluster.put(b"/registry/leases/kube-node-lease/node-%d" % (hour % 7), b"%d" % hour)
        place.now = begin + timedelta(hours=hour)
        point = place.back_up(cluster).manifest
        fact = Fact(place.now, "backstay", (PointFact(point.lineage, point.sequence, "intact", "intact", 300),))
        put_fact(place.repository(readable=False), fact, place.writer, place.entropy)
    return place


def _write_identity(path: Path, place: SampleRepository) -> None:
    path.write_text(f"{place.operator.secret}\n")
    path.chmod(0o600)


def _made(name: str, make: Callable[[Path], None]) -> Path:
    directory = cache_directory() / name
    if not (directory / "complete").exists():
        print(f"making {directory}", file=sys.stderr)
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
        make(directory)
        (directory / "complete").touch()
    return directory
