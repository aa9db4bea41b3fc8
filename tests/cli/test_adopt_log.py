"""What a member of several wrote to its log and did not know to be committed: told by every command, and taken when asked for."""

import json
from pathlib import Path
from typing import Any

import pytest

from backstay import open_source
from backstay.cli.app import run
from backstay.formats import wal
from backstay.formats.raft import EntryType, LogEntry
from backstay.formats.requests import Put, Request, encode_request
from tests.support.backups.sample_repository import Cluster

PEERS = ",".join(f"m{number}=http://127.0.0.1:{number}" for number in (1, 2, 3))
ACKNOWLEDGED = {b"/registry/late/1": b'"one"', b"/registry/late/2": b'"two"'}


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory of a follower that died between the answer to the client and the next heartbeat."""
    place = tmp_path_factory.mktemp("follower")
    cluster = Cluster()
    cluster.put(b"/registry/early/1", b'"zero"')
    cluster.file(place / "s.db")
    data = place / "data"
    arguments = ["--name=m1", f"--initial-cluster={PEERS}", "--initial-advertise-peer-urls=http://127.0.0.1:1"]
    assert (
        run(["snapshot", "restore", str(place / "s.db"), f"--data-dir={data}", "--skip-hash-check", *arguments], {})
        == 0
    )
    (path,) = (data / "member" / "wal").glob("*.wal")
    log = wal.read_log([wal.Segment(path.name, path.read_bytes())])
    assert log.end is not None
    encoder = wal.LogEncoder(log.end.checksum)
    said = [b"", *(encode_request(Request(Put(key, value))) for key, value in ACKNOWLEDGED.items())]
    with path.open("r+b") as file:
        file.seek(log.end.offset)
        for index, each in enumerate(said, log.last_index + 1):
            file.write(encoder.entry(LogEntry(1, index, EntryType.NORMAL, each)))
    return data


@pytest.fixture
def say(capfd: pytest.CaptureFixture[str]) -> Any:
    def said(*arguments: object, status: int = 0) -> tuple[Any, str]:
        assert run([str(each) for each in arguments], {}) == status
        captured = capfd.readouterr()
        return json.loads(captured.out), captured.err

    return said


def test_directory_readers_report_uncommitted_entries_and_adopt_them_on_request(
    directory: Path, say: Any, tmp_path: Path
) -> None:
    def both(*command: object, status: int = 0, leading: tuple[object, ...] = ()) -> tuple[Any, Any]:
        without, told = say(*command, status=status)
        assert "the last writes in the WAL were skipped (2 in total)" in told + json.dumps(without)
        adopted, told = say(*command, "--adopt-log")
        assert "in the WAL were skipped" not in told + json.dumps(adopted)
        return without, adopted

    without, adopted = both("keys", directory, "--count", "-o", "json")
    assert adopted["keys"] == without["keys"] + 2
    without, adopted = both("hashkv", directory, "-w", "json")
    assert adopted["hashRevision"] == without["hashRevision"] + 2
    without, adopted = both("snapshot", "verify", directory, "-o", "json", status=3)
    assert adopted["revision"] == without["revision"] + 2
    without, adopted = both("snapshot", "restore", directory, "--data-dir", tmp_path / "new", "--dry-run", "-w", "json")
    assert adopted["plan"]["revision_before"] == without["plan"]["revision_before"] + 2
    without, adopted = both("kube", "counts", directory, "-o", "json")
    assert adopted != without
    place = tmp_path / "place"
    place.mkdir()
    say("init", place, "--plaintext", "-o", "json", "--state-dir", tmp_path / "state")
    without, adopted = both("backup", place, "--from", directory, "-o", "json", "--state-dir", tmp_path / "state")
    assert adopted["revision"] == without["revision"] + 2
    with open_source(directory) as backup, open_source(directory, adopt_log=True) as whole:
        assert set(whole) - set(backup) == {key.decode() for key in ACKNOWLEDGED}


def test_a_server_of_a_directory_takes_the_whole_log_too(directory: Path, capfd: pytest.CaptureFixture[str]) -> None:
    assert run(["serve", "--from", str(directory), "--adopt-log", "--print-systemd-unit"], {}) == 0
    assert "--adopt-log" in capfd.readouterr().out


def test_the_database_alone_has_no_log_to_adopt(directory: Path, capfd: pytest.CaptureFixture[str]) -> None:
    assert run(["keys", str(directory / "member" / "snap" / "db"), "--adopt-log"], {}) == 2
    assert str(directory) in capfd.readouterr().err.split("next")[-1]
