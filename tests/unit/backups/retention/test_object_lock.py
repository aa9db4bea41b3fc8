"""Locks by class: nothing that is locked is deleted, a sweep counts it and goes on, and what must stay longer is locked longer."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.retention.object_lock import extend_locks, lock_point
from backstay.blobs.interface import BlobStore
from backstay.blobs.local import LocalStore
from backstay.errors import BackstayError
from backstay.policy.retention.policy import Policy, Rule
from backstay.repository.points.incremental import BaseRule
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import small_history
from tests.support.services.memory_store import MemoryStore

POLICY = Policy((Rule.parse("1d:30d"),), timedelta(days=3), 1)
LATER = datetime.now(UTC) + timedelta(days=2)


@pytest.mark.parametrize("kind", ["memory", "local"])
def test_a_locked_object_is_not_deleted_before_its_date(kind: str, tmp_path: Path) -> None:
    store: BlobStore = MemoryStore() if kind == "memory" else LocalStore(tmp_path)
    store.put("runs/a", b"1")
    store.put("runs/b", b"1")
    assert store.locked_until("runs/a") is None
    store.lock("runs/a", LATER)
    store.lock("runs/a", LATER - timedelta(days=1))  # a lock never becomes shorter
    assert store.locked_until("runs/a") == LATER
    with pytest.raises(BackstayError) as raised:
        store.delete("runs/a")
    assert isinstance(raised.value, errors.BlobLocked)
    assert [blob.name for blob in store.list()] == ["runs/a", "runs/b"]
    store.lock("runs/b", datetime.now(UTC) - timedelta(seconds=1))
    store.delete("runs/b")
    store.put("runs/b", b"2")
    assert store.locked_until("runs/b") is None
    with pytest.raises(BackstayError) as absent:
        store.lock("runs/nothing", LATER)
    assert isinstance(absent.value, errors.BlobNotFound)


def test_a_date_that_cannot_be_read_locks_for_ever(tmp_path: Path) -> None:
    store = LocalStore(tmp_path)
    store.put("a", b"1")
    (tmp_path / ".until-a").write_text("soon\n")
    with pytest.raises(BackstayError) as raised:
        store.delete("a")
    assert isinstance(raised.value, errors.BlobLocked)


def test_a_sweep_skips_and_counts_locked_objects_and_deletes_them_later(tmp_path: Path) -> None:
    repo, cluster = MaintainedRepository(spill=tmp_path), small_history()
    first = repo.back_up(cluster)
    lock_point(repo.repository(), first.manifest, POLICY)
    cluster.put(b"a", b"2")
    repo.memory = None
    repo.back_up(cluster)
    repo.expire(repo.catalogue().points[:1])
    repo.pass_time(days=4)
    swept = repo.sweep()
    kinds = {name.split("/")[2] for name in swept.locked if name.startswith("runs/")}
    assert kinds == {"base", "history", "entries"}
    assert (swept.points, swept.refused) == ((), ())
    repo.pass_time(days=2)  # that of the history ends with the window in which every point is kept
    assert {name.split("/")[2] for name in repo.sweep().locked if name.startswith("runs/")} == {"base", "entries"}
    repo.pass_time(days=30)
    swept = repo.sweep()
    assert (swept.points, swept.locked) == ((first.manifest.id,), ())
    assert repo.assert_all_restore() == 1
    assert len(repo.run_names()) == 3


def test_a_base_that_later_points_rest_upon_is_locked_longer(tmp_path: Path) -> None:
    repo, cluster = MaintainedRepository(spill=tmp_path), small_history()
    first = repo.back_up(cluster)
    base = first.manifest.runs[0].name
    lock_point(repo.repository(), first.manifest, POLICY)
    before = repo.store.locked_until(base)
    repo.pass_time(days=25)
    cluster.put(b"a", b"2")
    second = repo.back_up(cluster, rule=BaseRule(timedelta(days=90)))
    repo.pass_time(minutes=5)
    done = extend_locks(repo.repository(), repo.catalogue().points, POLICY, now=repo.now)
    assert done.count
    after = repo.store.locked_until(base)
    assert before is not None and after is not None
    assert base in {run.name for run in second.manifest.runs}
    assert after > before
    assert extend_locks(repo.repository(), repo.catalogue().points, POLICY, now=repo.now).count == 0
