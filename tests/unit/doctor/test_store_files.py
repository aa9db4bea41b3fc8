"""A data directory judged as etcd does at its start, held against what real releases did with the same directories."""

import fcntl
import os
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from backstay import errors
from backstay.cli.app import run
from backstay.doctor.facts import Part, RestoreSource
from backstay.doctor.probes import store
from backstay.errors.findings import Severity
from backstay.formats.raft import EntryType
from backstay.telemetry import SilentProgress
from tests.support.etcd.broken_directories import put_back_older_database
from tests.support.samples import golden
from tests.unit.formats.pages import file_of, leaf_page

OLD_LOG = "0000000000000003-0000000000000029.wal"
REFUSED_FOR_ITS_AGE = "damaged-dirs/3.5.35-state-gone"
"""A warning: 3.7 starts on such a log."""


def errors_of(data: Path, log: Path | None = None) -> list[str]:
    stored = store.of_directory(data, log)
    return [each.code for each in (*stored.findings, *stored.log_findings) if each.severity is Severity.ERROR]


@pytest.mark.parametrize("name", [*golden.KILLED, *golden.COMPACTING])
def test_the_files_of_a_killed_etcd_are_valid(name: str, tmp_path: Path) -> None:
    assert errors_of(golden.unpack(name, tmp_path / "data")) == []


@pytest.mark.slow
@pytest.mark.parametrize("name", [each for each in golden.DAMAGED_DIRS if each != REFUSED_FOR_ITS_AGE])
def test_an_error_is_reported_if_no_release_starts_and_none_if_all_do(name: str, tmp_path: Path) -> None:
    answers = [each["starts"] for each in golden.expectation(name)["servers"].values()]
    found = errors_of(golden.unpack(name, tmp_path / "data"))
    if all(answers):
        assert found == []
    else:
        assert found


def test_a_database_older_than_the_newest_raft_snapshot_is_reported_and_loses_nothing(tmp_path: Path) -> None:
    data = golden.unpack("3.5.1/killed", tmp_path / "data")
    revision = golden.expectation("3.5.1/killed")["revision"]
    put_back_older_database(data, 60, tmp_path / "scratch")
    assert errors_of(data) == ["database-behind-snapshot"]
    found = store.of_member(data, None, SilentProgress()).source
    assert found is not None
    assert (found.path, found.revision) == (data, revision)


def test_a_member_that_has_never_joined_its_cluster_has_no_data(tmp_path: Path) -> None:
    """etcd creates an empty database, and only then asks the other members."""
    (tmp_path / "member/snap").mkdir(parents=True)
    (tmp_path / "member/wal").mkdir()
    (tmp_path / "member/snap/db").write_bytes(file_of({2: leaf_page(2, [])}, root=2))
    os.truncate(tmp_path / "member/snap/db", 16_801_792)  # the size that etcd 3.5 reserves
    assert errors_of(tmp_path) == ["directory-no-member"]


def test_a_log_of_which_the_beginning_was_removed_is_whole(tmp_path: Path) -> None:
    data = golden.unpack("3.5.1/killed", tmp_path / "data")
    (segment,) = (data / "member/wal").glob("*.wal")
    segment.rename(segment.with_name(OLD_LOG))
    assert errors_of(data) == []


def test_a_log_elsewhere_is_read_there(tmp_path: Path) -> None:
    data = golden.unpack("3.5.35/killed", tmp_path / "data")
    log = (data / "member/wal").rename(tmp_path / "log")
    assert "directory-no-log" in errors_of(data)
    assert errors_of(data, log) == []


@pytest.mark.parametrize(
    ("name", "source", "rest"),
    [
        ("3.5.35/killed", "", Part.ALL),
        ("damaged-dirs/3.5.35-middle-flip", "member/snap/db", Part.DATABASE),
        ("damaged-dirs/3.5.35-wal-gone", "member/snap/db", Part.DATABASE),
    ],
)
def test_the_way_back_is_the_directory_else_its_database(name: str, source: str, rest: Part, tmp_path: Path) -> None:
    data = golden.unpack(name, tmp_path / "data")
    found = store.of_member(data, None, SilentProgress()).source
    assert found is not None
    assert (found.path, found.part) == (data / source, rest)


def test_a_log_that_begins_with_its_first_entry_makes_up_for_a_damaged_database(tmp_path: Path) -> None:
    data = golden.unpack("3.5.35/killed", tmp_path / "data")
    (data / "member/snap/db").write_bytes(b"\xff" * 65536)
    found = store.of_member(data, None, SilentProgress()).source
    assert found == RestoreSource(data, golden.expectation("3.5.35/killed")["revision"], Part.LOG)


def test_a_complete_log_beside_raft_snapshots_makes_up_for_a_damaged_database(tmp_path: Path) -> None:
    data = golden.unpack("3.5.1/killed", tmp_path / "data")
    (data / "member/snap/db").write_bytes(b"\xff" * 65536)
    found = store.of_member(data, None, SilentProgress()).source
    assert found == RestoreSource(data, golden.expectation("3.5.1/killed")["revision"], Part.LOG)


def test_the_log_of_a_restored_directory_does_not_make_up_for_its_database(tmp_path: Path) -> None:
    snapshot, data = tmp_path / "snapshot.db", tmp_path / "data"
    snapshot.write_bytes(golden.snapshot("3.6.16"))
    assert run(["snapshot", "restore", str(snapshot), "--data-dir", str(data), "--quiet"], {}) == 0
    (data / "member/snap/db").write_bytes(b"\xff" * 65536)
    assert store.of_member(data, None, SilentProgress()).source is None


def test_without_a_restorable_source_no_recovery_is_offered(tmp_path: Path) -> None:
    data = golden.unpack("3.5.35/killed", tmp_path / "data")
    (data / "member/snap/db").write_bytes(b"\xff" * 65536)
    (segment,) = (data / "member/wal").glob("*.wal")
    segment.write_bytes(b"\xff" * 65536)
    assert store.of_member(data, None, SilentProgress()).source is None


@pytest.mark.parametrize("rests", [True, False], ids=["at last", "never"])
def test_concurrent_writes_of_a_running_etcd_are_not_damage(
    rests: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It may live and not be asked: our certificate is of another authority, or the host is busy."""
    database = golden.unpack("3.5.35/killed", tmp_path / "data") / "member/snap/db"
    sound = database.read_bytes()
    looks: list[int] = []

    open_file = store.open_file

    def open_while_it_writes(*arguments: Any, **options: Any) -> Any:
        looks.append(1)
        is_writing = len(looks) == 1 or not rests
        descriptor = os.open(database, os.O_RDWR)
        os.pwrite(descriptor, b"\xff" * 8192 if is_writing else sound[8192:16384], 8192)
        os.close(descriptor)
        os.utime(database, ns=(0, len(looks)))
        return open_file(*arguments, **options)

    monkeypatch.setattr(store, "open_file", open_while_it_writes)
    with database.open("rb") as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        stored = store.of_directory(tmp_path / "data")
    assert not stored.is_damaged
    assert (stored.problem is None) is rests
    assert rests or (stored.problem is not None and isinstance(stored.problem, errors.DirectoryInUse))


@pytest.mark.parametrize(
    ("method", "path", "is_refused"),
    [
        ("PUT", "/0/version", False),
        ("PUT", "/0/members/1f/attributes", False),
        ("DELETE", "/1/old", True),
        ("SYNC", "", True),
    ],
)
def test_the_v2_requests_after_the_raft_snapshot_are_judged(
    method: str, path: str, is_refused: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    data = golden.unpack("3.5.35/killed", tmp_path / "data")
    request = b"\x08\x01\x12%c%b\x1a%c%b\x28\x00" % (len(method), method.encode(), len(path), path.encode())
    log = store.read_segments(data / "member/wal", 1 << 62)
    entry = SimpleNamespace(index=log.last_index + 1, kind=EntryType.NORMAL, data=request)
    longer = SimpleNamespace(entries=[entry], findings=(), usable_snapshots=log.usable_snapshots)
    monkeypatch.setattr(store, "read_segments", lambda *arguments, newest: longer)
    history = store.history(data, None, whole=True)
    assert (history.old_entry, bool(history.v2_entry), history.unread) == (entry.index, is_refused, "")


def test_a_log_that_cannot_be_read_is_not_called_free_of_v2_requests(tmp_path: Path) -> None:
    assert store.history(golden.unpack("3.5.35/killed", tmp_path / "data"), tmp_path / "absent", whole=True).unread


@pytest.mark.parametrize(("release", "warns"), [("3.5.1", True), ("3.7.3", False)])
def test_a_missing_snap_file_is_a_warning_only_if_etcd_reads_it(
    release: str, warns: bool, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    data = golden.unpack(f"damaged-dirs/{release}-snap-gone", tmp_path / "data")
    run(["doctor", "--data-dir", str(data), "--only", "database", "-o", "json"], {})
    assert ("raft-snapshot-missing" in capsys.readouterr().out) is warns
