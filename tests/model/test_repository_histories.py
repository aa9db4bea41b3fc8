"""Random histories, backups at random moments: every point gives back exactly what the cluster held then."""

import random
from pathlib import Path

import pytest

from backstay.backups.agent.repository_state import read_heads
from backstay.crypto.object_encryption import ObjectClass
from backstay.errors import BackstayError
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import read_catalogue
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.repository_histories import HISTORIES, check_history
from tests.support.backups.sample_repository import Cluster, SampleRepository


@pytest.mark.parametrize("seed", range(HISTORIES))
def test_every_backup_restores_the_clusters_state(seed: int, tmp_path: Path) -> None:
    check_history(seed, tmp_path)


def test_a_deletion_that_was_compacted_away_before_the_backup_is_known() -> None:
    repo, cluster = SampleRepository(), Cluster()
    cluster.put(b"stays", b"1")
    cluster.put(b"goes", b"1")
    repo.back_up(cluster)
    cluster.delete(b"goes")
    cluster.put(b"stays", b"2")
    cluster.compact(cluster.revision)
    point = repo.back_up(cluster)
    assert not point.base_reason
    assert repo.elements(point.manifest) == list(cluster.elements())
    assert repo.live(point.manifest) == {b"stays": b"2"}


def test_a_restored_cluster_that_went_on_otherwise_begins_a_new_lineage_and_both_restore() -> None:
    repo, cluster = SampleRepository(), Cluster()
    for number in range(9):
        cluster.put(b"a%d" % number, b"1")
    first = repo.back_up(cluster)
    fork = cluster.copy()
    cluster.put(b"left", b"1")
    second = repo.back_up(cluster)
    fork.put(b"right", b"2")
    fork.put(b"right", b"3")
    third = repo.back_up(fork)
    assert second.manifest.lineage == first.manifest.lineage
    assert third.manifest.lineage != first.manifest.lineage
    assert third.manifest.parent is not None and third.manifest.parent.sequence == 2
    assert "differs from the last backup" in third.base_reason
    assert repo.live(second.manifest) == cluster.live()
    assert repo.live(third.manifest) == fork.live()


def test_a_revision_that_went_back_begins_a_new_lineage() -> None:
    repo, cluster = SampleRepository(), Cluster()
    cluster.put(b"a", b"1")
    old = cluster.copy()
    cluster.put(b"a", b"2")
    first = repo.back_up(cluster)
    second = repo.back_up(old)
    assert second.manifest.lineage != first.manifest.lineage
    assert repo.live(second.manifest) == old.live()


def test_only_new_records_are_stored() -> None:
    repo, cluster = SampleRepository(), Cluster()
    for number in range(2000):
        cluster.put(b"/registry/pods/%d" % number, random.Random(number).randbytes(200))
    base = repo.back_up(cluster)
    cluster.put(b"/registry/pods/7", b"new")
    cluster.put(b"/registry/pods/7", b"newer")
    point = repo.back_up(cluster)
    assert point.new_bytes < base.new_bytes / 50
    kinds = [run.kind for run in point.manifest.runs]
    assert kinds == [ObjectClass.BASE, ObjectClass.STATE, ObjectClass.HISTORY, ObjectClass.ENTRIES]
    assert repo.elements(point.manifest) == list(cluster.elements())


def test_a_run_that_is_gone_leads_to_a_new_base() -> None:
    repo, cluster = SampleRepository(), Cluster()
    cluster.put(b"a", b"1")
    first = repo.back_up(cluster)
    repo.store.delete(first.manifest.runs[0].name)
    cluster.put(b"a", b"2")
    second = repo.back_up(cluster)
    assert "cannot be found in storage" in second.base_reason
    assert repo.live(second.manifest) == {b"a": b"2"}


@pytest.mark.parametrize("above", [1, 900])
@pytest.mark.parametrize("is_remembered", [True, False])
def test_a_junk_object_above_the_head_does_not_block_backups(above: int, is_remembered: bool) -> None:
    repo, cluster = SampleRepository(), Cluster()
    cluster.put(b"a", b"1")
    point = repo.back_up(cluster).manifest
    repo.store.put(object_names.manifest(point.lineage, point.sequence + above), b"planted")
    assert read_heads(repo.repository(), repo.now).newest == (point,)
    cluster.put(b"a", b"2")
    if not is_remembered:
        repo.memory = None
    second = repo.back_up(cluster).manifest
    assert second.lineage != point.lineage
    catalogue = read_catalogue(repo.repository())
    assert [each.id for each in catalogue.points] == [point.id, second.id]
    with pytest.raises(BackstayError) as raised:
        catalogue.require_intact()
    assert object_names.manifest(point.lineage, 2) in str(raised.value)


def test_revisions_that_left_nothing_behind_keep_no_later_point_from_coming_back(tmp_path: Path) -> None:
    """Keys can be created, deleted and compacted between two backups, so no data file covers these revisions."""
    repo, cluster = MaintainedRepository(spill=tmp_path), Cluster()
    cluster.put(b"a", b"1")
    repo.back_up(cluster)
    for number in range(3):
        cluster.put(b"brief", b"1")
        cluster.delete(b"brief")
        cluster.put(b"also brief", b"1")
        cluster.delete(b"also brief")
        cluster.compact(cluster.revision, keeps_tombstones=False)
        repo.back_up(cluster)
        cluster.put(b"a", b"%d" % number)
        repo.back_up(cluster)
    points = repo.catalogue().points
    assert repo.assert_all_restore() == len(points) == 7
    repo.expire(points[1:5])
    assert repo.merge().rows == 1
    repo.pass_time(days=2)
    repo.sweep()
    assert repo.assert_all_restore() == 3
