"""A host without a secret key reads one day's backups. Its searches give the operator's answer, or say that they need a key."""

from datetime import timedelta

import pytest

from backstay import errors
from backstay.repository.archive.timeline import State, Timeline
from backstay.repository.notes.tags import put_tag
from backstay.repository.points.selection import choose, choose_newest
from tests.support.backups.followed_cluster import BatchWriter
from tests.support.backups.sample_repository import BEGIN, Cluster, SampleRepository


class Nights:
    """Three nightly backups from 25 November on, at the revisions 5, 9 and 13. Each day deletes its key `gone-N`."""

    def __init__(self, *, has_archive: bool) -> None:
        self.repo, self.cluster = SampleRepository(), Cluster()
        self.batches: BatchWriter | None = None
        for day in range(3):
            self.cluster.put(b"a", b"1")
            self.cluster.compact(self.cluster.revision)
            self.cluster.put(f"gone-{day}".encode(), b"1")
            self.cluster.delete(f"gone-{day}".encode())
            self.cluster.put(b"a", b"2")
            self.repo.now = BEGIN + timedelta(days=day)
            if has_archive and self.batches is not None:
                self.archive(-timedelta(minutes=1))
            self.repo.begin_day()
            self.repo.tags = ("nightly", f"night{day}")
            self.batches = BatchWriter(self.repo, self.repo.back_up(self.cluster))
        self.points = self.repo.catalogue().points

    def archive(self, offset: timedelta = timedelta(0)) -> None:
        assert self.batches is not None
        self.batches.cut(self.cluster, seconds=[(int((self.repo.now + offset).timestamp()), self.cluster.revision)])

    def chosen(self, at: str, *, has_key: bool = False) -> State:
        repository = self.repo.repository() if has_key else self.repo.of_host()
        return choose(repository, self.repo.catalogue().points, at, now=BEGIN + timedelta(days=2, hours=12))

    def revision(self, at: str, *, has_key: bool = False) -> int:
        state = self.chosen(at, has_key=has_key)
        return state.revision or self.repo.reader(state.point).facts.revision


@pytest.fixture(scope="module", params=[False, True], ids=["backups", "archive"])
def nights(request: pytest.FixtureRequest) -> Nights:
    return Nights(has_archive=request.param)


@pytest.mark.parametrize(
    "at",
    ["latest", "today", "1h", "20261127", "13", "11", "{id}@11", "{lineage}@11", "nightly", "night2", "before-delete:gone-2"],
)  # fmt: skip
def test_what_the_newest_backup_answers_needs_no_key(nights: Nights, at: str) -> None:
    last = nights.points[-1]
    at = at.format(id=last.id, lineage=last.lineage)
    assert nights.chosen(at).point == last
    assert nights.revision(at) == nights.revision(at, has_key=True)


@pytest.mark.parametrize("at", ["7", "night1", "before-delete:gone-1"])
def test_what_only_an_older_backup_has_is_not_called_absent(nights: Nights, at: str) -> None:
    with pytest.raises(errors.KeyUnavailable, match="a private key is required to"):
        nights.chosen(at)
    assert nights.chosen(at, has_key=True).point == nights.points[1]


def test_an_archived_second_is_read_from_the_history_of_the_newest_backup() -> None:
    nights = Nights(has_archive=True)
    assert nights.chosen("2026-11-26T23:59:00")[:3] == (nights.points[-1], None, None)


@pytest.mark.parametrize("has_memory", [True, False])
def test_a_revision_that_a_locked_history_may_have_too_needs_its_backup_named(has_memory: bool) -> None:
    nights = Nights(has_archive=False)
    if not has_memory:
        nights.repo.memory = None
    restored = Cluster()
    for _ in range(4):
        restored.put(b"b", b"1")
    nights.repo.now += timedelta(days=1)
    nights.repo.begin_day()
    named = f"{nights.repo.back_up(restored).manifest.id}@5"
    with pytest.raises(errors.KeyUnavailable, match=f"--at {named}"):
        nights.chosen("5")
    assert nights.revision(named) == 5


def test_a_tag_is_not_taken_in_silence_if_a_newer_locked_backup_may_have_it() -> None:
    nights = Nights(has_archive=False)
    repo, (first, _, last) = nights.repo, nights.points
    put_tag(repo.repository(), [first], "nightly", repo.writer, now=repo.now, entropy=repo.entropy)
    warnings: list[str] = []
    blind = repo.repository(readable=False)
    blind.warn = warnings.append
    assert choose(blind, nights.points, "nightly").point == first
    assert len(warnings) == 1
    host = repo.of_host()
    repo.begin_day()
    repo.back_up(nights.cluster)
    with pytest.raises(errors.KeyUnavailable, match=f"--at {last.id}"):
        choose(host, repo.catalogue().points, "nightly")


def test_the_newest_state_is_in_doubt_only_if_locked_batches_go_on_after_it() -> None:
    nights = Nights(has_archive=True)
    repo, other_key = nights.repo, nights.repo.epoch
    assert choose_newest(repo.of_host(), nights.points) == (State(nights.points[-1]), None)
    repo.begin_day()
    repo.back_up(nights.cluster)
    host, repo.epoch = repo.of_host(), other_key
    nights.cluster.put(b"a", b"3")
    nights.archive()
    points = repo.catalogue().points
    assert choose_newest(repo.repository(), points).state.revision == 14
    state, _ = choose_newest(host, points)
    assert state.revision is None and "none of the available keys" in state.doubt
    with pytest.raises(errors.KeyUnavailable):
        choose(host, points, "before-delete:gone-2")


def test_a_locked_backup_does_not_hide_the_histories_of_the_others() -> None:
    nights = Nights(has_archive=False)
    assert len(set(Timeline(nights.repo.of_host(), nights.points).histories.values())) == 1
