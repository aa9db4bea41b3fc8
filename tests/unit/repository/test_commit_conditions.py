"""What a commit checks: its runs are stored whole, what this host has seen is unchanged, and its number was free."""

from collections.abc import Sequence
from dataclasses import replace

import pytest

from backstay import errors
from backstay.blobs.interface import Blob, Chunks
from backstay.crypto.object_encryption import EpochKey
from backstay.errors import BackstayError
from backstay.repository import object_names
from backstay.repository.lineage.commit import (
    OvertakenError,
    _require_followed,
    commit,
    put_once,
    put_run,
    put_slots,
    read_following,
    require_runs,
    require_seen,
)
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import Repository
from backstay.repository.trust.documents import TrustedRecipient
from tests.support.backups.sample_repository import Cluster, SampleRepository
from tests.support.faults.commit_races import OvertakingStore
from tests.support.services.memory_store import MemoryStore


@pytest.fixture
def repo() -> SampleRepository:
    """Three points."""
    repo, cluster = SampleRepository(), Cluster()
    for number in range(3):
        cluster.put(b"a", b"%d" % number)
        repo.back_up(cluster)
    return repo


def test_a_run_that_did_not_arrive_whole_is_an_error(repo: SampleRepository) -> None:
    runs = repo.catalogue().points[0].runs
    require_runs(repo.store, runs)
    content = b"".join(repo.store.get(runs[0].name))
    repo.store.delete(runs[0].name)
    with pytest.raises(BackstayError) as missing:
        require_runs(repo.store, runs)
    repo.store.put(runs[0].name, content[:-1])
    with pytest.raises(BackstayError) as short:
        require_runs(repo.store, runs)
    assert (missing.value.kind, short.value.kind) == (errors.ObjectMissing.kind, errors.ObjectDamaged.kind)


def test_two_processes_of_a_host_that_begin_a_day_together_refer_to_the_same_slots(
    repo: SampleRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Agent and archive create the key slots of a day at the same time, and only one of them succeeds."""
    assert repo.epoch is not None
    repository = repo.repository(readable=False)
    for slot in repository.store.list(object_names.KEYS):
        repository.store.delete(slot.name)
    monkeypatch.setattr(repository.store, "list", lambda prefix: [])  # each has looked before the other wrote
    assert put_slots(repository, repo.epoch) == put_slots(repository, repo.epoch)


def test_a_manifest_that_this_host_has_seen_must_stay_as_it_is(repo: SampleRepository) -> None:
    point = repo.catalogue().points[1]
    seen = (point.lineage, point.sequence, point.sha256)
    assert require_seen(repo.repository(), *seen)
    repo.store.delete(point.where)
    with pytest.raises(BackstayError) as gone:
        require_seen(repo.repository(), *seen)
    with pytest.raises(BackstayError) as elsewhere:
        require_seen(repo.repository(), "0123456789abcdef", point.sequence, point.sha256)
    repo.store.put(point.where, b"another")
    with pytest.raises(BackstayError) as changed:
        require_seen(repo.repository(), *seen)
    assert {each.value.kind for each in (gone, elsewhere, changed)} == {errors.RepositoryRolledBack.kind}


def test_errors_of_the_storage_are_not_taken_for_a_lost_race(
    repo: SampleRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    point, repository = repo.catalogue().points[1], repo.repository()

    def refused(*_: object, **__: object) -> None:
        raise errors.StorageDenied("no", where="here")

    for method in ("put", "get", "stat"):
        monkeypatch.setattr(repository.store, method, refused)
    for ask in (
        lambda: put_once(repository.store, "x", b""),
        lambda: require_runs(repository.store, point.runs),
        lambda: require_seen(repository, point.lineage, point.sequence, point.sha256),
        lambda: read_following(repository, point.lineage, 0),
    ):
        with pytest.raises(BackstayError) as raised:
            ask()
        assert isinstance(raised.value, errors.StorageDenied)


def test_a_read_that_fails_once_does_not_make_a_repository_rolled_back(
    repo: SampleRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    point, repository, get = repo.catalogue().points[1], repo.repository(), repo.store.get

    def fails_once(name: str, **part: int | None) -> Chunks:
        monkeypatch.setattr(repository.store, "get", get)
        raise errors.StorageFailed("no answer", where=name)

    monkeypatch.setattr(repository.store, "get", fails_once)
    with pytest.raises(BackstayError) as raised:
        require_seen(repository, point.lineage, point.sequence, point.sha256)
    assert isinstance(raised.value, errors.StorageFailed)


def test_manifests_after_a_number_are_read_and_a_gap_is_reported(repo: SampleRepository) -> None:
    first, second, third = repo.catalogue().points
    repository = repo.repository()
    assert [each.sequence for each in read_following(repository, first.lineage, first.sequence)] == [2, 3]
    assert read_following(repository, first.lineage, third.sequence) == ()
    repo.store.delete(second.where)
    with pytest.raises(OvertakenError):
        read_following(repository, first.lineage, first.sequence)
    repo.store.put(second.where, b"{}\n{}\n")
    with pytest.raises(OvertakenError):
        read_following(repository, first.lineage, first.sequence)


def test_a_number_that_was_free_only_because_of_a_sweep_does_not_count(repo: SampleRepository) -> None:
    """The next manifest continues another one."""
    first, _, third = repo.catalogue().points
    repository = repo.repository()
    _require_followed(repository, first)
    _require_followed(repository, third)
    with pytest.raises(OvertakenError):
        _require_followed(repository, replace(first, sha256="0" * 64))


def test_without_any_key_service_there_is_no_backup(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nobody could read it."""

    def away(_: Repository, __: EpochKey, recipient: TrustedRecipient) -> bytes:
        raise errors.KeyServiceFailed("no answer", where=recipient.id)

    monkeypatch.setattr(Repository, "wrap", away)
    repo, cluster = SampleRepository(), Cluster()
    cluster.put(b"a", b"1")
    with pytest.raises(BackstayError) as raised:
        repo.back_up(cluster)
    assert isinstance(raised.value, errors.KeyServiceFailed)
    assert not list(repo.store.list(object_names.MANIFESTS))


def test_one_key_service_that_does_not_answer_is_left_out_until_the_next_backup(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    repo, cluster, wrap = SampleRepository(), Cluster(), Repository.wrap
    first, second = repo.repository().trust.recipients

    def wrap_for_one(repository: Repository, key: EpochKey, recipient: TrustedRecipient) -> bytes:
        if recipient == second:
            raise errors.KeyServiceFailed("no answer", where=recipient.id)
        return wrap(repository, key, recipient)

    cluster.put(b"a", b"1")
    with monkeypatch.context() as away:
        away.setattr(Repository, "wrap", wrap_for_one)
        only = object_names.slot(repo.epoch.id, first.id, first.type)
        assert [slot.name for slot in repo.back_up(cluster).manifest.slots] == [only]
        assert [blob.name for blob in repo.store.list(object_names.KEYS)] == [only]
    assert len(repo.back_up(cluster).manifest.slots) == 2


def test_a_longer_object_under_the_same_name_is_another_one() -> None:
    store = MemoryStore()
    assert put_once(store, "x", b"same")
    assert put_once(store, "x", b"same")
    assert not put_once(store, "x", b"sam")


def test_a_run_is_put_without_a_condition_only_if_it_is_too_large_for_one(monkeypatch: pytest.MonkeyPatch) -> None:
    """Elsewhere the condition protects what is already there."""
    store, features = MemoryStore(), MemoryStore().features()
    monkeypatch.setattr(store, "features", lambda: replace(features, create_limit_bytes=3))
    for content, may_replace in ((b"123", False), (b"1234", True)):
        put_run(store, f"runs/{len(content)}", content, len(content))
        if may_replace:
            put_run(store, f"runs/{len(content)}", content, len(content))
            continue
        with pytest.raises(BackstayError) as raised:
            put_run(store, f"runs/{len(content)}", content, len(content))
        assert isinstance(raised.value, errors.BlobExists)


def committed(repo: SampleRepository, draft: Manifest, since: int) -> tuple[Manifest, list[int]]:
    """The new manifest, and the numbers of those that were taken into account."""
    seen: list[int] = []
    draft = replace(draft, time=repo.now)
    made = commit(repo.repository(), draft, repo.writer, since=since, meanwhile=lambda each: seen.append(each.sequence))
    return made, seen


def test_a_commit_takes_every_manifest_since_the_last_one_read_into_account(repo: SampleRepository) -> None:
    last = repo.catalogue().points[-1]
    assert committed(repo, last, 1)[1] == [2, 3]
    assert committed(repo, last, 4)[1] == []
    assert [each.sequence for each in repo.catalogue().points] == [1, 2, 3, 4, 5], "the chain has no gap"


@pytest.mark.parametrize(("since", "later"), [(2, [3]), (3, [])])
def test_a_commit_gets_past_a_manifest_that_the_storage_does_not_list_yet(
    repo: SampleRepository, since: int, later: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    last, complete = repo.catalogue().points[-1], repo.store.list

    def late(prefix: str = "") -> Sequence[Blob]:
        return [blob for blob in complete(prefix) if blob.name != last.where]

    monkeypatch.setattr(repo.store, "list", late)
    made, seen = committed(repo, last, since)
    assert (made.sequence, made.previous, seen) == (4, last.sha256, later)


def test_a_commit_that_a_sweep_has_made_room_for_is_prepared_again() -> None:
    """While this writer paused, others used its number and the next one, and a sweep removed the first of the two."""
    store, cluster = OvertakingStore(), Cluster()
    repo = SampleRepository(store)
    cluster.put(b"a", b"1")
    point = repo.back_up(cluster).manifest

    def paused() -> None:
        taken = repo.back_up(cluster).manifest
        repo.back_up(cluster)
        store.delete(taken.where)

    store.before = paused
    with pytest.raises(OvertakenError):
        commit(repo.repository(), point, repo.writer, since=1, meanwhile=lambda _: None)
