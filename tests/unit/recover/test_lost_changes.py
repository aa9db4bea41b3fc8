"""A loss is counted only against data of the same history. Against any other data it is unknown."""

import random
from pathlib import Path

import pytest

from backstay.formats import schema
from backstay.formats.recovery_record import RecoveryRecord, encode_recoveries
from backstay.recover.bootstrap.lost_changes import Loss, find_loss
from tests.support.backups.repository_histories import step
from tests.support.backups.sample_repository import Cluster

SEEDS = range(20)


def started(source: random.Random) -> Cluster:
    """A cluster in which somebody has made a first object: always the same key and revision, but with a new uid."""
    cluster = Cluster()
    cluster.put(b"/registry/namespaces/shop", source.randbytes(16))
    return cluster


def aged(cluster: Cluster, source: random.Random) -> Cluster:
    later = cluster.copy()
    for _ in range(source.randrange(60)):
        step(later, source)
    return later


def loss_of(snapshot: Cluster, old: Cluster, place: Path) -> Loss:
    (place / "old/member/snap").mkdir(parents=True)
    old.file(place / "old/member/snap/db")
    return find_loss(snapshot.file(place / "etcd.db"), None, place / "old", None, skip_hash_check=True)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_later_state_of_the_same_cluster_gives_the_exact_loss(seed: int, tmp_path: Path) -> None:
    source = random.Random(seed)
    snapshot = aged(started(source), source)
    old = aged(snapshot, source)
    loss = loss_of(snapshot, old, tmp_path)
    assert (loss.why_unknown, loss.revisions) == ("", old.revision - snapshot.revision)
    assert loss.created.count == len(old.live().keys() - snapshot.live().keys())
    assert loss.deleted.count == len(snapshot.live().keys() - old.live().keys())


@pytest.mark.parametrize("seed", SEEDS)
def test_a_cluster_that_began_again_on_an_emptied_disk_gives_no_numbers(seed: int, tmp_path: Path) -> None:
    source = random.Random(seed)
    snapshot, old = aged(started(source), source), aged(started(source), source) if seed else Cluster()
    assert loss_of(snapshot, old, tmp_path).why_unknown.endswith(("its disk was wiped", "on a wiped disk"))


def test_a_cluster_that_went_on_from_an_earlier_backup_gives_no_numbers(tmp_path: Path) -> None:
    snapshot = started(random.Random(0))
    old = snapshot.copy()
    snapshot.put(b"key", b"one")
    old.put(b"key", b"another")
    old.put(b"key", b"and more")
    assert "the history of the old data differs" in loss_of(snapshot, old, tmp_path).why_unknown


@pytest.mark.parametrize("seed", SEEDS[:5])
def test_data_that_ends_before_the_snapshot_gives_no_numbers(seed: int, tmp_path: Path) -> None:
    """The first record of every API server is the same, so a new cluster can look like the beginning of the lost one."""
    source = random.Random(seed)
    old = aged(started(source), source)
    snapshot = aged(old, source)
    snapshot.put(b"key", b"later")
    assert "older than the snapshot" in loss_of(snapshot, old, tmp_path).why_unknown


def test_the_revisions_that_an_earlier_recovery_has_skipped_are_no_loss(tmp_path: Path) -> None:
    snapshot, raised_to = started(random.Random(0)), 10**9
    record = RecoveryRecord(member="8e9e", source_revision=snapshot.revision, raised_to=raised_to)
    old = snapshot.copy()
    old.revision = raised_to
    old.put(b"key", b"value")
    entries = sorted([*old.entries(), (schema.META, schema.RECOVERIES, encode_recoveries([record]))])
    old.entries = lambda: iter(entries)
    loss = loss_of(snapshot, old, tmp_path)
    assert (loss.why_unknown, loss.revisions) == ("", 1)
