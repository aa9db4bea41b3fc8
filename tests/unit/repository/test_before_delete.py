"""`before-delete:KEY` is the last state before the deletion began, wherever the repository has its steps."""

import json
import random
from collections.abc import Callable

import pytest

from backstay import errors
from backstay.formats import protowire
from backstay.formats.deletion_timestamp import is_terminating
from backstay.formats.mvcc import KeyValue
from backstay.repository.archive.timeline import State
from backstay.repository.points.selection import choose, choose_point
from tests.support.backups.followed_cluster import BatchWriter
from tests.support.backups.sample_repository import Cluster, SampleRepository
from tests.support.harness.sampling import few

NAMESPACE, POD = "/registry/namespaces/shop", "/registry/pods/shop/web"
ENCRYPTED = b"k8s:enc:aescbc:v1:key1:..."


def as_json(is_marked: bool) -> bytes:
    metadata = {
        "annotations": {"deletionTimestamp": "no"},
        "deletionTimestamp": "2026-12-24T14:07:12Z" if is_marked else None,
    }
    return json.dumps({"metadata": metadata}).encode()


def as_protobuf(is_marked: bool) -> bytes:
    field, time = protowire.bytes_field, protowire.int_field(1, 1_800_000_000)
    metadata = field(1, b"shop") + field(8, time) + (field(9, time) if is_marked else b"")
    return b"k8s\x00" + field(1, field(1, b"v1")) + field(2, field(1, metadata) + field(2, field(9, time)))


def as_cbor(is_marked: bool) -> bytes:
    return b"\xd9\xd9\xf7\xa1\x48metadata\xa1\x51deletionTimestamp" + (b"\x43now" if is_marked else b"\xf6")


def found(repo: SampleRepository, key: str = NAMESPACE) -> State:
    return choose(repo.repository(), repo.catalogue().points, f"before-delete:{key}")


def revision_of(repo: SampleRepository, state: State) -> int:
    return state.revision or repo.reader(state.point).facts.revision


def backed_up(*changes: tuple[str, bytes | None]) -> SampleRepository:
    """A repository whose one backup has the changes from revision 2 on."""
    repo, cluster = SampleRepository(), Cluster()
    for key, value in changes:
        cluster.write([(key.encode(), value)])
    repo.back_up(cluster)
    return repo


@pytest.mark.parametrize("seed", few(range(200), 12))
def test_the_result_is_the_last_stored_state_before_the_mark(seed: int) -> None:
    chance, repo, cluster, key = random.Random(seed), SampleRepository(), Cluster(), NAMESPACE.encode()
    encode: Callable[[bool], bytes] = (as_json, as_protobuf, as_cbor)[seed % 3]
    cluster.put(key, encode(False))
    writing, stored, marked = BatchWriter(repo, repo.back_up(cluster)), {cluster.revision}, 0
    is_archived, archived_from = seed % 2 == 0, cluster.revision
    for step in [False] * chance.randrange(3) + [True] * chance.randint(1, 3) + [None] * (seed % 4 < 3):
        for change in [b"other"] * chance.randrange(3) + [key]:
            cluster.write([(change, b"1" if change != key else None if step is None else encode(step))])
            marked = marked or (cluster.revision if step and change == key else 0)
            if is_archived:
                writing.cut(cluster)
                stored |= {*range(archived_from, cluster.revision + 1)}
                is_archived = chance.random() < 0.9  # otherwise the follower stops until the next backup
            if chance.random() < 0.3:
                cluster.compact(cluster.revision)
            if chance.random() < 0.3 or (not is_archived and change == key and step is not False):
                writing, is_archived = BatchWriter(repo, repo.back_up(cluster)), seed % 2 == 0
                stored |= {*range(max(2, cluster.compact_revision), cluster.revision + 1)}
                archived_from = cluster.revision
    state = found(repo)
    assert revision_of(repo, state) == max(revision for revision in stored if revision < marked)
    assert not state.doubt


def test_a_command_that_needs_a_whole_backup_gets_one_from_before_the_mark() -> None:
    repo, cluster = SampleRepository(), Cluster()
    for value in (as_json(False), as_json(True), None):
        cluster.write([(NAMESPACE.encode(), value)])
        repo.back_up(cluster)
    assert choose_point(repo.repository(), repo.catalogue().points, f"before-delete:{NAMESPACE}").sequence == 1


def test_an_older_object_of_the_same_name_does_not_stand_in() -> None:
    repo, cluster, key = SampleRepository(), Cluster(), NAMESPACE.encode()
    cluster.put(key, as_json(False))
    repo.back_up(cluster)
    for value in (None, as_json(False), as_json(True)):
        cluster.write([(key, value)])
    cluster.compact(cluster.revision)
    repo.back_up(cluster)
    with pytest.raises(errors.PointNotFound, match="every stored version of the object is already Terminating"):
        found(repo)


def test_an_encrypted_namespace_is_refused_with_a_state_that_is_certain() -> None:
    repo = backed_up((NAMESPACE, ENCRYPTED), (POD, b"1"), (NAMESPACE, ENCRYPTED), (POD, None), (NAMESPACE, None))
    with pytest.raises(errors.PointNotFound, match="cannot determine when the deletion") as raised:
        found(repo)
    assert "@3` is known to precede the deletion" in raised.value.next_step


def test_another_encrypted_object_is_in_doubt_only_if_it_was_changed() -> None:
    unchanged = found(backed_up((POD, ENCRYPTED), (POD, None)), POD)
    assert (unchanged.revision, unchanged.doubt) == (2, "")
    changed = found(backed_up((POD, ENCRYPTED), (POD, ENCRYPTED), (POD, None)), POD)
    assert changed.revision == 3
    assert "was already Terminating" in changed.doubt


def test_an_object_of_a_terminating_namespace_comes_with_the_key_of_the_namespace() -> None:
    repo = backed_up((NAMESPACE, as_json(False)), (POD, as_json(False)), (NAMESPACE, as_json(True)), (POD, None))
    assert f"--at before-delete:{NAMESPACE}" in found(repo, POD).doubt
    assert not found(backed_up((NAMESPACE, as_json(False)), (POD, as_json(False)), (POD, None)), POD).doubt


@pytest.mark.parametrize(
    ("key", "value", "verdict"),
    [
        ("/app/a", b"deletionTimestamp", False),
        ("/app/a", b"k8s:enc:aesgcm:v1:store-0000000a:...", False),
        (POD, b"k8s:enc:aesgcm:v1:store-0000000a:...", None),
        ("/custom-prefix/pods/shop/web", ENCRYPTED, None),
        (POD, as_protobuf(True)[:-3], None),
        (POD, as_json(True)[:-3], None),
        (POD, b'{"metadata": "deletionTimestamp"}', False),
    ],
)
def test_only_a_value_that_may_be_an_object_is_unknown(key: str, value: bytes, verdict: bool | None) -> None:
    assert is_terminating(KeyValue(key.encode(), 2, 3, 2, value)) is verdict


@pytest.mark.parametrize(("puts", "is_doubted"), [(1, False), (2, True)])
def test_a_damaged_value_raises_a_doubt_only_if_it_was_changed_since_its_creation(puts: int, is_doubted: bool) -> None:
    repo, cluster, key = SampleRepository(), Cluster(), "/registry/nodes/one"
    for _ in range(puts):
        cluster.put(key.encode(), b"k8s\0what is not protobuf")
    cluster.delete(key.encode())
    repo.back_up(cluster)
    state = choose(repo.repository(), repo.catalogue().points, f"before-delete:{key}")
    assert (state.revision, bool(state.doubt)) == (cluster.revision - 1, is_doubted)
