"""A point that is read is pinned, the pin renewed while work goes on, and gone afterwards; who may only read reads on."""

from datetime import timedelta
from pathlib import Path

import pytest

from backstay.backups.restore.pin import kept_from_deletion
from backstay.backups.restore.verify import RepositoryVerification, verify
from backstay.blobs.wrappers.read_only import ReadOnlyStore
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.repository import open_repository
from backstay.repository.retention import pins
from backstay.repository.retention.pins import RENEWED_AFTER, pinned_points
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from backstay.snapshot.verification_level import Level
from backstay.telemetry import SilentProgress
from backstay.testing.clock import SteppingClock
from tests.support.backups.maintained_repository import MaintainedRepository, copied
from tests.support.backups.maintenance_events import StoreWithEvents, nothing, ready
from tests.support.backups.sample_repository import SampleRepository, small_history


def test_a_pin_is_there_while_a_point_is_read_and_renewed_by_its_progress() -> None:
    repo = SampleRepository()
    point = repo.back_up(small_history()).manifest
    clock = SteppingClock(repo.now)
    with kept_from_deletion(
        repo.repository(), point, clock=clock, entropy=repo.entropy, progress=SilentProgress()
    ) as progress:  # fmt: skip
        first = [blob.name for blob in repo.store.list("pins/")]
        assert len(first) == 1
        progress.advance(1)
        assert [blob.name for blob in repo.store.list("pins/")] == first
        clock.sleep(RENEWED_AFTER.total_seconds() + 1)
        progress.advance(1)
        renewed = [blob.name for blob in repo.store.list("pins/")]
        assert len(renewed) == 1
        assert renewed != first
    assert not repo.store.list("pins/")


def test_a_long_verification_renews_its_pin(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pins, "RENEWED_AFTER", timedelta(milliseconds=20))
    repo = SampleRepository()
    point = repo.back_up(small_history()).manifest
    seen: set[str] = set()

    def is_renewed() -> bool:
        seen.update(blob.name for blob in repo.store.list("pins/"))
        return len(seen) > 1

    class SlowProgress(SilentProgress):
        def begin(self, phase: str, total_bytes: int | None) -> None:
            assert wait_until(is_renewed, SystemClock(), timeout=30)

    repository = repo.repository()
    verify(
        repository, read_catalogue(repository), [point], Level.REBUILT,
        spill=tmp_path, entropy=repo.entropy, progress=SlowProgress(), clock=SystemClock(),
    )  # fmt: skip
    assert len(seen) > 1
    assert not repo.store.list("pins/")


def test_without_permission_to_write_there_is_no_pin_and_no_failure() -> None:
    repo = SampleRepository()
    point = repo.back_up(small_history()).manifest
    repository = open_repository(ReadOnlyStore(repo.store), ())
    clock = SteppingClock(repo.now)
    with kept_from_deletion(repository, point, clock=clock, entropy=repo.entropy, progress=SilentProgress()):
        assert not pinned_points(repo.store, repo.now)


def test_a_point_that_was_swept_since_it_was_chosen_is_left_out_of_a_verification(tmp_path: Path) -> None:
    repo, cluster = MaintainedRepository(spill=tmp_path), small_history()
    for _ in range(3):
        cluster.put(b"a", b"1")
        repo.back_up(cluster)
    chosen = repo.catalogue().points
    repo.expire(chosen[:1])
    repo.pass_time(days=3)
    assert repo.sweep().points == (chosen[0].id,)
    verified = verify(
        repo.opened(), repo.catalogue(), chosen, Level.REBUILT,
        spill=tmp_path, entropy=repo.entropy, progress=SilentProgress(), clock=repo.clock,
    )  # fmt: skip
    assert [each.manifest.id for each in verified.points] == [each.id for each in chosen[1:]]
    assert verified.all_findings == ()
    assert not repo.store.list("pins/")


def test_a_concurrent_sweep_is_not_reported_as_damage_by_verify(tmp_path: Path) -> None:
    repo, _ = ready("sweep")
    original = repo.store

    def verified(store: StoreWithEvents) -> RepositoryVerification:
        repository = repo.opened(store)  # type: ignore[arg-type]
        catalogue = read_catalogue(repository)
        return verify(
            repository, catalogue, catalogue.points, Level.INTACT,
            spill=tmp_path, entropy=repo.entropy, progress=SilentProgress(),
        )  # fmt: skip

    counting = StoreWithEvents(original, 0, nothing)
    assert len(verified(counting).points) == 2
    for at in range(1, counting.calls + 1, 4):
        repo.store = copied(original, repo.clock)
        found = verified(StoreWithEvents(repo.store, at, repo.sweep))  # type: ignore[arg-type]
        assert [each.level for each in found.points] == ["intact"] * 2, at
