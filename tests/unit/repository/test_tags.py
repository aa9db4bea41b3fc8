"""Tags that are given to points later: found, moved to a newer point, and worth nothing from a stranger's hand."""

import pytest

from backstay import errors
from backstay.crypto.signatures import SigningKey
from backstay.errors import BackstayError
from backstay.repository.notes.tags import put_tag, read_tags, require_tag
from backstay.repository.points.selection import choose
from tests.support.backups.sample_repository import Cluster, SampleRepository


@pytest.fixture
def repo() -> SampleRepository:
    repo, cluster = SampleRepository(), Cluster()
    for _ in range(3):
        cluster.put(b"a", b"1")
        repo.back_up(cluster)
    return repo


def test_a_tag_names_the_newest_point_that_has_it(repo: SampleRepository) -> None:
    repository, points = repo.repository(), repo.catalogue().points
    put_tag(repository, [points[0]], "pre-upgrade", repo.writer, now=repo.now, entropy=repo.entropy)
    assert choose(repository, points, "pre-upgrade").point == points[0]
    put_tag(repository, [points[1]], "pre-upgrade", repo.writer, now=repo.now, entropy=repo.entropy)
    assert choose(repository, points, "pre-upgrade").point == points[1]
    assert choose(repository, points[:1], "pre-upgrade").point == points[0]
    assert [tag.by for tag in read_tags(repo.repository(readable=False))] == ["host", "host"]
    put_tag(repository, points, "all", repo.writer, now=repo.now, entropy=repo.entropy)
    assert choose(repository, points, "all").point == points[-1]


def test_tags_of_an_untrusted_writer_are_ignored(repo: SampleRepository) -> None:
    repository, points = repo.repository(), repo.catalogue().points
    stranger = SigningKey(repo.entropy(32))
    with pytest.raises(BackstayError) as raised:
        put_tag(repository, points[:1], "mine", stranger, now=repo.now, entropy=repo.entropy)
    assert isinstance(raised.value, errors.SigningKeyInvalid)
    put_tag(repository, points[:1], "ours", repo.writer, now=repo.now, entropy=repo.entropy)
    name = next(blob.name for blob in repo.store.list("tags/"))
    data = b"".join(repo.store.get(name))
    repo.store.put("tags/0123456789abcdef", data.replace(b'"ours"', b'"hers"'))
    repo.store.put("tags/fedcba9876543210", b"\xff\x00 no document")
    assert [tag.text for tag in read_tags(repository)] == ["ours"]


@pytest.mark.parametrize(
    "text", ["", "latest", "120431", "2026-11-25", "deadbeef", "deadbeef-12", "a b", "a:b", "-a", "x" * 64]
)
def test_an_ambiguous_tag_is_refused(text: str) -> None:
    with pytest.raises(BackstayError) as raised:
        require_tag(text)
    assert isinstance(raised.value, errors.Usage)
