"""A restored point in a server: revisions go forward (promise P20), and an older revision is what it was (P3, P5)."""

from dataclasses import replace
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.restore.restore import RestoredPoint, plan_restore, restore
from backstay.cli.app import run
from backstay.durable import LocalDisk
from backstay.errors import BackstayError
from backstay.etcd import Client, ConnectionOptions
from backstay.etcd.messages.watch import WatchCompacted
from backstay.formats.hashkv import CURRENT_RULE, rule_of
from backstay.repository.archive.moments import open_chosen
from backstay.repository.points.selection import choose
from backstay.runtime.clock import SystemClock
from backstay.snapshot.hash import hash_kv_of
from backstay.snapshot.opened import open_file
from backstay.snapshot.restore import Changes, LeaseTreatment
from backstay.telemetry import SilentProgress
from backstay.testing import Etcd
from backstay.text.values import Revision
from tests.support.backups.followed_cluster import BatchWriter
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import Cluster, SampleRepository, small_history
from tests.support.etcd.etcd_process import StartEtcd
from tests.support.etcd.restores import one_directory, restore_one
from tests.support.harness.peers import Peer


def restored(
    repo: SampleRepository, target: Path, *, is_directory: bool = False, revision: int | None = None
) -> RestoredPoint:
    reader = repo.reader(repo.catalogue().points[-1])
    plan = plan_restore(
        reader, target, directory=one_directory(target) if is_directory else None, revision=revision
    )  # fmt: skip
    return restore(
        reader, plan, disk=LocalDisk(), clock=SystemClock(), entropy=repo.entropy, progress=SilentProgress()
    )  # fmt: skip


@pytest.fixture
def repo(tmp_path: Path) -> SampleRepository:
    """A cluster of Kubernetes that was compacted, backed up twice."""
    repo, cluster = SampleRepository(spill=tmp_path), Cluster()
    for number in range(20):
        cluster.put(b"/registry/pods/default/%d" % (number % 7), b"%d" % number)
    cluster.compact(9)
    repo.back_up(cluster)
    cluster.delete(b"/registry/pods/default/3")
    cluster.leases[0x77] = 60
    cluster.put(b"/registry/masterleases/10.0.0.1", b"x", 0x77)
    del cluster.leases[0x77]  # its time was over when the point was made; the key went with it
    cluster.delete(b"/registry/masterleases/10.0.0.1")
    cluster.put(b"/registry/pods/default/1", b"last")
    repo.back_up(cluster)
    return repo


def informer(client: Client, seen: int) -> None:
    """What every informer does after a restore: it watches from where it was, and must be told that this is gone."""
    old = client.kv.get(b"/registry/pods/default/1")
    assert old is not None
    for revision in (seen, seen + 1):
        watch = client.watch(b"/registry/", range_end=b"/registry0", start_revision=revision)
        with watch as events, pytest.raises(WatchCompacted):
            next(iter(events))
    newest = client.kv.put(b"/registry/pods/default/new", b"1").header.revision
    assert newest > seen
    assert client.kv.get(b"/registry/pods/default/1").mod_revision < newest  # type: ignore[union-attr]


def test_a_watch_from_before_the_restore_gets_a_compacted_error(repo: SampleRepository, tmp_path: Path) -> None:
    seen = repo.reader(repo.catalogue().points[-1]).facts.revision
    made = restored(repo, tmp_path / "data", is_directory=True)
    with Etcd(tmp_path / "data", in_process=True) as etcd, etcd.client() as client:
        assert made.directory is not None
        assert client.maintenance.hash_kv().hash == made.directory.hash
        informer(client, seen)


def test_real_etcd_tells_a_watch_the_same(
    repo: SampleRepository, newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path
) -> None:
    seen = repo.reader(repo.catalogue().points[-1]).facts.revision
    restored(repo, tmp_path / "data", is_directory=True)
    with Client(ConnectionOptions.of([start_etcd(newest_peer, tmp_path / "data").endpoint])) as client:
        informer(client, seen)


@pytest.mark.extended(after=2)
@pytest.mark.parametrize("puts", [0, 3, 40, 6_000], ids=["empty", "inline", "one branch", "two levels of branches"])
def test_a_directory_has_the_same_content_as_one_from_the_restored_file(puts: int, tmp_path: Path) -> None:
    repo, cluster = SampleRepository(spill=tmp_path), Cluster()
    cluster.leases[0x77] = 60
    for number in range(puts):
        cluster.put(b"key %d" % (number % 500), b"%d " % number * 30, 0x77 * (number % 5 == 0))
    repo.back_up(cluster)
    restored(repo, tmp_path / "backup.db")
    reader = repo.reader(repo.catalogue().points[-1])
    for number, changes in enumerate((Changes(), *(Changes(bump=1_000, leases=each) for each in LeaseTreatment))):
        ours, theirs = tmp_path / f"{number}-of-point", tmp_path / f"{number}-of-file"
        plan = plan_restore(reader, ours, directory=replace(one_directory(ours), changes=changes))
        made = restore(
            reader, plan, disk=LocalDisk(), clock=SystemClock(), entropy=repo.entropy, progress=SilentProgress()
        )
        expected = restore_one(tmp_path / "backup.db", theirs, changes).result
        assert made.directory is not None and replace(made.directory, database_size=expected.database_size) == expected
        assert made.directory.database_size == (ours / "member/snap/db").stat().st_size
        assert _buckets(ours) == _buckets(theirs)
    assert not list(tmp_path.glob("*.part-*"))


def _buckets(directory: Path) -> dict[bytes, list[tuple[bytes, bytes]]]:
    with open_file(directory / "member/snap/db") as store:
        return {name: list(store.bucket_items(name)) for name in store.bucket_names()}


def test_every_revision_of_the_history_restores_exactly(repo: SampleRepository, tmp_path: Path) -> None:
    whole = restored(repo, tmp_path / "whole.db")
    facts = whole.plan.facts
    with open_file(tmp_path / "whole.db") as reference:
        records = list(reference.records())
        for revision in range(facts.compact_revision, facts.revision):
            made = restored(repo, tmp_path / f"{revision}.db", revision=revision)
            assert made.plan.is_of_history
            with open_file(tmp_path / f"{revision}.db") as store:
                assert store.revision == revision
                assert list(store.records()) == [each for each in records if each.revision.main <= revision]
                expected = hash_kv_of(reference, Revision(revision), CURRENT_RULE).hash
                assert made.rebuilt.hash_kv == hash_kv_of(store, Revision(0), CURRENT_RULE).hash == expected
                assert made.rebuilt.missing_revisions == 0


def test_a_key_whose_lease_is_over_since_does_not_become_immortal(repo: SampleRepository, tmp_path: Path) -> None:
    at = repo.reader(repo.catalogue().points[-1]).facts.revision - 2
    restored(repo, tmp_path / "data", is_directory=True, revision=at)
    with Etcd(tmp_path / "data", in_process=True) as etcd, etcd.client() as client:
        found = client.kv.get(b"/registry/masterleases/10.0.0.1")
        assert found is not None
        assert client.lease.time_to_live(found.lease, keys=True).keys == (found.key,)
        client.lease.revoke(found.lease)
        assert client.kv.get(found.key) is None


@pytest.mark.parametrize("ending", ["a put", "a deletion", "nothing left"])
def test_a_backup_without_history_opens_in_every_release_at_its_own_revision(
    etcd_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, ending: str
) -> None:
    repo, cluster = MaintainedRepository(spill=tmp_path), small_history()
    if ending == "nothing left":
        cluster.delete(*cluster.live())
    elif ending == "a deletion":
        cluster.delete(b"a/b")
    repo.back_up(cluster)
    repo.fade(repo.catalogue().points)
    point = repo.reader(repo.catalogue().points[0])
    made = restore(
        point, plan_restore(point, tmp_path / "faded.db"),
        disk=LocalDisk(), clock=SystemClock(), entropy=repo.entropy, progress=SilentProgress(),
    )  # fmt: skip
    again = ["snapshot", "restore", str(tmp_path / "faded.db"), "--data-dir", str(tmp_path / "data"), "--keep-revision"]
    assert run([*again, "--quiet"], {}) == 0
    with Client(ConnectionOptions.of([start_etcd(etcd_peer, tmp_path / "data").endpoint])) as client:
        found = client.kv.range(b"\0", range_end=b"\0")
        assert found.header.revision == cluster.revision
        assert {each.key: each.value for each in found.items} == cluster.live()
        with pytest.raises(BackstayError) as raised:
            client.kv.range(b"\0", range_end=b"\0", revision=Revision(cluster.revision - 1))
        assert isinstance(raised.value, errors.RevisionCompacted)
        if rule_of(etcd_peer.version).answers_at_compact_revision:
            assert client.maintenance.hash_kv(Revision(cluster.revision)).hash == made.rebuilt.hash_kv
        assert client.kv.put(b"goes on", b"1").header.revision == cluster.revision + 1


@pytest.mark.parametrize("revision", [0, 8, 99])
def test_a_revision_that_is_not_held_is_refused(repo: SampleRepository, revision: int, tmp_path: Path) -> None:
    with pytest.raises(BackstayError) as raised:
        restored(repo, tmp_path / "target", revision=revision)
    assert isinstance(raised.value, errors.PointNotFound)
    assert not (tmp_path / "target").exists()


@pytest.mark.parametrize("last", [b"kept", None], ids=["a put", "a deletion"])
def test_a_compacted_moment_opens_in_every_release_with_its_content(
    etcd_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, last: bytes | None
) -> None:
    repo, cluster, target = SampleRepository(spill=tmp_path), small_history(), tmp_path / "data"
    writing = BatchWriter(repo, repo.back_up(cluster))
    for value in (b"1", b"2", last):
        cluster.write([(b"often", value)])
    writing.cut(cluster)
    reader = open_chosen(repo.repository(), choose(repo.repository(), repo.catalogue().points, str(cluster.revision)))
    wish = replace(one_directory(target), changes=Changes(keep_revision=True))
    plan = plan_restore(reader, target, directory=wish, revision=cluster.revision)
    restore(reader, plan, disk=LocalDisk(), clock=SystemClock(), entropy=repo.entropy, progress=SilentProgress())
    with Client(ConnectionOptions.of([start_etcd(etcd_peer, target).endpoint])) as client:
        assert {item.key: item.value for item in client.kv.range(b"\0", range_end=b"\0").items} == cluster.live()
        with pytest.raises(errors.RevisionCompacted):
            client.kv.range(b"often", revision=cluster.revision - 1)
        assert client.kv.put(b"often", b"3").header.revision == cluster.revision + 1
