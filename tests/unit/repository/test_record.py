"""The record keeps every entry once: through merges, sweeps, several hosts, revocations and copies."""

from datetime import timedelta
from unittest import mock

import pytest

from backstay.backups.copy.transfer import copy_repository
from backstay.crypto.signatures import SigningKey
from backstay.repository.record import segments
from backstay.repository.record.entries import Entry, Kind, encode_entry
from backstay.repository.record.segments import Record, append, delete_covered, read_record
from backstay.repository.repository import open_repository
from backstay.repository.trust.documents import TrustedWriter
from backstay.repository.trust.update import plan_revocation, put_trust
from backstay.telemetry import SilentProgress
from tests.support.backups.sample_repository import BEGIN, SampleRepository, small_history
from tests.support.services.memory_store import MemoryStore
from tests.support.services.metered_store import MeteredStore

SECOND = SigningKey(b"\7" * 32)


@pytest.fixture
def repo() -> SampleRepository:
    """With the hosts `host` and `second`."""
    repo = SampleRepository()
    writers = (*repo.repository().trust.writers, TrustedWriter(SECOND.public, "second"))
    put_trust(repo.repository(), repo.root, now=repo.now, writers=writers)
    return repo


def backup(hour: int, host: str = "host") -> Entry:
    return Entry(kind=Kind.BACKUP, time=BEGIN + timedelta(hours=hour), host=host)


def append_hours(repo: SampleRepository, hours: int) -> Record:
    repository = repo.repository()
    for hour in range(hours):
        append(repository, "prod", [backup(hour)], repo.writer)
    return Record(tuple(map(backup, range(hours))))


def names(repo: SampleRepository) -> list[str]:
    return [blob.name for blob in repo.store.list("record/")]


@pytest.mark.parametrize(("hours", "files"), [(3, 3), (4, 1), (63, 9), (64, 1), (86, 5)])
def test_a_reader_fetches_at_most_three_files_of_each_level(repo: SampleRepository, hours: int, files: int) -> None:
    written = append_hours(repo, hours)
    metered = MeteredStore(repo.store, repo.clock)
    repository = open_repository(metered, ())
    before = metered.usage()["get"].calls
    assert read_record(repository, "prod") == written
    assert metered.usage()["get"].calls - before == files
    delete_covered(repo.repository(), repo.writer)
    assert (read_record(repository, "prod"), len(names(repo))) == (written, files)


def test_hosts_that_append_at_the_same_time_lose_nothing(repo: SampleRepository) -> None:
    repository = repo.repository()
    for hour in range(20):
        listed = list(repo.store.list("record/"))
        for key, host in ((repo.writer, "host"), (SECOND, "second")):
            with mock.patch.object(repo.store, "list", return_value=listed):
                append(repository, "prod", [backup(hour, host)], key)
    delete_covered(repository, repo.writer)
    record = read_record(repository, "prod")
    assert (len(record.entries), len(set(record.entries)), record.lost) == (40, 40, 0)


def test_a_damaged_merge_costs_nothing_while_its_parts_exist(repo: SampleRepository) -> None:
    written = append_hours(repo, 5)
    (merged,) = (name for name in names(repo) if "-1-" in name)
    repo.store.put(merged, b"damaged", create_only=False)
    delete_covered(repo.repository(), repo.writer)
    assert read_record(repo.repository(), "prod") == written


def test_a_missing_file_is_counted(repo: SampleRepository) -> None:
    append_hours(repo, 3)
    repo.store.delete(names(repo)[1])
    assert read_record(repo.repository(), "prod") == Record((backup(0), backup(2)), lost=1)


def test_a_sweep_brings_back_the_entries_that_a_merge_has_left_out(repo: SampleRepository) -> None:
    written = append_hours(repo, 3)
    covers = [name.rpartition("/")[2] for name in names(repo)]
    segments._put(repo.repository(), "prod", 3, 1, [encode_entry(backup(0))], covers, SECOND)
    delete_covered(repo.repository(), repo.writer)
    assert read_record(repo.repository(), "prod") == written


def test_what_a_host_has_recorded_before_its_revocation_stays(repo: SampleRepository) -> None:
    before = repo.repository()
    append(before, "prod", [backup(1, "second")], SECOND)
    first, second = before.trust.writers
    revoked = plan_revocation(repo.catalogue(), second, {}).writer
    put_trust(repo.repository(), repo.root, now=BEGIN + timedelta(hours=2), writers=(first, revoked))
    append(before, "prod", [backup(3, "second")], SECOND)
    assert read_record(repo.repository(), "prod").entries == (backup(1, "second"),)


def test_a_copy_has_the_record(repo: SampleRepository) -> None:
    repo.back_up(small_history())
    written, target = append_hours(repo, 6), MemoryStore(repo.clock)
    copy_repository(repo.repository(readable=False), target, progress=SilentProgress())
    assert read_record(open_repository(target, ()), "prod") == written
