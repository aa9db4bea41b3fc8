"""What changes while somebody looks is not decided by one look."""

import os
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.cluster.start_timeouts import ELECTION_SECONDS, after_election, newest_write
from backstay.errors import BackstayError
from tests.support.backups.snapshot_saves import SteppingClock


def test_a_call_that_needs_quorum_is_retried_while_there_is_no_leader() -> None:
    """The members need a moment to elect a leader after the old one has died."""
    clock = SteppingClock()

    def ask_at(elected: float) -> str:
        if clock.seconds < elected:
            raise errors.ClusterUnavailable("no leader")
        return "members"

    assert after_election(lambda: ask_at(2.0), clock) == "members"
    with pytest.raises(BackstayError):
        after_election(lambda: ask_at(1000.0), clock)
    assert clock.seconds < 2 * ELECTION_SECONDS


def test_a_directory_that_etcd_renames_while_it_is_listed_is_no_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A new member creates its log in `wal.tmp`, and renames that to `wal`."""
    log, database = tmp_path / "member" / "wal.tmp", tmp_path / "member" / "snap" / "db"
    log.mkdir(parents=True)
    database.parent.mkdir()
    database.touch()
    os.utime(database, ns=(0, 1 << 62))
    scandir = os.scandir

    def rename_first(path: Any) -> Any:
        if Path(path) == log and log.exists():
            log.rename(log.with_name("wal"))
        return scandir(path)

    monkeypatch.setattr(os, "scandir", rename_first)
    assert newest_write(tmp_path) == database.stat().st_mtime_ns
