"""Every byte of a small repository flipped, every object cut, removed, exchanged: found at `authentic`, never wrong data."""

import json
import random
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from typing import NamedTuple

import pytest

from backstay import errors
from backstay.backups.restore.verify import verify
from backstay.crypto.signatures import sign_document
from backstay.errors.findings import Severity
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.points.incremental import BaseRule
from backstay.repository.points.reader import PointReader
from backstay.repository.repository import new_epoch, open_repository
from backstay.snapshot.verification_level import Level
from backstay.telemetry import SilentProgress
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import Cluster, SampleRepository, small_history
from tests.support.harness.sampling import Sample
from tests.support.services.memory_store import MemoryStore


class SmallRepository(NamedTuple):
    """A repository of two points, its objects, and what the newer point holds."""

    place: SampleRepository
    objects: dict[str, bytes]
    newest: frozenset[tuple[bytes, bytes]]


@pytest.fixture(scope="module", params=["sealed", "plaintext"])
def small(request: pytest.FixtureRequest) -> SmallRepository:
    repo, cluster = SampleRepository(plaintext=request.param == "plaintext"), Cluster()
    cluster.put(b"a", b"1")
    cluster.put(b"b", b"2")
    repo.back_up(cluster)
    cluster.put(b"a", b"3")
    cluster.put(b"a", b"4")
    cluster.delete(b"b")
    point = repo.back_up(cluster)
    return SmallRepository(repo, contents(repo.store), frozenset(repo.elements(point.manifest)))  # type: ignore[arg-type]


def contents(store: MemoryStore) -> dict[str, bytes]:
    return {blob.name: b"".join(store.get(blob.name)) for blob in store.list()}


def changed(small: SmallRepository, name: str, data: bytes | None) -> MemoryStore:
    store = MemoryStore()
    for each, content in small.objects.items():
        if each != name:
            store.put(each, content)
    if data is not None:
        store.put(name, data)
    return store


def is_found(small: SmallRepository, store: MemoryStore) -> bool:
    """Whether verification at `authentic` says that something is wrong."""
    try:
        repository = open_repository(store, (small.place.operator, small.place.recovery))
        catalogue = read_catalogue(repository)
        verified = verify(
            repository, catalogue, catalogue.points, Level.AUTHENTIC,
            spill=Path("/nonexistent"), entropy=small.place.entropy, progress=SilentProgress(),
        )  # fmt: skip
    except errors.BackstayError as problem:
        assert problem.kind in DECLARED, problem
        return True
    return any(each.severity is Severity.ERROR for each in verified.all_findings)


def what_is_read(small: SmallRepository, store: MemoryStore) -> frozenset[tuple[bytes, bytes]] | None:
    """What the newest point gives; None when it refuses."""
    try:
        repository = open_repository(store, (small.place.operator,))
        points = read_catalogue(repository).require_intact().points
        return frozenset(record.element for record in PointReader(repository, points[-1]).everything())
    except errors.BackstayError as problem:
        assert problem.kind in DECLARED, problem
        return None


DECLARED = (
    errors.ObjectDamaged.kind,
    errors.ObjectMissing.kind,
    errors.SignatureWrong.kind,
    errors.ChainBroken.kind,
    errors.RepositoryNewer.kind,
    errors.RepositoryMissing.kind,
    errors.KeyUnavailable.kind,
    errors.PointUnproven.kind,
)


def test_every_flipped_byte_is_found_and_never_read_as_data(small: SmallRepository, sample: Sample) -> None:
    store = changed(small, "", None)
    assert not is_found(small, store)
    for name, data in small.objects.items():
        # Documents are the same in a plaintext repository: a sample of their bytes is enough there.
        step = 7 if small.place.epoch is None and not name.startswith("runs/") else 1
        for place in sample(range(0, len(data), step), 5):
            damaged = bytearray(data)
            damaged[place] ^= 1 << place % 8
            store.put(name, damaged, create_only=False)
            assert is_found(small, store), f"byte {place} of {name}"
            if name.startswith("runs/") or place % 16 == 0:
                assert what_is_read(small, store) in (None, small.newest), f"byte {place} of {name}"
        store.put(name, data, create_only=False)


def test_every_object_that_is_removed_or_cut_or_lengthened_is_found(small: SmallRepository) -> None:
    head = sorted(name for name in small.objects if name.startswith("manifests/"))[-1]
    for name, data in small.objects.items():
        for damaged in (None, b"", data[:-1], data[: len(data) // 2], data[:1], data + b"\0", data + data):
            store = changed(small, name, damaged)
            if name == head and damaged is None:
                continue  # only who has seen the head knows: test_rollback_is_found_by_who_has_seen_more
            if name == "trust/0000000000000001" and damaged is None:
                assert what_is_read(small, store) is None
            assert is_found(small, store), f"{name}, {None if damaged is None else len(damaged)} bytes"
            assert what_is_read(small, store) in (None, small.newest)


def test_every_pair_of_objects_that_is_exchanged_is_found(small: SmallRepository) -> None:
    for one, first in small.objects.items():
        for other, second in small.objects.items():
            if one < other and first != second:
                store = MemoryStore()
                for name, data in small.objects.items():
                    store.put(name, second if name == one else first if name == other else data)
                assert is_found(small, store), f"{one} and {other}"
                assert what_is_read(small, store) in (None, small.newest)


def test_an_object_of_another_repository_is_refused(small: SmallRepository) -> None:
    other = SampleRepository(seed=99)
    cluster = small_history()
    other.back_up(cluster)
    for name, data in small.objects.items():
        for theirs in contents(other.store).values():  # type: ignore[arg-type]
            if theirs != data:
                assert is_found(small, changed(small, name, theirs)), name
                break


def test_random_bytes_never_crash_a_reader(small: SmallRepository) -> None:
    source = random.Random(3)
    for data in noise(small, source):
        for name in small.objects:
            assert what_is_read(small, changed(small, name, data)) in (None, small.newest)


def noise(small: SmallRepository, source: random.Random) -> Iterator[bytes]:
    for _ in range(6):
        yield source.randbytes(source.randrange(0, 3000))
    for data in small.objects.values():
        torn = bytearray(data)
        for _ in range(20):
            torn[source.randrange(len(torn))] = source.randrange(256)
        yield bytes(torn)


@pytest.fixture(scope="module", params=["sealed", "plaintext"])
def maintained(request: pytest.FixtureRequest) -> SmallRepository:
    """A repository with a mark, a fade, a merged run, and a sweep that set a floor."""
    repo, cluster = MaintainedRepository(plaintext=request.param == "plaintext"), Cluster()
    for number in range(5):
        cluster.put(b"a", b"%d" % number)
        cluster.put(b"b%d" % number, b"x")
        # The base of the second point does without the first, so that a floor can be set above that.
        repo.back_up(cluster, rule=BaseRule(max_ratio=0.0) if number == 1 else BaseRule())
        if number == 1:
            repo.memory = None
    points = repo.catalogue().points
    repo.expire([points[0], points[1], points[3]])
    repo.fade([points[2]])
    assert repo.merge().rows == 1
    repo.pass_time(days=8)
    assert repo.sweep().manifests == 2
    assert len(repo.catalogue().lineages[0].manifests) == 7
    return SmallRepository(repo, contents(repo.store), frozenset(repo.elements(repo.catalogue().points[-1])))  # type: ignore[arg-type]


def test_every_flipped_byte_of_a_maintained_repository_is_found(maintained: SmallRepository, sample: Sample) -> None:
    store = changed(maintained, "", None)
    assert not is_found(maintained, store)
    for name, data in maintained.objects.items():
        if name.startswith(("gc/", "pins/", "record/")):
            continue  # no point depends on them
        # Backups and slots are of the same kinds as elsewhere: what is new are merged runs and the commits of maintenance,
        # whose every byte is tried where that is quick.
        is_new = b'"change":' in data or "/merged/" in name
        step = (1 if is_new else 11) if maintained.place.epoch is None else (17 if is_new else 41)
        for place in sample(range(0, len(data), step), 5):
            damaged = bytearray(data)
            damaged[place] ^= 1 << place % 8
            store.put(name, damaged, create_only=False)
            assert is_found(maintained, store), f"byte {place} of {name}"
            if place % 64 == 0:
                assert what_is_read(maintained, store) in (None, maintained.newest), f"byte {place} of {name}"
        store.put(name, data, create_only=False)


def test_a_maintenance_commit_that_is_removed_is_found(maintained: SmallRepository) -> None:
    manifests = sorted(name for name in maintained.objects if name.startswith("manifests/"))
    for name in manifests[:-1]:
        assert is_found(maintained, changed(maintained, name, None)), name
    # Without the newest, the sweep that set the floor, nobody says why the chain begins so late.
    assert is_found(maintained, changed(maintained, manifests[-1], None))


def test_an_older_reader_refuses_what_it_does_not_know() -> None:
    """A reader that knows only backups finds a field it does not know; this one refuses kinds of tomorrow in the same way."""
    repo, cluster = MaintainedRepository(), Cluster()
    for number in range(3):
        cluster.put(b"a", b"%d" % number)
        repo.back_up(cluster)
    expiry = repo.expire(repo.catalogue().points[:1])[0]
    body, _, _ = b"".join(repo.store.get(expiry.where)).partition(b"\n")
    fields = json.loads(body)
    assert set(fields) - FIELDS_OF_BACKUPS == {"change", "features"}
    repo.store.put(expiry.where, sign_document(fields | {"kind": "transmogrify"}, repo.writer), create_only=False)
    (damage,) = read_catalogue(repo.repository()).damage
    assert isinstance(damage, errors.RepositoryNewer)
    assert "transmogrify" in str(damage)


FIELDS_OF_BACKUPS = frozenset(
    ("document", "format", "repository", "lineage", "sequence", "previous", "parent", "kind", "cluster", "time", "trust",
     "runs", "slots", "private")
)  # fmt: skip


def test_a_key_slot_is_verified_as_long_as_a_data_file_needs_it(tmp_path: Path) -> None:
    repo, cluster = MaintainedRepository(spill=tmp_path), Cluster()
    cluster.put(b"a", b"x" * 5000)
    first = repo.back_up(cluster)
    repo.pass_time(hours=20)
    repo.epoch = new_epoch(repo.now, repo.entropy)
    cluster.put(b"a", b"2")
    second = repo.back_up(cluster, rule=BaseRule(timedelta(days=9)))
    assert second.manifest.runs[0] == first.manifest.runs[0]
    repo.expire(repo.catalogue().points[:1])
    repo.pass_time(days=40)
    assert len(repo.sweep().points) == 1
    old = {slot.name for slot in first.manifest.slots}
    assert old <= {blob.name for blob in repo.store.list("keys/")}
    for name in sorted(old):
        data = b"".join(repo.store.get(name))
        repo.store.put(name, data[:40] + bytes((data[40] ^ 1,)) + data[41:], create_only=False)
        repository, catalogue = repo.repository(), repo.catalogue()
        done = verify(
            repository, catalogue, catalogue.points, Level.INTACT,
            spill=tmp_path, entropy=repo.entropy, progress=SilentProgress(),
        )  # fmt: skip
        assert name in {each.subject for each in done.all_findings}
        repo.store.put(name, data, create_only=False)
