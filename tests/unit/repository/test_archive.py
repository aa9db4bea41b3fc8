"""Moments between two backups, and behind the last one: found, read, and refused where the archive has a hole."""

from collections.abc import Collection
from datetime import timedelta

import pytest

from backstay import errors
from backstay.crypto.signatures import SigningKey
from backstay.errors import BackstayError
from backstay.repository import object_names
from backstay.repository.archive.moments import open_chosen
from backstay.repository.points.incremental import BaseRule
from backstay.repository.points.selection import choose
from backstay.repository.records import StoredRecord
from tests.support.backups.followed_cluster import BatchWriter
from tests.support.backups.sample_repository import BEGIN, Cluster, SampleRepository, small_history

SECOND = int(BEGIN.timestamp())


def read(repo: SampleRepository, at: str) -> list[StoredRecord]:
    """The records of a moment, in the order of revisions."""
    repository = repo.repository()
    chosen = choose(repository, repo.catalogue().points, at)
    assert chosen.revision is not None
    records = open_chosen(repository, chosen).everything()
    return sorted((each for each in records if each.main <= chosen.revision), key=lambda each: each[1:3])


@pytest.fixture
def repo() -> SampleRepository:
    return SampleRepository()


def test_any_revision_behind_the_last_backup_comes_back(repo: SampleRepository) -> None:
    cluster = small_history()
    writing = BatchWriter(repo, repo.back_up(cluster))
    moments = {}
    for number in range(9):
        cluster.put(b"a", b"%d" % number)
        if number % 4 == 1:
            cluster.delete(b"a")
        moments[cluster.revision] = [element for element in cluster.elements()]
        if number % 3 == 2:
            writing.cut(cluster)
    for revision, wanted in moments.items():
        assert [each.element for each in read(repo, str(revision))] == wanted


def test_a_second_is_the_newest_revision_that_etcd_had_then(repo: SampleRepository) -> None:
    cluster = small_history()
    writing = BatchWriter(repo, repo.back_up(cluster))
    cluster.put(b"a", b"1")
    first = cluster.revision
    cluster.put(b"a", b"2")
    writing.cut(cluster, seconds=[(SECOND + 60, first - 1), (SECOND + 61, first), (SECOND + 62, first + 1)])
    for seconds, revision in ((61, first), (62, first + 1)):
        chosen = choose(repo.repository(), repo.catalogue().points, f"{BEGIN + timedelta(seconds=seconds):%FT%T}")
        assert chosen.revision == revision
    ago = choose(repo.repository(), repo.catalogue().points, "10s", now=BEGIN + timedelta(seconds=72))
    assert ago.revision == first
    chosen = choose(repo.repository(), repo.catalogue().points, f"{BEGIN + timedelta(seconds=60):%FT%T}")
    assert chosen.revision is None, "nothing had changed since the backup"
    with pytest.raises(BackstayError) as raised:
        choose(repo.repository(), repo.catalogue().points, f"{BEGIN + timedelta(seconds=63):%FT%T}")
    assert isinstance(raised.value, errors.PointNotFound)
    assert "00:01:02" in str(raised.value)


@pytest.mark.parametrize(
    ("wanted", "now", "advice"),
    [
        (62, 64, "wait ten seconds"),
        (62, 600, "--at 2026-11-25T00:01:00Z"),
        (3662, 600, "+02:00"),
        (90_000, 600, "check the date"),
    ],
    ids=["too early", "never", "in another zone", "in the future"],
)
def test_a_time_that_the_archive_of_a_service_does_not_cover_comes_with_a_next_step(
    repo: SampleRepository, wanted: int, now: int, advice: str
) -> None:
    cluster = small_history()
    writing = BatchWriter(repo, repo.back_up(cluster))
    cluster.put(b"a", b"1")
    writing.cut(cluster, seconds=[(SECOND + 60, cluster.revision)])
    with pytest.raises(BackstayError) as raised:
        choose(
            repo.repository(), repo.catalogue().points, f"{BEGIN + timedelta(seconds=wanted):%FT%T}",
            now=BEGIN + timedelta(seconds=now),
        )  # fmt: skip
    assert advice in raised.value.next_step


def test_the_moment_before_a_deletion_since_the_last_backup_is_found(repo: SampleRepository) -> None:
    cluster = small_history()
    writing = BatchWriter(repo, repo.back_up(cluster))
    cluster.put(b"other", b"1")
    cluster.delete(b"a")
    deleted = cluster.revision
    cluster.put(b"other", b"2")
    writing.cut(cluster)
    assert choose(repo.repository(), repo.catalogue().points, "before-delete:a").revision == deleted - 1


def test_an_earlier_deletion_is_found_although_the_archive_has_other_changes(repo: SampleRepository) -> None:
    cluster = Cluster()
    for key in (b"gone", b"again", b"changed"):
        cluster.put(key, b"1")
    repo.back_up(cluster)
    cluster.put(b"changed", b"2")
    cluster.delete(b"gone")
    first = cluster.revision
    writing = BatchWriter(repo, repo.back_up(cluster))
    for number in range(3):
        cluster.put(b"changed", b"%d" % number)
    cluster.delete(b"changed")
    second = cluster.revision
    cluster.delete(b"again")
    cluster.put(b"again", b"2")
    writing.cut(cluster)
    repository, points = repo.repository(), repo.catalogue().points
    assert choose(repository, points, "before-delete:gone").revision == first - 1
    assert choose(repository, points, "before-delete:changed").revision == second - 1
    for wanted in ("before-delete:again", str(cluster.revision + 1)):
        with pytest.raises(BackstayError) as raised:
            choose(repository, points, wanted)
        assert isinstance(raised.value, errors.PointNotFound)
    assert f"revision {cluster.revision}" in raised.value.why, "the end of the archive is the nearest"


def test_a_revision_that_the_archive_has_of_two_histories_is_refused_until_one_is_named(repo: SampleRepository) -> None:
    cluster = small_history()
    repo.back_up(cluster)
    other = cluster.copy()
    points = []
    for each in (cluster, other):
        each.put(b"a", b"one" if each is cluster else b"another")
        points.append(repo.back_up(each))
    for each, point in zip((cluster, other), points, strict=True):
        each.put(b"b", b"1")
        BatchWriter(repo, point).cut(each)
    repository, known = repo.repository(), repo.catalogue().points
    with pytest.raises(BackstayError) as raised:
        choose(repository, known, str(cluster.revision))
    assert isinstance(raised.value, errors.PointNotFound)
    for point in points:
        chosen = choose(repository, known, f"{point.manifest.lineage}@{cluster.revision}")
        assert chosen[:2] == (point.manifest, cluster.revision)


def test_a_revision_of_the_archive_that_a_newer_history_has_too_is_refused_until_one_is_named(
    repo: SampleRepository,
) -> None:
    cluster = small_history()
    repo.back_up(cluster)
    restored = cluster.copy()
    cluster.put(b"a", b"old")
    restored.put(b"a", b"new")
    first, _ = repo.back_up(cluster), repo.back_up(restored)
    writing = BatchWriter(repo, first)
    for number in range(9):
        restored.put(b"a", b"new %d" % number)
    second = repo.back_up(restored)
    for number in range(3):
        cluster.put(b"a", b"old %d" % number)
    writing.cut(cluster)
    assert first.manifest.lineage != second.manifest.lineage
    repository, points = repo.repository(), repo.catalogue().points
    with pytest.raises(BackstayError) as raised:
        choose(repository, points, str(cluster.revision))
    assert isinstance(raised.value, errors.PointNotFound)
    for point, value in ((first, b"old 2"), (second, b"new 2")):
        assert value in read(repo, f"{point.manifest.id}@{cluster.revision}")[-1].value


def test_nothing_behind_a_missing_batch_is_restored_and_the_error_names_it(repo: SampleRepository) -> None:
    cluster = small_history()
    writing = BatchWriter(repo, repo.back_up(cluster))
    revisions = []
    for number in range(3):
        cluster.put(b"a", b"%d" % number)
        revisions.append(cluster.revision)
        writing.cut(cluster)
    repo.store.delete(writing.names[1])
    assert read(repo, str(revisions[0]))
    for revision in revisions[1:]:
        with pytest.raises(BackstayError) as raised:
            read(repo, str(revision))
        assert isinstance(raised.value, errors.PointNotFound)
        assert object_names.run_sha256(writing.names[1]) in str(raised.value)
        assert "backstay backup" in raised.value.next_step


@pytest.mark.parametrize("changed", [range(4), [3]], ids=["always", "at the end"])
@pytest.mark.parametrize(("one", "two"), [(0, 1), (1, 2), (2, 3), (0, 3)])
@pytest.mark.parametrize("is_copied", [True, False], ids=["copied", "swapped"])
def test_a_batch_in_the_place_of_another_is_named_and_no_moment_is_wrong(
    repo: SampleRepository, one: int, two: int, is_copied: bool, changed: Collection[int]
) -> None:
    """Such a batch names itself as its predecessor, so the search must not loop."""
    cluster = small_history()
    writing, moments = BatchWriter(repo, repo.back_up(cluster)), {}
    for number in range(4):
        if number in changed:
            cluster.put(b"a", b"%d" % number)
            moments[cluster.revision] = list(cluster.elements())
        writing.cut(cluster)
    contents = [b"".join(repo.store.get(name)) for name in writing.names]
    for index_of_runs, content in ((one, two), (two, one if not is_copied else two)):
        repo.store.delete(writing.names[index_of_runs])
        repo.store.put(writing.names[index_of_runs], [contents[content]])
    refused = []
    for revision, wanted in moments.items():
        try:
            assert [each.element for each in read(repo, str(revision))] == wanted
        except BackstayError as problem:
            refused.append(str(problem))
    assert refused
    for message in refused:
        assert writing.names[one] in message or writing.names[two] in message


def test_a_batch_of_a_stranger_is_not_read(repo: SampleRepository) -> None:
    cluster = small_history()
    writing = BatchWriter(repo, repo.back_up(cluster))
    cluster.put(b"a", b"forged")
    writing.cut(cluster, key=SigningKey(bytes(32)))
    with pytest.raises(BackstayError) as raised:
        read(repo, str(cluster.revision))
    assert isinstance(raised.value, errors.PointNotFound)
    assert writing.names[0] in str(raised.value)


@pytest.mark.parametrize("rule", [BaseRule(), BaseRule(max_age=timedelta(0))], ids=["delta", "base"])
def test_the_next_backup_takes_over_every_record_also_those_that_were_compacted_away(
    repo: SampleRepository, rule: BaseRule
) -> None:
    cluster = small_history()
    writing, moments = BatchWriter(repo, repo.back_up(cluster)), {}
    deleted = 0
    for number in range(20):
        cluster.put(b"a", b"%d" % number)
        cluster.put(b"short-%d" % number, b"1")
        moments[cluster.revision] = list(cluster.elements())
        cluster.delete(b"short-%d" % number)
        deleted = cluster.revision if number == 3 else deleted
        if number % 5 == 4:
            moments[cluster.revision] = list(cluster.elements())
            writing.cut(cluster)
    cluster.compact(cluster.revision - 3)
    point = repo.back_up(cluster, rule=rule)
    assert point.is_complete
    for name in writing.names:
        repo.store.delete(name)
    assert repo.elements(point.manifest) == list(cluster.elements()), "the backup itself is as without an archive"
    cluster.put(b"later", b"1")
    repo.back_up(cluster)
    for revision, wanted in moments.items():
        if revision < cluster.compact_revision:
            assert [each.element for each in read(repo, str(revision))] == wanted
    assert choose(repo.repository(), repo.catalogue().points, "before-delete:short-3").revision == deleted - 1


def test_a_backup_does_not_take_over_records_that_differ_from_its_own(repo: SampleRepository) -> None:
    cluster = small_history()
    writing, other = BatchWriter(repo, repo.back_up(cluster)), cluster.copy()
    cluster.put(b"a", b"1")
    other.put(b"a", b"2")
    writing.cut(other)
    point = repo.back_up(cluster)
    assert not point.is_complete
    assert repo.elements(point.manifest) == list(cluster.elements())
