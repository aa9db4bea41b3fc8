"""Which point `--at` means, and what is said where none is held exactly."""

from dataclasses import replace
from datetime import timedelta

import pytest

from backstay import errors
from backstay.errors import BackstayError
from backstay.repository.notes.tags import put_tag
from backstay.repository.points.selection import choose, choose_point
from tests.support.backups.sample_repository import BEGIN, Cluster, SampleRepository


@pytest.fixture(scope="module")
def repo() -> SampleRepository:
    """Points at 00:00, 00:15, 00:30 of 25 November 2026, at revisions 2, 4, 6."""
    repo, cluster = SampleRepository(), Cluster()
    for _ in range(3):
        cluster.put(b"a", b"1")
        repo.back_up(cluster)
        cluster.put(b"a", b"2")
    return repo


def chosen(repo: SampleRepository, wanted: str) -> int:
    return choose_point(repo.repository(), repo.catalogue().points, wanted).sequence


@pytest.mark.parametrize(
    ("wanted", "sequence"),
    [
        ("latest", 3),
        ("latest~2", 1),
        ("2026-11-25T00:15", 2),
        ("2026-11-25T00:15Z", 2),
        ("2026-11-25 00:30:00", 3),
        ("2026-11-25T00:00:00.000", 1),
        ("2026-11-25", 3),
        ("2", 1),
        ("4", 2),
    ],
)
def test_a_point_is_found_by_what_is_written(repo: SampleRepository, wanted: str, sequence: int) -> None:
    assert chosen(repo, wanted) == sequence


def test_a_point_is_found_by_its_id_or_the_beginning_of_it(repo: SampleRepository) -> None:
    point = repo.catalogue().points[1]
    assert chosen(repo, point.id) == 2
    assert chosen(repo, f"{point.lineage[:6]}-2") == 2
    assert chosen(repo, point.lineage) == 3
    with pytest.raises(errors.PointNotFound, match="matches 3 backups"):
        chosen(repo, point.lineage[:6])


@pytest.mark.parametrize(
    ("wanted", "near"),
    [
        ("2026-11-25T00:16", ("00:15:00", "00:30:00")),
        ("2026-11-24", ("00:00:00",)),
        ("2027-01-01T00:00", ("00:30:00",)),
        ("3", ("revision 2", "revision 4")),
        ("1", ("revision 2",)),
        ("99", ("revision 6",)),
        ("latest~3", ("only 3 backups",)),
        ("deadbeefdeadbeef-1", ("00:30:00",)),
    ],
)
def test_an_inexact_match_names_the_nearest_backups(repo: SampleRepository, wanted: str, near: tuple[str, ...]) -> None:
    with pytest.raises(BackstayError) as raised:
        chosen(repo, wanted)
    assert isinstance(raised.value, errors.PointNotFound)
    assert raised.value.kind.exit_status == 5
    for each in near:
        assert each in str(raised.value)


@pytest.mark.parametrize(
    ("wanted", "sequence"),
    [
        ("Latest", 3), ("today", 3), ("Today 0:20", 2), ("today at 00:15", 2), ("30m", 3), ("50m ago", 2), ("1h", 1),
        ("20261125", 3),
    ],
)  # fmt: skip
def test_a_point_is_found_by_what_people_say(repo: SampleRepository, wanted: str, sequence: int) -> None:
    now = BEGIN.replace(hour=1, minute=10)
    assert choose(repo.repository(), repo.catalogue().points, wanted, now=now).point.sequence == sequence


@pytest.mark.parametrize("wanted", ["yesterday", "2h", "yesterday 07:00"])
def test_a_moment_before_the_first_point_names_it(repo: SampleRepository, wanted: str) -> None:
    with pytest.raises(BackstayError) as raised:
        choose(repo.repository(), repo.catalogue().points, wanted, now=BEGIN.replace(hour=1, minute=10))
    assert isinstance(raised.value, errors.PointNotFound)
    assert "00:00:00" in str(raised.value)


@pytest.mark.parametrize("wanted", ["tomorrow", "yesterday 25:00", "2026-13-01", "", "-1", "2026-11-25T99:00"])
def test_an_invalid_selector_is_refused(repo: SampleRepository, wanted: str) -> None:
    with pytest.raises(BackstayError) as raised:
        chosen(repo, wanted)
    assert isinstance(raised.value, errors.Usage)


def test_a_revision_between_backups_is_found_in_the_history_of_the_next_backup(repo: SampleRepository) -> None:
    repository, points = repo.repository(), repo.catalogue().points
    assert choose(repository, points, "3")[:2] == (points[1], 3)
    assert choose(repository, points, "4")[:2] == (points[1], None)
    assert choose(repository, points, "5")[:2] == (points[2], 5)
    assert choose(repository, points, f"{points[0].lineage[:5]}@5")[:2] == (points[2], 5)
    assert choose(repository, points, f"{points[2].id}@3")[:2] == (points[2], 3)
    assert choose(repository, points, f"{points[2].id}@2")[:2] == (points[2], 2)


def test_a_revision_of_two_histories_is_refused_until_one_is_named() -> None:
    repo, cluster = SampleRepository(), Cluster()
    cluster.put(b"a", b"1")
    repo.back_up(cluster)
    other = cluster.copy()
    cluster.put(b"a", b"2")
    repo.back_up(cluster)
    other.put(b"a", b"3")
    repo.back_up(other)
    repository, points = repo.repository(), repo.catalogue().points
    assert len({each.lineage for each in points}) == 2
    with pytest.raises(BackstayError) as raised:
        choose(repository, points, "3")
    assert isinstance(raised.value, errors.PointNotFound)
    assert "is ambiguous" in str(raised.value)
    for point in points[1:]:
        assert choose(repository, points, f"{point.lineage}@3").point == point


def test_a_revision_that_two_histories_only_passed_through_is_refused_too() -> None:
    repo, cluster = SampleRepository(), Cluster()
    cluster.put(b"a", b"1")
    repo.back_up(cluster)
    for each in (cluster.copy(), cluster.copy()):
        each.put(b"a", each.revision.to_bytes(2, "big") + repo.entropy(4))
        each.put(b"a", b"last")
        repo.back_up(each)
    repository, points = repo.repository(), repo.catalogue().points
    with pytest.raises(BackstayError) as raised:
        choose(repository, points, "3")
    assert "is ambiguous" in str(raised.value)


def test_two_histories_in_one_lineage_are_distinguished() -> None:
    repo, cluster = SampleRepository(), Cluster()
    cluster.put(b"a", b"1")
    other = cluster.copy()
    cluster.put(b"a", b"2")
    cluster.put(b"a", b"3")
    first = repo.back_up(cluster).manifest
    repo.memory = None  # the state directory is lost, and the cluster restored from its first revision
    other.put(b"a", b"another 2")
    second = repo.back_up(other).manifest
    other.put(b"a", b"another 3")
    third = repo.back_up(other).manifest
    assert first.lineage == second.lineage == third.lineage
    repository, points = repo.repository(), repo.catalogue().points
    for revision in ("3", "4"):
        with pytest.raises(BackstayError) as raised:
            choose(repository, points, revision)
        assert "is ambiguous" in str(raised.value)
    assert choose(repository, points, f"{first.id}@3")[:2] == (first, 3)
    assert choose(repository, points, f"{second.id}@3").point == second
    assert choose(repository, points, f"{third.id}@4").point == third
    assert choose(repository, points, "latest").point == third


@pytest.mark.parametrize("wanted", ["latest", "2026-11-25", "2", "before-delete:a", "before-upgrade"])
def test_one_of_several_clusters_must_be_specified(wanted: str) -> None:
    """Otherwise `latest` would be the backup of whichever cluster was saved last."""
    repo, cluster = SampleRepository(), Cluster()
    cluster.put(b"a", b"1")
    repo.back_up(cluster)
    repository, own = repo.repository(), repo.catalogue().points
    put_tag(repository, own, "before-upgrade", repo.writer, now=repo.now, entropy=repo.entropy)
    points = [*own, replace(own[0], cluster="other", lineage="0" * 16)]
    put_tag(repository, points[1:], "before-upgrade", repo.writer, now=repo.now, entropy=repo.entropy)
    with pytest.raises(BackstayError) as raised:
        choose(repository, points, wanted)
    assert isinstance(raised.value, errors.Usage)
    assert "other, prod" in str(raised.value)
    assert choose(repository, points, own[0].id).point == own[0]
    assert choose(repository, points, own[0].lineage[:6]).point == own[0]


def test_a_tag_that_was_added_later_is_found_without_a_key(repo: SampleRepository) -> None:
    """The tags of `backup --tag` are encrypted with the point."""
    sealed, points = repo.repository(readable=False), repo.catalogue().points
    with pytest.raises(BackstayError) as raised:
        choose(sealed, points, "on-friday")
    assert isinstance(raised.value, errors.KeyUnavailable)
    put_tag(repo.repository(), points[:1], "on-friday", repo.writer, now=repo.now, entropy=repo.entropy)
    assert choose(sealed, points, "on-friday").point == points[0]


def test_an_empty_repository_says_so() -> None:
    with pytest.raises(BackstayError) as raised:
        chosen(SampleRepository(), "latest")
    assert isinstance(raised.value, errors.PointNotFound)


def test_the_point_before_a_deletion_is_found_however_the_key_went() -> None:
    repo, cluster = SampleRepository(), Cluster()
    for number in range(500):
        cluster.put(b"/registry/pods/%d" % number, b"x" * 5000)
    cluster.put(b"compacted", b"1")
    repo.back_up(cluster)  # 1
    cluster.put(b"/registry/pods/7", b"newer")
    repo.back_up(cluster)  # 2
    cluster.delete(b"/registry/pods/7")
    cluster.delete(b"compacted")
    cluster.put(b"/registry/pods/9", b"newer")
    cluster.compact(cluster.revision)
    repo.back_up(cluster)  # 3
    cluster.delete(b"/registry/pods/499", b"/registry/pods/9")
    repo.back_up(cluster)  # 4
    for key, sequence in (
        ("/registry/pods/7", 2), ("compacted", 2), ("/registry/pods/499", 3), ("/registry/pods/9", 3),
    ):  # fmt: skip
        assert chosen(repo, f"before-delete:{key}") == sequence
        assert chosen(repo, f"before-delete {key}") == sequence
    repository, points = repo.repository(), repo.catalogue().points
    assert choose(repository, points, "before-delete:/registry/pods/499")[:2] == (points[2], None)
    for key in ("never", "/registry/pods/8", "", "~"):
        with pytest.raises(BackstayError) as raised:
            chosen(repo, f"before-delete:{key}")
        assert isinstance(raised.value, errors.PointNotFound | errors.Usage)


def test_the_revision_before_a_deletion_is_found_where_history_holds_it() -> None:
    repo, cluster = SampleRepository(), Cluster()
    cluster.put(b"other", b"1")
    repo.back_up(cluster)  # 1, at revision 2
    cluster.put(b"short", b"lived")  # 3
    cluster.put(b"other", b"2")  # 4
    cluster.delete(b"short")  # 5
    cluster.put(b"other", b"3")
    repo.back_up(cluster)  # 2
    cluster.put(b"other", b"4")
    repo.back_up(cluster)  # 3
    repository, points = repo.repository(), repo.catalogue().points
    assert choose(repository, points, "before-delete:short")[:2] == (points[1], 4)
    with pytest.raises(BackstayError) as raised:
        choose_point(repository, points, "before-delete:short")
    assert isinstance(raised.value, errors.PointNotFound)


def test_the_last_backup_of_a_moment_is_chosen_and_a_clock_step_hides_nothing() -> None:
    repo, cluster = SampleRepository(), Cluster()
    for minutes in (0, 0, -60, 30):
        cluster.put(b"a", b"1")
        repo.now = BEGIN + timedelta(minutes=minutes)
        repo.back_up(cluster)
    repository, points = repo.repository(), repo.catalogue().points
    assert [each.sequence for each in points] == [1, 2, 3, 4]
    assert choose(repository, points, "2026-11-25T00:00").point.sequence == 2
    assert choose(repository, points, "2026-11-24T23:00").point.sequence == 3
    assert choose(repository, points, "2026-11-25T00:30").point.sequence == 4
    with pytest.raises(BackstayError) as raised:
        choose(repository, points, "2026-11-24T23:30")
    assert isinstance(raised.value, errors.PointNotFound)


@pytest.mark.parametrize("wanted", ["latest", "3", "2026-11-25"])
def test_an_empty_repository_says_that_it_has_no_backup(repo: SampleRepository, wanted: str) -> None:
    with pytest.raises(BackstayError) as raised:
        choose(repo.repository(), (), wanted)
    assert isinstance(raised.value, errors.PointNotFound) and "does not contain any backups yet" in str(raised.value)
