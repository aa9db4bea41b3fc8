"""Maintenance and copies keep the batches of the archive: they stay as long as nothing else has their records."""

import re
from datetime import timedelta
from pathlib import Path

import pytest

from backstay.backups.copy.plan import make_plan
from backstay.backups.restore.verify import verify
from backstay.backups.restore.verify_archive import archive_findings
from backstay.backups.retention.sweep import plan_sweep, sweep
from backstay.crypto.object_encryption import ObjectClass
from backstay.findings.repositories import ARCHIVE_DAMAGED
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.points.incremental import BaseRule
from backstay.repository.points.selection import choose
from backstay.snapshot.verification_level import Level
from backstay.telemetry import SilentProgress
from tests.support.backups.followed_cluster import BatchWriter
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import Cluster, SampleRepository, small_history
from tests.support.services.memory_store import MemoryStore

LONG = timedelta(days=5)


def changed(repo: SampleRepository, cluster: Cluster, writing: BatchWriter) -> str:
    cluster.put(b"a", b"%d" % cluster.revision)
    return writing.cut(cluster)


def test_old_batches_go_when_a_backup_has_their_records_and_no_others_do() -> None:
    repo, cluster = SampleRepository(), small_history()
    writing = BatchWriter(repo, repo.back_up(cluster))
    covered = [changed(repo, cluster, writing) for _ in range(3)]
    complete = repo.back_up(cluster)
    behind = BatchWriter(repo, complete)
    lost = changed(repo, cluster, behind)
    cluster.put(b"b", b"not in the archive")
    assert not repo.back_up(cluster).is_complete
    assert not plan_sweep(repo.repository(), now=repo.now).batches, "a restore may be reading them"
    repo.now += LONG
    assert {each.name for each in plan_sweep(repo.repository(), now=repo.now).batches} == set(covered)
    sweep(repo.repository(), repo.writer, clock=repo.clock, allow_many=True)
    left = {blob.name for blob in repo.store.list("runs/") if "/log/" in blob.name}
    assert lost in left
    assert left.isdisjoint(covered)
    revision = cluster.revision - 1
    assert choose(repo.repository(), repo.catalogue().points, str(revision)).point.sequence in (2, 3)


def test_without_an_identity_every_batch_stays() -> None:
    repo, cluster = SampleRepository(), small_history()
    writing = BatchWriter(repo, repo.back_up(cluster))
    changed(repo, cluster, writing)
    repo.back_up(cluster)
    repo.now += LONG
    assert not plan_sweep(repo.repository(readable=False), now=repo.now).batches


@pytest.mark.parametrize("is_dated", [False, True], ids=["numbered", "of version 0.2"])
def test_without_an_identity_batches_go_with_their_backup(is_dated: bool) -> None:
    repo, cluster, names = MaintainedRepository(), small_history(), list[str]()
    for _ in range(2):
        name = changed(repo, cluster, BatchWriter(repo, repo.back_up(cluster, rule=BaseRule(timedelta(0)))))
        if is_dated:
            dated = re.sub(r"/log/[0-9/]{10}", f"/log/{repo.now:%Y/%m/%d}", name)
            repo.store.put(dated, b"".join(repo.store.get(name)))
            repo.store.delete(name)
            name = dated
        names.append(name)
        repo.archived = lambda *_: None
        repo.now += LONG

    def swept() -> set[str]:
        sweep(repo.repository(readable=False), repo.writer, clock=repo.clock, allow_many=True)
        return set(names) - repo.run_names()

    repo.expire(repo.catalogue().points[:1])
    assert not swept(), "the mark can still be taken back"
    repo.now += LONG
    assert swept() | swept() == {names[0]}


def test_a_copy_gets_the_batches_behind_the_last_backup() -> None:
    repo, cluster = SampleRepository(), small_history()
    writing = BatchWriter(repo, repo.back_up(cluster))
    name = changed(repo, cluster, writing)
    repository = repo.repository(readable=False)
    plan = make_plan(repository, read_catalogue(repository), MemoryStore(repo.clock))
    order = [each.name for each in plan.missing]
    assert name in order
    assert order.index(name) < order.index(repo.catalogue().points[0].where)


def test_batches_are_not_reported_as_unused(tmp_path: Path) -> None:
    repo, cluster = SampleRepository(), small_history()
    writing = BatchWriter(repo, repo.back_up(cluster))
    changed(repo, cluster, writing)
    repository = repo.repository()
    catalogue = read_catalogue(repository)
    found = verify(
        repository, catalogue, catalogue.points, Level.INTACT,
        spill=tmp_path, entropy=repo.entropy, progress=SilentProgress(),
    )  # fmt: skip
    assert not found.all_findings


def test_missing_notes_of_a_backup_are_a_finding_and_do_not_hide_the_others() -> None:
    repo, cluster = SampleRepository(), small_history()
    writing = BatchWriter(repo, repo.back_up(cluster))
    changed(repo, cluster, writing)
    complete = repo.back_up(cluster).manifest
    behind = BatchWriter(repo, repo.back_up(cluster))
    lost = [complete.of_kind(ObjectClass.LOG)[0].name, changed(repo, cluster, behind)]
    changed(repo, cluster, behind)
    for name in lost:
        repo.store.delete(name)
    found = archive_findings(repo.repository(), repo.catalogue().points)
    assert [each.code for each in found] == [ARCHIVE_DAMAGED.code] * 2
