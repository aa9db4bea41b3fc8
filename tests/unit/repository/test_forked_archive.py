"""Earlier releases added a second chain of batches after a backup when a host was reverted. Both chains stay usable."""

import re
from datetime import timedelta
from typing import NamedTuple

import pytest

from backstay import errors
from backstay.backups.retention.sweep import sweep
from backstay.repository.archive.moments import open_chosen
from backstay.repository.archive.spans import archived_spans
from backstay.repository.archive.timeline import State, Timeline
from backstay.repository.points.key_history import KeyHistory
from backstay.repository.points.selection import choose, choose_newest
from tests.support.backups.followed_cluster import BatchWriter
from tests.support.backups.sample_repository import BEGIN, Cluster, SampleRepository, small_history

SECOND = int(BEGIN.timestamp())


class Fork(NamedTuple):
    """After the revision `common`, etcd wrote `/lost` three times, was reverted, and then wrote `/new`."""

    repo: SampleRepository
    cluster: Cluster
    backup: str
    common: int

    def timeline(self) -> Timeline:
        return Timeline(self.repo.repository(), self.repo.catalogue().points)

    def keys_in(self, state: State) -> set[bytes]:
        records = open_chosen(self.repo.repository(), state).everything()
        return {record.key for record in records} & {b"/lost", b"/new"}

    def keys_at(self, at: str) -> set[bytes]:
        return self.keys_in(choose(self.repo.repository(), self.repo.catalogue().points, at))


def write(cluster: Cluster, writing: BatchWriter, key: bytes, second: int) -> None:
    cluster.put(key, b"%d" % second)
    writing.cut(cluster, seconds=[(SECOND + second, cluster.revision)])


@pytest.fixture(params=[2, 5], ids=["the lost chain is longer", "the new chain is longer"])
def fork(request: pytest.FixtureRequest) -> Fork:
    repo, cluster = SampleRepository(), small_history()
    point = repo.back_up(cluster)
    lost = BatchWriter(repo, point)
    write(cluster, lost, b"/common", 1)
    reverted = cluster.copy()
    new = BatchWriter(repo, point)
    new.end, new.before, new.names = lost.end, lost.before, list(lost.names)
    common = cluster.revision
    for number in range(3):
        write(cluster, lost, b"/lost", 2 + number)
    for number in range(request.param):
        write(reverted, new, b"/new", 10 + number)
    return Fork(repo, reverted, point.manifest.id, common)


def test_each_branch_is_restorable_by_its_time_and_the_later_one_is_the_newest(fork: Fork) -> None:
    assert fork.keys_at("2026-11-25T00:00:04Z") == {b"/lost"}
    assert fork.keys_at("2026-11-25T00:00:11Z") == {b"/new"}
    assert fork.keys_in(choose_newest(fork.repo.repository(), fork.repo.catalogue().points).state) == {b"/new"}


def test_each_branch_is_listed_with_an_address_that_restores_it(fork: Fork) -> None:
    ends = {span.end - BEGIN: fork.keys_at(span.branch_end) for span in archived_spans(fork.timeline())}
    assert ends[timedelta(seconds=4)] == {b"/lost"}
    assert ends[max(ends)] == {b"/new"}


def test_a_revision_in_both_branches_is_refused_with_the_address_of_each(fork: Fork) -> None:
    assert fork.keys_at(f"{fork.backup}@{fork.common}") == set()
    with pytest.raises(errors.Usage) as raised:
        fork.keys_at(f"{fork.backup}@{fork.common + 2}")
    addresses = re.findall(r"--at ([^`]+)", str(raised.value.next_step))
    assert list(map(fork.keys_at, addresses)) == [{b"/lost"}, {b"/new"}]
    with pytest.raises(errors.PointNotFound, match="does not have a branch"):
        fork.keys_at(f"{fork.backup}@{fork.common + 2}.00000000")


def test_the_history_of_a_key_includes_the_lost_branch(fork: Fork) -> None:
    versions = KeyHistory(fork.timeline(), b"/lost").versions()
    assert [version.item.value for version in versions if version.item is not None] == [b"4", b"3", b"2"]


def test_a_sweep_keeps_the_lost_branch_after_a_backup_has_taken_over_the_other_one(fork: Fork) -> None:
    repo = fork.repo
    point = repo.back_up(fork.cluster)
    assert point.is_complete
    write(fork.cluster, BatchWriter(repo, point), b"/new", 901)
    repo.now += timedelta(days=5)
    sweep(repo.repository(), repo.writer, clock=repo.clock, allow_many=True)
    assert fork.keys_at("2026-11-25T00:00:04Z") == {b"/lost"}


@pytest.mark.parametrize("has_key", [True, False])
def test_the_archive_ends_with_the_later_branch(fork: Fork, has_key: bool) -> None:
    end = Timeline(fork.repo.repository(readable=has_key), fork.repo.catalogue().points).archive_end()
    assert end == (BEGIN + timedelta(seconds=9 + fork.cluster.revision - fork.common), "")


def test_the_end_of_the_lost_branch_is_known_without_a_key(fork: Fork) -> None:
    timeline = Timeline(fork.repo.repository(readable=False), fork.repo.catalogue().points)
    assert timeline.abandoned_at(timeline.points[0]) == BEGIN + timedelta(seconds=4)
