"""A restored moment has the content of its source, and no history that the source had compacted."""

import random
from pathlib import Path

import pytest

from backstay.backups.restore.restore import plan_restore, restore
from backstay.durable import LocalDisk
from backstay.repository.archive.moments import open_chosen
from backstay.repository.points.selection import choose
from backstay.runtime import native
from backstay.runtime.clock import SystemClock
from backstay.snapshot.opened import open_file
from backstay.telemetry import SilentProgress
from tests.support.backups.followed_cluster import BatchWriter
from tests.support.backups.sample_repository import Cluster, SampleRepository, small_history
from tests.support.harness.sampling import few

pytestmark = pytest.mark.slow


def restored(repo: SampleRepository, revision: int, target: Path) -> Path:
    repository = repo.repository()
    point = open_chosen(repository, choose(repository, repo.catalogue().points, str(revision)))
    plan = plan_restore(point, target, revision=revision)
    restore(point, plan, disk=LocalDisk(), clock=SystemClock(), entropy=repo.entropy, progress=SilentProgress())
    return target


@pytest.mark.parametrize("seed", few(range(30), 2))
@pytest.mark.parametrize("is_native", [True, False])
def test_every_moment_is_its_source_after_a_compaction(
    tmp_path: Path, seed: int, is_native: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not is_native:
        monkeypatch.setattr(native, "absent", "left out by this test")
    chance, repo, cluster = random.Random(seed), SampleRepository(), small_history()
    writing = BatchWriter(repo, repo.back_up(cluster))
    sources: dict[int, Cluster] = {}
    watched = cluster.copy()  # a watch has delivered each change before a compaction removes it
    for step in range(16):
        key = b"key-%d" % chance.randrange(3)
        change = (key, None if key in cluster.live() and chance.random() < 0.4 else chance.randbytes(9))
        cluster.write([change])
        watched.write([change])
        if step % 5 == 3:
            cluster.compact(cluster.revision - chance.randrange(4))
        sources[cluster.revision] = cluster.copy()
        if step % 2:
            writing.cut(watched)
        if step == 11:
            backed_up = sources.pop(cluster.revision)
            writing = BatchWriter(repo, repo.back_up(cluster))
    for revision, source in sources.items():
        with open_file(restored(repo, revision, tmp_path / f"{revision}.db")) as store:
            assert store.revision == revision
            assert source.compact_revision <= store.compact_revision
            if backed_up.compact_revision <= revision < backed_up.revision:
                assert store.compact_revision == backed_up.compact_revision, "the next backup proves this history"
            if store.compact_revision > source.compact_revision:
                source.compact(store.compact_revision)
            assert list(store.elements(0)) == list(source.elements())
