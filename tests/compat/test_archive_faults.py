"""The archive while etcd is restored, compacted or asleep, and while the repository is away: nothing is missing without a hole."""

import os
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from itertools import groupby
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.archive import service
from backstay.backups.archive.follower import FollowerStatus, State
from backstay.backups.archive.service import ArchiveJob, keep_archive
from backstay.backups.create.settings import BackupSettings
from backstay.cli.app import run
from backstay.crypto.object_encryption import ObjectClass
from backstay.crypto.signatures import SigningKey
from backstay.errors import BackstayError
from backstay.etcd import Client, ConnectionOptions
from backstay.formats.break_kind import BreakKind
from backstay.repository.archive.batches import open_batch
from backstay.repository.archive.moments import open_chosen
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.points.selection import choose
from backstay.repository.repository import Repository
from backstay.repository.retention.break_holds import open_breaks
from backstay.runtime.clock import SystemClock
from backstay.store.encryption.key_file import new_key_file
from backstay.testing import Etcd as Served
from tests.support.backups.followed_cluster import (
    CLUSTER,
    QUICK,
    FollowerThread,
    archived,
    followed,
    local_place,
    state_of,
)
from tests.support.backups.sample_repository import SampleRepository
from tests.support.etcd.etcd_process import EtcdCluster, EtcdProcess, StartEtcd
from tests.support.harness.peers import Peer
from tests.support.harness.suspension import suspend


@pytest.fixture
def repo(tmp_path: Path) -> SampleRepository:
    return local_place(tmp_path)


def client_of(etcd: EtcdProcess) -> Client:
    return Client(ConnectionOptions.of([etcd.endpoint]))


def value_at(repository: Repository, at: str, key: bytes = b"a") -> bytes | None:
    """The value of a key at a moment, read from the archive."""
    chosen = choose(repository, read_catalogue(repository).points, at)
    assert chosen.revision is not None
    records = [each for each in open_chosen(repository, chosen).everything() if each.main <= chosen.revision]
    last = max((each for each in records if each.key == key), key=lambda each: each[1:3], default=None)
    return None if last is None or last.tombstone else last.value.rpartition(b"*")[2][1:]


def write(client: Client, *values: bytes) -> list[int]:
    """Put each value under one key; returns the revisions."""
    return [int(client.kv.put(b"a", value).header.revision) for value in values]


def restored(etcd: EtcdProcess, start_etcd: StartEtcd, snapshot: Path, *more: str) -> EtcdProcess:
    """Another etcd with the data of `snapshot`, at the address of the first one, which has ended."""
    etcd.stop()
    target = snapshot.with_suffix("")
    assert run(["snapshot", "restore", str(snapshot), "--data-dir", str(target), "--quiet", *more], {}) == 0
    port = int(etcd.endpoint.rpartition(":")[2])
    return start_etcd(etcd.peer, target, client_port=port)


def is_leader(member: EtcdProcess) -> bool:
    with client_of(member) as client:
        status = client.maintenance.status()
        return status.leader == status.header.member_id


def lineages(repository: Repository) -> set[str]:
    return {each.lineage for each in read_catalogue(repository).points}


@pytest.mark.parametrize("writes", [0, 40])
def test_an_etcd_that_was_restored_under_the_same_address_begins_a_new_lineage(
    newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, repo: SampleRepository, writes: int
) -> None:
    """With more writes than before, its revisions go on as if nothing had happened."""
    repository, state = repo.repository(), state_of(repo, tmp_path / "state")
    etcd, snapshot = start_etcd(newest_peer), tmp_path / "before.db"
    with client_of(etcd) as client:
        write(client, b"0")
        with followed(repository, state, etcd.endpoint, tmp_path) as following:
            following.until(lambda status: status.known is not None)
            assert run(["--endpoints", etcd.endpoint, "snapshot", "save", str(snapshot), "--quiet"], {}) == 0
            old = write(client, *(b"old-%d" % number for number in range(20)))
            following.reach(client)
    again = restored(etcd, start_etcd, snapshot, "--keep-revision")
    with client_of(again) as client:
        write(client, *(b"new-%d" % number for number in range(writes)))
        with followed(repository, state, again.endpoint, tmp_path) as following:
            following.until(lambda _: len(lineages(repository)) == 2)
            following.until(lambda status: status.known is not None)
            write(client, b"last")
            following.reach(client)
    first = read_catalogue(repository).points[0]
    assert value_at(repository, f"{first.lineage}@{old[10]}") == b"old-10"
    (hold,) = open_breaks(repository)
    assert (hold.break_kind, hold.points) == (BreakKind.CHANGES_LOST, (first.id,))


def test_a_raised_revision_is_a_hole_and_a_new_backup(
    newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, repo: SampleRepository
) -> None:
    repository, state = repo.repository(), state_of(repo, tmp_path / "state")
    etcd, snapshot = start_etcd(newest_peer), tmp_path / "before.db"
    with client_of(etcd) as client:
        write(client, b"0")
        with followed(repository, state, etcd.endpoint, tmp_path) as following:
            following.until(lambda status: status.known is not None)
            old = write(client, b"1", b"2")
            following.reach(client)
            assert run(["--endpoints", etcd.endpoint, "snapshot", "save", str(snapshot), "--quiet"], {}) == 0
    again = restored(etcd, start_etcd, snapshot, "--bump-revision", "1000", "--mark-compacted")
    with client_of(again) as client, followed(repository, state, again.endpoint, tmp_path) as following:
        following.until(lambda _: len(read_catalogue(repository).points) == 2)
        new = write(client, b"3", b"4")
        following.reach(client)
    assert (value_at(repository, str(old[0])), value_at(repository, str(new[0]))) == (b"1", b"3")
    with pytest.raises(BackstayError) as raised:
        value_at(repository, str(old[-1] + 500))
    assert isinstance(raised.value, errors.PointNotFound)


def test_a_compaction_while_the_archive_is_stopped_leaves_a_gap_with_both_ends(
    newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, repo: SampleRepository
) -> None:
    repository, state, etcd = repo.repository(), state_of(repo, tmp_path / "state"), start_etcd(newest_peer)
    with client_of(etcd) as client:
        write(client, b"0")
        with followed(repository, state, etcd.endpoint, tmp_path) as following:
            following.until(lambda status: status.known is not None)
            write(client, b"1")
            end = following.reach(client)
        lost = write(client, b"2", b"3", b"4")
        client.kv.compact(lost[-1])
        with followed(repository, state, etcd.endpoint, tmp_path) as following:
            following.until(lambda _: len(read_catalogue(repository).points) == 2)
            following.until(lambda status: status.known is not None)
    with pytest.raises(BackstayError) as raised:
        value_at(repository, str(lost[0]))
    assert f"at revision {end}" in str(raised.value)
    assert f"at revision {lost[-1]}" in str(raised.value)


def test_a_problem_is_not_called_over_before_changes_arrive_again(
    newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, repo: SampleRepository
) -> None:
    repository, state, etcd = repo.repository(), state_of(repo, tmp_path / "state"), start_etcd(newest_peer)
    intervals = replace(QUICK, between_backups=3.0)
    with (
        client_of(etcd) as client,
        followed(repository, state, etcd.endpoint, tmp_path, intervals=intervals) as following,
    ):
        write(client, b"0")
        following.until(lambda status: status.known is not None)
        while not any(status.problem for status in following.statuses):  # until a backup is due within the pause
            # Once the value is compacted, nobody can tell whether the store has encrypted it with a new key.
            client.kv.compact(write(client, b"k8s:enc:aesgcm:v1:%s:..." % os.urandom(4).hex().encode(), b"1")[-1])
        following.until(lambda _: len(read_catalogue(repository).points) == 2)
        write(client, b"4")
        following.reach(client)
    states = [status.problem is not None for status in following.statuses]
    assert [has_problem for has_problem, _ in groupby(states)] == [False, True, False]


def test_compactions_at_the_newest_revision_cost_nothing(
    etcd_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, repo: SampleRepository
) -> None:
    follow_compactions(start_etcd(etcd_peer).endpoint, repo, tmp_path)


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_compactions_at_the_newest_revision_of_our_server_cost_nothing(
    tmp_path: Path, repo: SampleRepository, is_encrypted: bool
) -> None:
    (tmp_path / "keys").write_text(new_key_file(bytes(range(32))))
    with Served(flags={"encryption-config": str(tmp_path / "keys")} if is_encrypted else {}) as server:
        follow_compactions(server.endpoint, repo, tmp_path)


def follow_compactions(endpoint: str, repo: SampleRepository, directory: Path) -> None:
    repository, state = repo.repository(), state_of(repo, directory / "state")
    with Client(ConnectionOptions.of([endpoint])) as client:
        write(client, b"0")
        with followed(
            repository, state, endpoint, directory, intervals=replace(QUICK, watch_overdue=10.0)
        ) as following:
            following.until(lambda status: status.known is not None)
            for _ in range(10):
                client.kv.compact(write(client, b"1", b"2", b"3")[-1])
            assert following.reach(client) == archived(repository)
    assert len(read_catalogue(repository).points) == 1


def test_a_backlog_becomes_small_batches_and_waits_for_a_healthy_repository(
    newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, repo: SampleRepository
) -> None:
    repository, state, etcd = repo.repository(), state_of(repo, tmp_path / "state"), start_etcd(newest_peer)
    with client_of(etcd) as client:
        with followed(repository, state, etcd.endpoint, tmp_path) as following:
            following.until(lambda status: status.known is not None)
        write(client, *(os.urandom(500_000) for _ in range(48)))
        with followed(repository, state, etcd.endpoint, tmp_path, most_bytes=1 << 20) as following:
            assert following.reach(client) == archived(repository)
    assert max(blob.size for blob in repo.store.list("runs/")) < 11 << 20
    assert len(read_catalogue(repository).points) == 1


def test_a_batch_that_cannot_be_replaced_is_a_problem_until_a_new_backup_has_its_changes(
    newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, repo: SampleRepository
) -> None:
    repository, state, etcd = repo.repository(), state_of(repo, tmp_path / "state"), start_etcd(newest_peer)
    options = ConnectionOptions.of([etcd.endpoint])
    job = ArchiveJob(
        BackupSettings(CLUSTER), lambda: nullcontext(repository), lambda _: state, options, tmp_path, QUICK
    )
    deadline, statuses, needed, revisions = time.monotonic() + 60, list[FollowerStatus](), list[str](), list[int]()

    def is_over() -> bool:
        if not revisions and statuses and statuses[-1].until is not None:
            first = tmp_path / "place" / next(blob.name for blob in repo.store.list("runs/") if "/log/" in blob.name)
            first.unlink()
            first.mkdir()
            revisions.extend(write(client, b"1", b"2"))
        return (bool(needed) and statuses[-1].problem is None) or time.monotonic() > deadline

    with client_of(etcd) as client:
        keep_archive(
            job, is_over, clock=SystemClock(), entropy=os.urandom, report=statuses.append, backed_up=needed.append,
            began=lambda _: None,
        )  # fmt: skip
    assert {status.problem.kind for status in statuses if status.problem} == {errors.ArchiveStopped.kind}
    assert (len(needed), statuses[-1].problem) == (1, None)
    assert value_at(repository, str(revisions[0])) == b"1"


def test_every_second_is_noted_also_while_the_repository_is_opened_again(
    newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, repo: SampleRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    repository, state, etcd = repo.repository(), state_of(repo, tmp_path / "state"), start_etcd(newest_peer)
    statuses, revisions = list[FollowerStatus](), list[int]()

    @contextmanager
    def opened() -> Iterator[Repository]:
        if statuses and statuses[-1].known and len(revisions) < 6:  # the second time, no follower is open
            revisions.extend(write(client, b"1", b"2", b"3"))
            client.kv.compact(revisions[-1])
            time.sleep(2 - time.time() % 1 if len(revisions) == 6 else 0)  # a whole second passes
        yield repository

    monkeypatch.setattr(service, "_RENEWED_AFTER", 0.5)
    job = ArchiveJob(
        BackupSettings(CLUSTER), opened, lambda _: state, ConnectionOptions.of([etcd.endpoint]), tmp_path, QUICK
    )
    with client_of(etcd) as client:
        keep_archive(
            job, lambda: len(revisions) == 6 and statuses[-1].stored >= revisions[-1], clock=SystemClock(),
            entropy=os.urandom, report=statuses.append, backed_up=lambda _: None,
        )  # fmt: skip
    assert len(read_catalogue(repository).points) == 1
    batches = [open_batch(repository, *blob[:2]) for blob in repo.store.list("runs/") if "/log/" in blob.name]
    seconds = {second for batch in batches for second, _ in batch.notes.seconds}
    assert len(seconds) == max(seconds) - min(seconds) + 1 > 2


def test_a_member_that_slept_leaves_out_nothing(newest_peer: Peer, tmp_path: Path, repo: SampleRepository) -> None:
    repository, state = repo.repository(), state_of(repo, tmp_path / "state")
    with EtcdCluster(newest_peer, tmp_path / "cluster") as cluster:
        sleeper, other, _ = sorted(cluster.members.values(), key=is_leader)
        assert sleeper.pid is not None
        with client_of(other) as client, followed(repository, state, cluster.endpoints, tmp_path) as following:
            write(client, b"0")
            following.until(lambda status: status.known is not None)
            suspend(sleeper.pid)
            try:
                revisions = write(client, *(b"%d" % number for number in range(400)))
            finally:
                os.kill(sleeper.pid, signal.SIGCONT)
            following.reach(client)
    assert len(lineages(repository)) == 1
    assert value_at(repository, str(revisions[200])) == b"200"


def test_changes_during_a_repository_outage_are_uploaded_later(
    newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, repo: SampleRepository
) -> None:
    repository, state, etcd = repo.repository(), state_of(repo, tmp_path / "state"), start_etcd(newest_peer)
    runs, away = tmp_path / "place" / "runs", tmp_path / "away"
    with client_of(etcd) as client, followed(repository, state, etcd.endpoint, tmp_path) as following:
        write(client, b"0")
        following.until(lambda status: status.known is not None)
        with without(runs, away):
            revisions = write(client, b"1", b"2")
            following.until(lambda status: status.waiting > 1 and status.problem is not None)
        following.reach(client)
    assert value_at(repository, str(revisions[0])) == b"1"
    assert len(read_catalogue(repository).points) == 1


def test_received_changes_are_uploaded_at_shutdown(
    newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, repo: SampleRepository
) -> None:
    repository, state, etcd = repo.repository(), state_of(repo, tmp_path / "state"), start_etcd(newest_peer)
    with client_of(etcd) as client, followed(repository, state, etcd.endpoint, tmp_path) as following:
        write(client, b"0")
        following.until(lambda status: status.known is not None)
        last = write(client, b"1")[0]
        following.until(lambda status: status.revision >= last)
    assert following.statuses[-1].stored == last
    assert value_at(repository, str(last)) == b"1"


def test_without_other_backups_the_archive_makes_its_own_so_that_its_batches_do_not_pile_up(
    newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, repo: SampleRepository
) -> None:
    """Batches stay on the host until the next backup."""
    repository, state, etcd = repo.repository(), state_of(repo, tmp_path / "state"), start_etcd(newest_peer)
    job = ArchiveJob(
        BackupSettings(CLUSTER),
        lambda: nullcontext(repository),
        lambda _: state,
        ConnectionOptions.of([etcd.endpoint]),
        tmp_path,
        replace(QUICK, own_backup_after=2.0),
    )
    deadline, needed = time.monotonic() + 60, list[str]()

    def is_over() -> bool:
        return len(read_catalogue(repository).points) > 2 or time.monotonic() > deadline

    with client_of(etcd) as client:
        write(client, b"0")
        keep_archive(
            job, is_over, clock=SystemClock(), entropy=os.urandom, report=lambda _: write(client, b"1") and None,
            backed_up=needed.append,
        )  # fmt: skip
    first, *others = read_catalogue(repository).points
    assert needed == [first.id]
    assert len(others) == 2
    assert all(each.has_kind(ObjectClass.LOG) for each in others), "each has every change since the last one"


def test_more_than_the_spool_may_hold_is_one_hole(
    newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, repo: SampleRepository
) -> None:
    repository, state, etcd = repo.repository(), state_of(repo, tmp_path / "state"), start_etcd(newest_peer)
    runs, away = tmp_path / "place" / "runs", tmp_path / "away"
    with (
        client_of(etcd) as client,
        followed(repository, state, etcd.endpoint, tmp_path, most_bytes=50_000) as following,
    ):
        write(client, b"0")
        following.until(lambda standing: standing.known is not None)
        kept = write(client, b"1")[0]
        following.reach(client)
        with without(runs, away):
            lost = write(client, *(os.urandom(10_000) for _ in range(10)))
            client.kv.compact(
                lost[-1]
            )  # first: after a failed backup, the follower reads from etcd what it has deleted
            following.until(lambda standing: standing.state is State.BACKING_UP)
        following.until(lambda _: len(read_catalogue(repository).points) == 2)
        following.until(lambda standing: standing.known is not None)
        new = write(client, b"2")[0]
        following.reach(client)
    assert (value_at(repository, str(kept)), value_at(repository, str(new))) == (b"1", b"2")
    with pytest.raises(BackstayError) as raised:
        value_at(repository, str(lost[4]))
    assert isinstance(raised.value, errors.PointNotFound)


def test_a_missing_leader_is_reported_until_one_is_elected(
    newest_peer: Peer, tmp_path: Path, repo: SampleRepository
) -> None:
    repository, state = repo.repository(), state_of(repo, tmp_path / "state")
    with EtcdCluster(newest_peer, tmp_path / "cluster") as cluster:
        left, *others = cluster.members.values()
        with client_of(left) as client, followed(repository, state, cluster.endpoints, tmp_path) as following:
            write(client, b"0")
            following.until(lambda standing: standing.known is not None)
            for each in others:
                each.kill()
            assert following.until(lambda standing: standing.problem is not None).state is State.FOLLOWING
            for each in others:
                each.launch()
            for each in others:
                each.wait_ready()
            revision = write(client, b"1")[0]
            following.reach(client)
            assert following.statuses[-1].problem is None
    assert value_at(repository, str(revision)) == b"1"


def test_two_followers_have_one_history_each_and_one_is_enough(
    newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, repo: SampleRepository
) -> None:
    one, two = state_of(repo, tmp_path / "one"), state_of(repo, tmp_path / "two", SigningKey(b"\2" * 32))
    repository, etcd = repo.repository(), start_etcd(newest_peer)
    with client_of(etcd) as client:
        write(client, b"0")
        with followed(repository, one, etcd.endpoint, tmp_path) as first:
            first.until(lambda status: status.known is not None)
            with followed(repository, two, etcd.endpoint, tmp_path) as second:
                second.until(lambda status: status.known is not None)
                both = write(client, b"1", b"2")
                reach_both(client, first, second)
            alone = write(client, b"3", b"4")
            first.reach(client)
    found = [value_at(repository, str(each)) for each in (*both, *alone)]
    assert found == [b"1", b"2", b"3", b"4"]


def reach_both(client: Client, *followings: FollowerThread) -> None:
    for each in followings:
        each.reach(client)


@contextmanager
def without(path: Path, away: Path) -> Iterator[None]:
    """A file takes the place of the directory `path` while the block runs, so that nothing can be stored below it."""
    path.rename(away)
    path.write_bytes(b"")
    try:
        yield
    finally:
        path.unlink()
        away.rename(path)
