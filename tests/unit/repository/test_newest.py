"""The newest backup is found by its last manifests, and the whole catalogue is read wherever those are not enough."""

import pytest

from backstay.repository import object_names
from backstay.repository.lineage import newest
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.newest import read_newest
from backstay.repository.points.candidates import read_candidates
from backstay.repository.points.selection import choose
from backstay.repository.repository import open_repository
from backstay.runtime.clock import SystemClock
from tests.support.backups.sample_repository import Cluster, SampleRepository
from tests.support.services.memory_store import MemoryStore
from tests.support.services.metered_store import MeteredStore

MOST = 4


@pytest.fixture(autouse=True)
def few_are_read(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(newest, "MOST_READ", MOST)


def with_backups(count: int) -> SampleRepository:
    repo, cluster = SampleRepository(), Cluster()
    for number in range(count):
        cluster.put(b"a", b"%d" % number)
        repo.back_up(cluster)
    return repo


def reads(repo: SampleRepository, at: str) -> int:
    """How many objects are read to find the backup `at`."""
    store = MeteredStore(repo.store, SystemClock())
    repository = open_repository(store, (repo.operator,))
    before = store.usage()["get"].calls
    assert read_candidates(repository, at, "prod").points[-1].sequence == len(repo.catalogue().points)
    return store.usage()["get"].calls - before


def test_the_newest_backup_takes_the_same_number_of_reads_however_many_there_are() -> None:
    few, many = with_backups(MOST + 2), with_backups(3 * MOST)
    assert reads(few, "latest") == reads(many, "latest") == MOST
    assert reads(many, "2026-11-25") == 3 * MOST


def test_the_same_backup_is_found_as_in_the_whole_catalogue() -> None:
    repo = with_backups(2 * MOST)
    repository = repo.repository()
    found = read_newest(repository, "")
    assert found is not None
    whole = read_catalogue(repository)
    assert choose(repository, found.points, "latest") == choose(repository, whole.points, "latest")


def test_damage_of_a_manifest_that_is_read_leaves_the_decision_to_the_whole_catalogue() -> None:
    repo = with_backups(2 * MOST)
    name = repo.catalogue().points[-2].where
    assert isinstance(repo.store, MemoryStore)
    repo.store.put(name, b"{}\n{}\n", create_only=False)
    assert read_newest(repo.repository(), "") is None


def test_a_missing_manifest_is_noticed_although_it_is_not_read() -> None:
    repo = with_backups(2 * MOST)
    lineage = repo.catalogue().points[0].lineage
    repo.store.delete(object_names.manifest(lineage, 2))
    assert read_newest(repo.repository(), "") is None
    assert read_candidates(repo.repository(), "latest", "").damage
