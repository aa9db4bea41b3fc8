"""A repository copied: whole or a beginning of it, whatever ends the copy; verified; and never over something else."""

from datetime import timedelta
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.copy.plan import make_plan
from backstay.backups.copy.transfer import copy_repository
from backstay.blobs.interface import Chunks, Content
from backstay.errors import BackstayError
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.notes.tags import put_tag, read_tags
from backstay.repository.notes.verification_results import Fact, PointFact, put_fact
from backstay.repository.points.incremental import BaseRule
from backstay.repository.points.reader import PointReader
from backstay.repository.repository import open_repository
from backstay.repository.retention.holds import put_hold, read_holds
from backstay.repository.retention.pins import explaining_sweeps
from backstay.telemetry import SilentProgress
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import SampleRepository, small_history
from tests.support.services.memory_store import MemoryStore


@pytest.fixture
def repo() -> SampleRepository:
    repo, cluster = SampleRepository(), small_history()
    for number in range(4):
        cluster.put(b"a", b"%d" % number)
        repo.back_up(cluster)
    repository, points = repo.repository(), repo.catalogue().points
    put_tag(repository, points[:1], "first", repo.writer, now=repo.now, entropy=repo.entropy)
    put_hold(repository, points[:1], "why", None, repo.writer, now=repo.now, entropy=repo.entropy)
    facts = (PointFact(points[0].lineage, 1, "rebuilt", "rebuilt"),)
    put_fact(repository, Fact(repo.now, "test", facts), repo.writer, repo.entropy)
    return repo


def contents(store: MemoryStore) -> dict[str, bytes]:
    return {blob.name: b"".join(store.get(blob.name)) for blob in store.list()}


def copied(repo: SampleRepository, target: MemoryStore) -> int:
    return copy_repository(repo.repository(readable=False), target, progress=SilentProgress()).copied_objects


def test_a_copy_is_identical_and_is_updated_incrementally(repo: SampleRepository) -> None:
    target = MemoryStore()
    assert copied(repo, target) == len(contents(repo.store))  # type: ignore[arg-type]
    assert contents(target) == contents(repo.store)  # type: ignore[arg-type]
    assert copied(repo, target) == 0
    cluster = small_history()
    cluster.put(b"new", b"1")
    repo.memory = None
    before = len(contents(target))
    repo.back_up(cluster)
    assert copied(repo, target) == len(contents(target)) - before > 0
    opened = open_repository(target, (repo.recovery,))
    points = read_catalogue(opened).require_intact().points
    for point in points:
        assert [each.element for each in PointReader(opened, point).everything()]
    assert [tag.text for tag in read_tags(opened)] == ["first"]
    assert [hold.reason for hold in read_holds(opened)] == ["why"]


class FailingStore(MemoryStore):
    """A store that fails at the nth put, before it or after it."""

    def __init__(self, step: int, *, after: bool) -> None:
        super().__init__()
        self.left, self.after = step, after

    def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
        self.left -= 1
        if self.left == 0 and not self.after:
            raise errors.StorageUnreachable("gone")
        size = super().put(name, content, create_only=create_only)
        if self.left == 0:
            raise errors.StorageUnreachable("gone")
        return size


@pytest.mark.slow
@pytest.mark.parametrize("after", [False, True], ids=["before", "after"])
def test_a_copy_that_is_interrupted_anywhere_lists_whole_points_and_goes_on(
    repo: SampleRepository, after: bool
) -> None:
    wanted = contents(repo.store)  # type: ignore[arg-type]
    for step in range(1, len(wanted) + 1):
        target = FailingStore(step, after=after)
        with pytest.raises(BackstayError) as raised:
            copied(repo, target)
        assert isinstance(raised.value, errors.StorageUnreachable)
        if "backstay.json" in contents(target):
            opened = open_repository(target, (repo.operator,))
            for point in read_catalogue(opened).require_intact().points:
                assert sum(1 for _ in PointReader(opened, point).everything())
        copied(repo, target)
        assert contents(target) == wanted


def test_an_object_that_does_not_match_its_hash_is_not_copied(repo: SampleRepository) -> None:
    class Flipping(MemoryStore):
        flipped = ""

        def get(self, name: str, *, offset: int = 0, length: int | None = None) -> Chunks:
            for chunk in super().get(name, offset=offset, length=length):
                yield bytes([chunk[0] ^ 1]) + chunk[1:] if name == self.flipped else chunk

    source = Flipping()
    for name, data in contents(repo.store).items():  # type: ignore[arg-type]
        source.put(name, data)
    for blob in [each for each in source.list() if each.name.startswith(("runs/", "keys/"))]:
        target = MemoryStore()
        source.flipped = ""
        repository = open_repository(source, ())
        source.flipped = blob.name
        with pytest.raises(BackstayError) as raised:
            copy_repository(repository, target, progress=SilentProgress())
        assert isinstance(raised.value, errors.ObjectDamaged)
        assert blob.name not in contents(target)


def test_a_destination_that_is_not_a_copy_is_refused_and_unchanged(repo: SampleRepository) -> None:
    other, strangers = SampleRepository(seed=2), MemoryStore()
    strangers.put("notes.txt", b"mine")
    for target, kind in ((other.store, errors.CopyDiverged.kind), (strangers, errors.RepositoryExists.kind)):
        before = contents(target)  # type: ignore[arg-type]
        with pytest.raises(BackstayError) as raised:
            copied(repo, target)  # type: ignore[arg-type]
        assert raised.value.kind is kind
        assert contents(target) == before  # type: ignore[arg-type]


def test_a_copy_that_somebody_wrote_to_has_diverged(repo: SampleRepository) -> None:
    target = MemoryStore()
    copied(repo, target)
    for store, value in ((repo.store, b"here"), (target, b"there")):
        cluster = small_history()
        cluster.put(b"a", value)
        repo.memory = None
        repo.commit(cluster, store=store)
    with pytest.raises(BackstayError) as raised:
        copied(repo, target)
    assert isinstance(raised.value, errors.CopyDiverged)
    assert raised.value.kind.exit_status == 6
    ahead = MemoryStore()
    for name, data in contents(target).items():
        ahead.put(name, data)
    smaller = SampleRepository.__new__(SampleRepository)
    smaller.__dict__ = {**repo.__dict__, "store": MemoryStore()}
    for name, data in contents(target).items():
        if not name.endswith("0000000000000005"):
            smaller.store.put(name, data)
    with pytest.raises(BackstayError) as raised:
        copied(smaller, ahead)
    assert isinstance(raised.value, errors.CopyDiverged)


def test_the_plan_counts_what_is_missing_and_changes_nothing(repo: SampleRepository) -> None:
    target, repository = MemoryStore(), repo.repository(readable=False)
    plan = make_plan(repository, read_catalogue(repository), target)
    assert (len(plan.missing), plan.present, plan.points, plan.absent) == (len(repo.store.list()), 0, 4, ())
    assert plan.missing_bytes == sum(blob.size for blob in repo.store.list())
    assert contents(target) == {}
    first = [each.name for each in plan.missing].index(repo.catalogue().points[0].where)
    runs = [number for number, each in enumerate(plan.missing) if each.name.startswith("runs/")]
    assert max(runs) < first


def test_marks_and_pins_stay_where_they_are(repo: SampleRepository) -> None:
    target = MemoryStore()
    repo.store.put("gc/0123456789abcdef", b"mark")
    repo.store.put("pins/0123456789abcdef", b"pin")
    copied(repo, target)
    assert not [blob for blob in target.list() if blob.name.startswith(("gc/", "pins/"))]


def test_a_run_that_expired_at_the_source_is_reported_and_no_failure(repo: SampleRepository) -> None:
    gone = repo.catalogue().points[0].runs[-1].name
    repo.store.delete(gone)
    report = copy_repository(repo.repository(), MemoryStore(), progress=SilentProgress())
    assert report.plan.absent == (gone,)


@pytest.mark.slow
def test_a_copy_follows_what_maintenance_did_at_the_source(tmp_path: Path) -> None:
    source, cluster = MaintainedRepository(spill=tmp_path), small_history()
    early, late = MemoryStore(source.clock), MemoryStore(source.clock)
    for _ in range(4):
        for _ in range(8):
            cluster.put(b"a", source.entropy(30))
            source.back_up(cluster)
            source.pass_time(hours=2, minutes=15)
        copy_repository(source.opened(readable=False), early, progress=SilentProgress())
    source.expire(source.catalogue().points[:16:2])
    source.pass_time(hours=30)
    source.merge()
    source.pass_time(hours=30)
    assert source.sweep().removed
    for target in (early, late):
        copied(source, target)
        assert source.assert_all_restore(target) == len(source.catalogue().points)
    cluster.put(b"a", b"and on")
    source.back_up(cluster)
    for target in (early, late):
        copied(source, target)
    source.pass_time(hours=30)  # the age of what a copy holds begins when it arrived there
    assert source.sweep(early, only_declared=True).removed
    for target in (early, late):
        assert source.assert_all_restore(target) == len(source.catalogue().points)
    assert sum(blob.size for blob in early.list("runs/")) <= sum(blob.size for blob in source.store.list("runs/"))


def test_backups_from_a_concurrent_copy_are_not_a_different_history(repo: SampleRepository) -> None:
    target, repository = MemoryStore(), repo.repository(readable=False)
    copied(repo, target)
    read_before = read_catalogue(repository)
    cluster = small_history()
    cluster.put(b"new", b"1")
    repo.memory = None
    repo.back_up(cluster)
    copied(repo, target)
    assert make_plan(repository, read_before, target).missing == ()


def test_a_copy_that_a_sweep_overtakes_says_so_and_goes_on_when_it_is_repeated(tmp_path: Path) -> None:
    kept, cluster = MaintainedRepository(spill=tmp_path), small_history()
    for _ in range(2):
        kept.back_up(cluster, rule=BaseRule(timedelta(0)))
    kept.expire(kept.catalogue().points[:1])
    kept.pass_time(hours=25)

    class Overtaken(MemoryStore):
        def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
            if name.startswith("runs/"):
                kept.sweep()
            return super().put(name, content, create_only=create_only)

    repository, target = kept.repository(readable=False), Overtaken(kept.clock)
    with pytest.raises(BackstayError) as raised, explaining_sweeps(repository):
        copied(kept, target)
    assert isinstance(raised.value, errors.SweptMeanwhile)
    copied(kept, target)
    assert kept.assert_all_restore(target) == 1
