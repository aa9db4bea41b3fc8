"""Where a snapshot goes, and what is refused before etcd is asked for anything."""

import os
import re
from pathlib import Path

import pytest

from backstay import errors
from backstay.durable import LocalDisk
from backstay.durable.temporary import hold_file
from backstay.errors import BackstayError
from backstay.snapshot.save import check_target, resolve_target
from tests.support.backups.snapshot_saves import SteppingClock
from tests.support.samples import golden


def test_a_directory_gets_a_name_with_date_and_local_time(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    import time

    monkeypatch.setenv("TZ", "UTC-2")
    time.tzset()
    try:
        assert resolve_target(str(tmp_path), SteppingClock()) == tmp_path / "etcd-backup-20260724-203000.db"
        absent = resolve_target(f"{tmp_path}/absent/", SteppingClock())
        assert re.fullmatch(r"etcd-backup-\d{8}-\d{6}\.db", absent.name)
    finally:
        monkeypatch.undo()
        time.tzset()
    assert resolve_target(f"{tmp_path}/file.db", SteppingClock()) == tmp_path / "file.db"


def test_an_existing_target_is_refused(tmp_path: Path) -> None:
    (tmp_path / "there.db").write_text("")
    (tmp_path / "dangling.db").symlink_to(tmp_path / "nowhere")
    for name in ("there.db", "dangling.db"):
        refused(tmp_path / name, 0, errors.TargetExists.kind)


def test_a_directory_that_is_missing_is_named_with_the_command_that_makes_it(tmp_path: Path) -> None:
    problem = refused(tmp_path / "absent" / "saved.db", 0, errors.TargetUnwritable.kind)
    assert f"mkdir -p {tmp_path / 'absent'}" in problem.next_step


def test_a_directory_without_permission_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # Asked of the operating system, because root, who runs tests in containers, may write everywhere.
    monkeypatch.setattr(os, "access", lambda path, mode: False)
    refused(tmp_path / "saved.db", 0, errors.TargetUnwritable.kind)


def test_a_file_system_that_does_not_count_is_not_called_full(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Some file systems report 0 free blocks of 0."""
    monkeypatch.setattr(os, "statvfs", lambda _: os.statvfs_result((4096, 4096, 0, 0, 0, 0, 0, 0, 0, 255)))
    assert check_target(tmp_path / "saved.db", 1 << 40).free_bytes is None


def test_too_little_room_says_how_much_is_needed_and_how_much_is_free(tmp_path: Path) -> None:
    with pytest.raises(BackstayError) as caught:
        check_target(tmp_path / "saved.db", 3_200_000_000, free_bytes=lambda _: 1_000_000)
    assert isinstance(caught.value, errors.TargetFull)
    assert "3.2 GB" in caught.value.why
    assert "1.0 MB" in caught.value.why


def test_leftovers_of_a_killed_run_count_as_free_space(tmp_path: Path) -> None:
    held = hold_file(LocalDisk(), tmp_path, 0o600, name="yesterday.db")
    os.write(held.descriptor, b"x" * 1000)
    assert check_target(tmp_path / "saved.db", 0, free_bytes=lambda _: 0).free_bytes == 0
    os.close(held.descriptor)  # what ends with its process
    assert check_target(tmp_path / "saved.db", 1000, free_bytes=lambda _: 0).free_bytes == 1000


def refused(path: Path, needed: int, kind: errors.ErrorKind) -> BackstayError:
    with pytest.raises(BackstayError) as caught:
        check_target(path, needed)
    assert caught.value.kind is kind
    return caught.value


def test_the_database_of_an_etcd_is_no_snapshot_that_may_be_replaced(tmp_path: Path) -> None:
    (tmp_path / "member" / "wal").mkdir(parents=True)
    (tmp_path / "member" / "snap").mkdir()
    (tmp_path / "member" / "snap" / "db").write_bytes(golden.snapshot("3.6.16")[:-32])
    (tmp_path / "elsewhere").symlink_to(tmp_path / "member" / "snap")
    for directory in ("member/snap", "elsewhere"):
        with pytest.raises(BackstayError) as refusal:
            check_target(tmp_path / directory / "db", 0, replaces=True)
        assert isinstance(refusal.value, errors.TargetExists)
