"""A manifest whose signature was checked before is not checked again, and nothing else is taken on trust."""

from pathlib import Path

import pytest

from backstay import errors
from backstay.crypto import signatures
from backstay.repository.lineage import signature_cache
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.repository import Repository
from tests.support.backups.sample_repository import SampleRepository, small_history


@pytest.fixture
def repo(monkeypatch: pytest.MonkeyPatch) -> SampleRepository:
    monkeypatch.setattr(signature_cache, "_WORTH_SAVING", 1)
    repo, cluster = SampleRepository(), small_history()
    for number in range(4):
        cluster.put(b"a", b"%d" % number)
        repo.back_up(cluster)
    return repo


def opened(repo: SampleRepository, path: Path) -> Repository:
    repository = repo.repository()
    repository.checked.load(path)
    return repository


def test_each_signature_is_checked_once(
    repo: SampleRepository, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path, first = tmp_path / "state" / "checked", repo.repository()
    wanted = read_catalogue(first).points
    first.checked.save(path)
    repository = opened(repo, path)
    monkeypatch.setattr(signatures, "_signature_in", lambda *_: pytest.fail("a signature was checked again"))
    assert read_catalogue(repository).points == wanted
    assert [each.writer for each in read_catalogue(repository).points] == [each.writer for each in wanted]


def test_a_changed_manifest_is_noticed_although_it_was_checked_before(repo: SampleRepository, tmp_path: Path) -> None:
    path, first = tmp_path / "checked", repo.repository()
    second = read_catalogue(first).points[1]
    first.checked.save(path)
    data = b"".join(repo.store.get(second.where))
    repo.store.delete(second.where)
    repo.store.put(second.where, [data.replace(b'"trust":1', b'"trust":2')])
    catalogue = read_catalogue(opened(repo, path))
    assert [each.kind for each in catalogue.damage] == [errors.SignatureWrong.kind]
    assert len(catalogue.points) == 1


def test_a_broken_file_is_ignored(repo: SampleRepository, tmp_path: Path) -> None:
    path = tmp_path / "checked"
    path.write_bytes(b"no SHA-256")
    assert len(read_catalogue(opened(repo, path)).points) == 4
