"""What a host remembers: the day's key and no older one, the last point, what it has seen; and nothing of any value."""

import errno
from datetime import timedelta
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.create.changed_records import Computing
from backstay.backups.create.create import BACKUP_NOT_REMEMBERED, BackupTarget, create_backup
from backstay.backups.create.host_state import WriterState
from backstay.backups.create.live_snapshot import NamedStore
from backstay.backups.create.settings import BackupOptions, BackupSettings
from backstay.crypto.signatures import SigningKey
from backstay.durable import LocalDisk
from backstay.errors import BackstayError
from backstay.repository.lineage.catalogue import facts_of, read_catalogue
from backstay.repository.repository import open_repository
from backstay.snapshot.opened import open_file
from backstay.telemetry import SilentProgress
from tests.support.backups.sample_repository import BEGIN, CANARY, SampleRepository, entropy_of, small_history
from tests.support.backups.signed_documents import resigned, with_trust
from tests.support.services.memory_store import MemoryStore


def state_in(directory: Path, repo: SampleRepository) -> WriterState:
    return WriterState(directory, repo.repository().id, LocalDisk())


def test_state_that_another_agent_removes_meanwhile_counts_as_missing(tmp_path: Path) -> None:
    state = state_in(tmp_path, SampleRepository())
    state.directory.mkdir(parents=True)
    # It is listed, and not there when it is looked at.
    (state.directory / f"point-prod-{'0' * 16}-{'0' * 15}1").symlink_to("gone")
    assert state.memory("prod") is None


def test_the_epoch_key_lasts_a_day_and_is_then_gone(tmp_path: Path) -> None:
    repo = SampleRepository()
    state, entropy = state_in(tmp_path, repo), entropy_of(3)
    first = state.epoch(repo.repository(), BEGIN, entropy)
    assert first is not None
    assert state.epoch(repo.repository(), BEGIN + timedelta(hours=23), entropy) == first
    assert (state.directory / f"epoch-{first.id}").stat().st_mode & 0o777 == 0o600
    second = state.epoch(repo.repository(), BEGIN + timedelta(hours=24), entropy)
    assert second is not None
    assert second != first
    kept = [path.name for path in state.directory.iterdir()]
    assert kept == [f"epoch-{second.id}"]


def test_a_plaintext_repository_has_no_epoch(tmp_path: Path) -> None:
    repo = SampleRepository(plaintext=True)
    assert state_in(tmp_path, repo).epoch(repo.repository(), BEGIN, entropy_of(1)) is None


def test_a_writer_without_an_identity_cannot_read_yesterdays_backups(tmp_path: Path) -> None:
    repo, cluster = SampleRepository(), small_history()
    state = state_in(tmp_path, repo)
    for _ in range(2):
        repo.epoch = state.epoch(repo.repository(), repo.now, repo.entropy)
        committed = repo.back_up(cluster)
        state.see(committed.manifest)
        state.remember(committed.memory)
        repo.now += timedelta(days=1)
        cluster.put(b"more", CANARY)
    # Whoever takes the whole state directory has the key of the last epoch, and that is all he has.
    thief = open_repository(repo.store, ())
    stolen = state.epoch(repo.repository(), repo.now - timedelta(days=1), repo.entropy)
    assert stolen is not None
    thief.add_key(stolen)
    yesterday, today = read_catalogue(thief).points
    assert facts_of(thief, today).revision == cluster.revision - 1
    with pytest.raises(BackstayError) as raised:
        facts_of(thief, yesterday)
    assert isinstance(raised.value, errors.KeyUnavailable)
    for path in state.directory.iterdir():
        data = path.read_bytes()
        assert CANARY not in data
        assert b"/registry" not in data


def test_the_last_point_is_remembered_and_earlier_ones_forgotten(tmp_path: Path) -> None:
    repo, cluster = SampleRepository(), small_history()
    state = state_in(tmp_path, repo)
    assert state.memory("prod") is None
    for _ in range(3):
        committed = repo.back_up(cluster)
        state.remember(committed.memory)
        cluster.put(b"more", b"1")
    assert state.memory("prod") == committed.memory
    assert state.memory("other") is None
    assert len(list(state.directory.iterdir())) == 1


@pytest.mark.parametrize("change", [lambda data: data[:-3], lambda data: b"x" + data, lambda data: b""])
def test_a_damaged_memory_is_an_error_with_its_place(tmp_path: Path, change) -> None:  # type: ignore[no-untyped-def]
    repo = SampleRepository()
    state = state_in(tmp_path, repo)
    state.remember(repo.back_up(small_history()).memory)
    (path,) = state.directory.iterdir()
    data = path.read_bytes()
    path.unlink()
    path.write_bytes(change(data))
    with pytest.raises(BackstayError) as raised:
        state.memory("prod")
    assert isinstance(raised.value, errors.StateUnusable)
    assert str(path) in str(raised.value)


def test_the_signing_key_stays_and_is_never_replaced(tmp_path: Path) -> None:
    repo = SampleRepository()
    state = state_in(tmp_path, repo)
    with pytest.raises(BackstayError) as raised:
        state.signing_key()
    assert isinstance(raised.value, errors.SigningKeyInvalid)
    state.found(repo.writer, ("a" * 64,))
    assert state.signing_key() == repo.writer
    with pytest.raises(BackstayError) as raised:
        state.found(SigningKey(bytes(32)), ("b" * 64,))
    assert isinstance(raised.value, errors.TargetExists)
    assert state.signing_key() == repo.writer
    assert state.roots() == ("a" * 64,)


def test_a_repository_that_shows_less_than_was_seen_is_rolled_back(tmp_path: Path) -> None:
    repo, cluster = SampleRepository(), small_history()
    state = state_in(tmp_path, repo)
    repo.back_up(cluster)
    yesterday = MemoryStore()
    for blob in repo.store.list():
        yesterday.put(blob.name, b"".join(repo.store.get(blob.name)))
    cluster.put(b"more", b"1")
    committed = repo.back_up(cluster)
    state.see(committed.manifest)
    state.require_seen(repo.repository())
    with pytest.raises(BackstayError) as raised:
        state.require_seen(open_repository(yesterday, ()))
    assert isinstance(raised.value, errors.RepositoryRolledBack)
    assert raised.value.kind.exit_status == 6
    with pytest.raises(BackstayError) as raised:
        repo.commit(cluster, store=yesterday)
    assert isinstance(raised.value, errors.RepositoryRolledBack)


def test_another_root_is_another_repository(tmp_path: Path) -> None:
    repo = SampleRepository()
    state = state_in(tmp_path, repo)
    state.pin(("c" * 64,))
    with pytest.raises(BackstayError) as raised:
        state.require_seen(repo.repository())
    assert isinstance(raised.value, errors.RepositoryRolledBack)


def test_a_trust_document_that_was_gone_by_and_is_missing_is_a_rollback(tmp_path: Path) -> None:
    """Deleting the newest trust document would undo a revocation."""
    repo = SampleRepository()
    state = state_in(tmp_path, repo)
    older = MemoryStore()
    for blob in repo.store.list():
        older.put(blob.name, b"".join(repo.store.get(blob.name)))
    with_trust(repo, lambda trust: trust)
    state.see_trust(repo.repository())
    state.see_trust(repo.repository())
    state.require_seen(repo.repository())
    before = open_repository(older, ())  # as if somebody had removed the newest: a revocation would be undone
    for look in (state.require_seen, state.see_trust):
        with pytest.raises(BackstayError) as raised:
            look(before)
        assert isinstance(raised.value, errors.RepositoryRolledBack)


def test_another_manifest_under_the_number_that_was_seen_is_a_rollback(tmp_path: Path) -> None:
    repo = SampleRepository()
    point = repo.back_up(small_history()).manifest
    state = state_in(tmp_path, repo)
    state.see(point)
    other = resigned(repo, point.where, repo.writer, lambda fields: fields.update(cluster="other"))
    with pytest.raises(BackstayError) as raised:
        state.require_seen(open_repository(other, ()))
    assert isinstance(raised.value, errors.RepositoryRolledBack)


def test_a_base_that_a_clock_ahead_has_dated_is_followed_by_another_once_the_clock_is_right() -> None:
    """The age of such a full backup is negative, so that no new one would be due."""
    repo, cluster = SampleRepository(), small_history()
    repo.now += timedelta(days=400)
    repo.back_up(cluster)
    repo.now -= timedelta(days=400)
    assert repo.back_up(cluster).base_reason
    assert not repo.back_up(cluster).base_reason


class FullForMemories(LocalDisk):
    """A disk with room for everything but what a host remembers of a point."""

    def publish(self, temporary: Path, final: Path) -> None:
        if final.name.startswith("point-"):
            raise OSError(errno.ENOSPC, "No space left on device")
        super().publish(temporary, final)


def test_a_point_that_cannot_be_remembered_is_made_and_not_a_failure(tmp_path: Path) -> None:
    """A failure after the commit would make every retry add another backup."""
    repo = SampleRepository(spill=tmp_path)
    state = WriterState(tmp_path / "state", repo.repository().id, FullForMemories(), repo.writer)
    with open_file(small_history().file(tmp_path / "snapshot.db")) as store, Computing() as computing:
        target = BackupTarget(repo.repository(), state, BackupSettings("prod"), repo.clock, repo.entropy)
        report = create_backup(target, NamedStore(store, tmp_path, computing), BackupOptions(), SilentProgress())
    assert [each.id for each in repo.catalogue().points] == [report.point.manifest.id]
    assert BACKUP_NOT_REMEMBERED.code in {each.code for each in report.findings}
