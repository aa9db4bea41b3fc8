"""Which revisions `--at` finds: the first and the last that a backup holds, and none that two histories have."""

from dataclasses import replace
from datetime import timedelta

import pytest

from backstay import errors
from backstay.errors import BackstayError
from backstay.repository.archive.timeline import State
from backstay.repository.points.selection import choose
from tests.support.backups.sample_repository import BEGIN, Cluster, SampleRepository


def at(repo: SampleRepository, wanted: str) -> State:
    return choose(repo.repository(), repo.catalogue().points, wanted)


def refused(repo: SampleRepository, wanted: str) -> None:
    with pytest.raises(BackstayError) as raised:
        at(repo, wanted)
    assert isinstance(raised.value, errors.PointNotFound)


@pytest.mark.parametrize(("compacted", "first"), [(None, 1), (4, 4)])
def test_a_backup_holds_every_revision_since_the_last_compaction(compacted: int | None, first: int) -> None:
    repo, cluster = SampleRepository(), Cluster()
    for number in range(5):
        cluster.put(b"a", b"%d" % number)
    if compacted is not None:
        cluster.compact(compacted)
    point = repo.back_up(cluster).manifest
    assert [at(repo, str(revision))[:2] for revision in range(first, 7)] == [
        *((point, revision) for revision in range(first, 6)),
        (point, None),
    ]
    refused(repo, str(first - 1))


def test_the_newest_backup_of_a_revision_is_chosen() -> None:
    repo, cluster = SampleRepository(), Cluster()
    cluster.put(b"a", b"1")
    points = [repo.back_up(cluster).manifest for _ in range(3)]
    assert at(repo, "2") == State(points[-1])


def test_eight_digits_are_a_revision_if_a_backup_reaches_it_and_else_a_day() -> None:
    repo, cluster = SampleRepository(), Cluster()
    for revision in (2, 20_250_101):
        cluster.revision = revision - 1
        cluster.put(b"a", b"1")
        repo.back_up(cluster)
    points = repo.catalogue().points
    assert at(repo, "20250101") == at(repo, "20261125") == State(points[-1])
    refused(repo, "20250102")


@pytest.mark.parametrize(("ids", "is_one"), [("aa", True), ("ab", False), ("a-", True)])
def test_backups_of_clusters_with_different_ids_have_different_histories(ids: str, is_one: bool) -> None:
    """A host that has lost its state goes on in the same lineage, whatever cluster it has now."""
    repo, cluster = SampleRepository(), Cluster()
    for each in ids:
        repo.described = {"kind": "test"} | ({"cluster": each} if each != "-" else {})
        cluster.put(b"a", b"1")
        repo.back_up(cluster)
    if is_one:
        assert at(repo, "2").point.sequence == 1
    else:
        refused(repo, "2")


def test_one_revision_with_two_contents_has_two_histories() -> None:
    repo, cluster = SampleRepository(), Cluster()
    cluster.put(b"a", b"1")
    other = cluster.copy()
    for each in (cluster, other):
        each.put(b"a", b"one" if each is cluster else b"another")
        repo.back_up(each)
        repo.memory = None
    assert len({each.lineage for each in repo.catalogue().points}) == 1
    refused(repo, "3")


def test_a_length_of_time_is_an_id_only_if_a_backup_has_it() -> None:
    """`1000d` is also how the id of a lineage can begin."""
    repo, cluster = SampleRepository(), Cluster()
    for _ in range(3):
        cluster.put(b"a", b"1")
        repo.back_up(cluster)
    repository, points = repo.repository(readable=False), repo.catalogue().points
    now = BEGIN + timedelta(days=1000, minutes=20)
    for within_history in (True, False):
        assert choose(repository, points, "1000d", now=now, within_history=within_history).point == points[1]
    named = replace(points[0], lineage="1000d" + "0" * 11)
    assert choose(repository, [*points, named], "1000d", now=now).point == named


def test_a_damaged_point_is_not_taken_for_one_without_tags() -> None:
    repo, cluster = SampleRepository(), Cluster()
    cluster.put(b"a", b"1")
    point = repo.back_up(cluster).manifest
    damaged = replace(point, sealed=point.sealed[:-30] + bytes(30))
    with pytest.raises(BackstayError) as raised:
        choose(repo.repository(), [damaged], "before-upgrade")
    assert isinstance(raised.value, errors.ObjectDamaged)
