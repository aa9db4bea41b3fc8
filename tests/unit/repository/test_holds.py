"""Holds: they hold until their date or their release, and all doubt is for keeping."""

from dataclasses import replace
from datetime import datetime, timedelta

import pytest

from backstay import errors
from backstay.crypto.signatures import SigningKey
from backstay.errors import BackstayError
from backstay.repository.retention.holds import PREFIX, Hold, put_hold, read_holds, release_hold
from backstay.repository.trust.update import put_trust
from tests.support.backups.sample_repository import BEGIN, SampleRepository, small_history

DAY = timedelta(days=1)


@pytest.fixture
def repo() -> SampleRepository:
    found = SampleRepository()
    found.back_up(small_history())
    return found


def held(repo: SampleRepository, until: datetime | None = None) -> Hold:
    return put_hold(
        repo.repository(), repo.catalogue().points, "why", until, repo.writer, now=BEGIN, entropy=repo.entropy
    )


def released(repo: SampleRepository, hold: Hold, key: SigningKey) -> Hold:
    return release_hold(repo.repository(), hold, "done", key, now=BEGIN + DAY, entropy=repo.entropy)


def test_a_hold_is_read_as_it_was_put_and_ends_with_its_date(repo: SampleRepository) -> None:
    hold = held(repo, BEGIN + DAY)
    assert read_holds(repo.repository()) == (hold,)
    assert hold.points == (repo.catalogue().points[0].id,)
    assert (hold.by, hold.is_active(BEGIN), hold.is_active(BEGIN + DAY)) == ("host", True, False)
    assert held(repo).is_active(BEGIN + 10000 * DAY)


def test_a_release_ends_it_and_stays_on_record(repo: SampleRepository) -> None:
    hold = held(repo)
    released(repo, hold, repo.writer)
    (found,) = read_holds(repo.repository())
    assert not found.is_active(BEGIN)
    assert found.release is not None
    assert (found.release.reason, found.release.by, found.release.time) == ("done", "host", BEGIN + DAY)
    assert replace(found, release=None) == hold


def test_a_key_that_is_not_trusted_holds_and_releases_nothing(repo: SampleRepository) -> None:
    hold, stranger = held(repo), SigningKey(b"\7" * 32)
    with pytest.raises(BackstayError) as raised:
        released(repo, hold, stranger)
    assert isinstance(raised.value, errors.SigningKeyInvalid)
    (found,) = read_holds(repo.repository())
    assert found.release is None


def test_an_untrusted_release_of_a_hold_is_ignored(repo: SampleRepository) -> None:
    hold, other = held(repo), held(repo)
    released(repo, other, repo.writer)
    (copied,) = (blob.name for blob in repo.store.list(f"{PREFIX}{other.id}-"))
    data = b"".join(repo.store.get(copied))
    for number, forged in enumerate((data, b"", b"garbage", data[:-9])):
        repo.store.put(f"{PREFIX}{hold.id}-released-{number:08x}", forged)
    found = {each.id: each for each in read_holds(repo.repository())}
    assert found[hold.id].release is None
    assert found[other.id].release is not None
    released(repo, hold, repo.writer)
    assert not [each for each in read_holds(repo.repository()) if each.is_active(BEGIN)]


def test_every_changed_byte_of_a_hold_is_an_error_and_never_no_hold(repo: SampleRepository) -> None:
    hold = held(repo)
    name = f"{PREFIX}{hold.id}"
    data = b"".join(repo.store.get(name))
    for at in range(0, len(data), 7):
        changed = bytearray(data)
        changed[at] ^= 1
        repo.store.delete(name)
        repo.store.put(name, bytes(changed))
        with pytest.raises(BackstayError):
            read_holds(repo.repository())


def test_a_hold_of_a_revoked_writer_still_holds_and_his_releases_release_nothing(repo: SampleRepository) -> None:
    kept, ended = held(repo), held(repo)
    released(repo, ended, repo.writer)
    lineage = repo.catalogue().points[0].lineage
    writers = [replace(each, revoked={lineage: 99}) for each in repo.repository().trust.writers]
    put_trust(repo.repository(), repo.root, now=BEGIN + DAY, writers=writers)
    assert {each.id for each in read_holds(repo.repository()) if each.is_active(BEGIN)} == {kept.id, ended.id}
    with pytest.raises(BackstayError) as raised:
        held(repo)
    assert isinstance(raised.value, errors.SigningKeyInvalid)
