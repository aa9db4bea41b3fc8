"""The archive of running etcds of every release, and of our server: any revision comes back with the HashKV of its source."""

import random
from contextlib import suppress
from pathlib import Path

import pytest

from backstay.errors import BackstayError
from backstay.etcd import Client, ConnectionOptions
from backstay.etcd.messages.transactions import FROM_KEY, Operation
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.runtime.clock import SystemClock
from backstay.server.etcd_version import VERSION
from backstay.testing import Etcd as Served
from backstay.text.values import Revision
from tests.support.backups.followed_cluster import back_up_live, followed, hash_of, local_place, state_of
from tests.support.etcd.etcd_process import StartEtcd
from tests.support.harness.peers import Peer
from tests.support.harness.sampling import Sample

OPERATIONS = 12_000
ANSWERS = 200


def recreate(client: Client, key: bytes) -> int:
    """Delete all keys from `zz` on, and put `key`, in one revision; returns that revision."""
    gone = Operation.delete_range(b"zz", range_end=FROM_KEY)
    return int(client.kv.txn((), (gone, Operation.put(key, b"1"))).header.revision)


def change(client: Client, source: random.Random, leases: list[int], recreated: set[int], followed_to: int = 0) -> None:
    """One random change, as clients make them: transactions, leases, ranges, and one key twice in a revision.

    A compaction stays behind `followed_to`, as it does with Kubernetes, so that the archive has no gap. It also avoids
    the revisions in `recreated`, where etcd itself would lose a record (`docs/formats/etcd-files.md`, section 8.2).
    """
    what, key = source.randrange(1000), b"/registry/pods/%03d" % source.randrange(300)
    if what < 500:
        client.kv.put(key, source.randbytes(source.randrange(300)), lease=source.choice((0, *leases)))
    elif what < 700:
        keys = sorted({b"/registry/pods/%03d" % source.randrange(300) for _ in range(source.randint(1, 30))})
        client.kv.txn((), tuple(Operation.put(each, source.randbytes(50)) for each in keys))
    elif what < 750:
        recreated.add(recreate(client, b"zz/%d" % source.randrange(9)))
    elif what < 900:
        client.kv.delete_range(key, range_end=key[:-1] + b"\xff")
    elif what < 910 and len(leases) < 3:
        leases.append(int(client.lease.grant(600).lease_id))
    elif what > 994:
        revision = followed_to - 100 - source.randrange(100)
        if revision > 1 and revision not in recreated:
            with suppress(BackstayError):  # a later one is compacted already
                client.kv.compact(Revision(revision))


def test_every_restored_revision_has_the_hash_of_its_source(
    etcd_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, sample: Sample
) -> None:
    prove(start_etcd(etcd_peer).endpoint, etcd_peer.version, tmp_path, sample)


@pytest.mark.extended
def test_every_restored_revision_has_the_hash_that_our_server_answered(tmp_path: Path, sample: Sample) -> None:
    with Served() as server:
        prove(server.endpoint, VERSION, tmp_path, sample)


def test_the_archive_keeps_a_put_that_etcd_loses_in_a_compaction(
    newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path
) -> None:
    endpoint, repo = start_etcd(newest_peer).endpoint, local_place(tmp_path)
    repository, state = repo.repository(), state_of(repo, tmp_path / "state")
    options = ConnectionOptions.of([endpoint])
    with Client(options) as client, followed(repository, state, endpoint, tmp_path) as following:
        following.until(lambda standing: standing.known is not None)
        client.kv.put(b"zz/1", b"0")
        revision = recreate(client, b"zz/1")
        wanted = client.maintenance.hash_kv(Revision(revision)).hash
        client.kv.put(b"other", b"1")
        following.reach(client)
        client.kv.compact(Revision(revision), physical=True)
        later = back_up_live(repository, state, options, tmp_path, SystemClock())
    assert later.point.facts.keys == 1, "etcd's snapshot lacks the key"
    assert not later.point.is_complete, "so the backup must not replace the archive"
    archived = f"{read_catalogue(repository).points[0].id}@{revision}"
    assert hash_of(repository, archived, revision, -1, newest_peer.version, tmp_path) == wanted


def prove(endpoint: str, version: str, directory: Path, sample: Sample) -> None:
    """Archive random changes, compare restored revisions with the source, and make a backup that needs every change."""
    repo, source = local_place(directory), random.Random(version)
    repository, state = repo.repository(), state_of(repo, directory / "state")
    options = ConnectionOptions.of([endpoint])
    answers: list[tuple[int, int, int]] = []
    with Client(options) as client:
        leases, recreated = list[int](), set[int]()
        for _ in range(100):
            change(client, source, leases, recreated)
        with followed(repository, state, endpoint, directory) as following:
            first = following.until(lambda standing: standing.known is not None).revision
            operations = len(sample(range(OPERATIONS), 12))
            for number in range(operations):
                change(client, source, leases, recreated, following.statuses[-1].revision)
                if number % (operations // ANSWERS + 1) == 0:
                    now = int(client.kv.range(b"nobody").header.revision)
                    asked = source.randint(max(first, now - 80), now)
                    try:
                        answer = client.maintenance.hash_kv(Revision(asked))
                    except BackstayError:  # compacted
                        continue
                    if asked > first:
                        answers.append((asked, answer.hash, max(int(answer.compact_revision), -1)))
            following.reach(client)
            assert len(read_catalogue(repository).points) == 1, "no new backup was needed"
            chosen = sample(answers, 12)
            assert len(chosen) >= 5
            for revision, wanted, compact in chosen:
                found = hash_of(repository, str(revision), revision, compact, version, directory)
                assert found == wanted, f"revision {revision}, compacted at {compact}"
            later = back_up_live(repository, state, options, directory, SystemClock())
    assert later.point.is_complete, "the archive has every record of a later snapshot"
