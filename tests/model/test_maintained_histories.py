"""Random histories of backups, marks, fades, recalls, merges and sweeps: every point that stays gives back exactly what was."""

import random
from datetime import timedelta
from pathlib import Path

import pytest

from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.points.incremental import BaseRule
from tests.support.backups.maintained_histories import HISTORIES, maintained_history
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import Cluster


@pytest.mark.parametrize("seed", range(HISTORIES))
def test_every_kept_backup_restores_the_clusters_state(seed: int, tmp_path: Path) -> None:
    maintained_history(seed, tmp_path, random.Random(seed).randrange(6, 16))


def test_a_long_history_shrinks_to_what_is_kept(tmp_path: Path) -> None:
    repo, cluster = MaintainedRepository(spill=tmp_path), Cluster()
    for number in range(40):
        for each in range(10):
            cluster.put(b"key-%d" % (each % 7), b"%d" % number * 50)
        cluster.compact(cluster.revision - 3)
        repo.back_up(cluster, rule=BaseRule(timedelta(days=900), 1e9))
        repo.pass_time(hours=1)
    before = len(repo.run_names())
    points = repo.catalogue().points
    kept = [*points[9:-1:10], points[-1]]
    repo.expire([each for each in points if each not in kept])
    merged = repo.merge()
    assert merged.rows == 4
    assert merged.after_bytes < merged.before_bytes
    assert repo.sweep().removed == 0
    repo.pass_time(hours=25)
    swept = repo.sweep()
    assert len(swept.points) == len(points) - len(kept)
    assert len(repo.run_names()) < before / 4
    assert [each.id for each in repo.catalogue().points] == [each.id for each in kept]
    assert repo.assert_all_restore() == len(kept)
    assert not repo.catalogue().expired
    # A writer that remembers what was merged goes on from the merged runs.
    cluster.put(b"after", b"1")
    point = repo.back_up(cluster)
    assert not point.base_reason or "last full backup was taken at" in point.base_reason
    assert repo.assert_all_restore() == len(kept) + 1


def test_old_manifests_go_and_the_chain_begins_later(tmp_path: Path) -> None:
    repo, cluster = MaintainedRepository(spill=tmp_path), Cluster()
    for number in range(8):
        cluster.put(b"a", b"%d" % number)
        repo.back_up(cluster, rule=BaseRule(timedelta(hours=0), 1.0))
    points = repo.catalogue().points
    repo.expire(points[:5])
    repo.pass_time(days=8)
    swept = repo.sweep()
    assert swept.manifests == 5
    lineage = read_catalogue(repo.repository()).require_intact().lineages[0]
    assert lineage.manifests[0].sequence == 6
    assert [each.id for each in repo.catalogue().points] == [each.id for each in points[5:]]
    assert repo.assert_all_restore() == 3
    cluster.put(b"a", b"more")
    repo.back_up(cluster)
    assert repo.assert_all_restore() == 4
