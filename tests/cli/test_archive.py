"""What `list`, `verify` and `restore` say about an archive, as somebody types it."""

import json
import re
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from backstay.cli.app import run
from tests.support.backups.followed_cluster import BatchWriter, local_place
from tests.support.backups.sample_repository import small_history


class ArchiveCli:
    """A repository with an archive of five batches, and the commands with it."""

    def __init__(self, directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self.place, cluster = local_place(directory), small_history()
        self.writing = BatchWriter(self.place, self.place.back_up(cluster))
        for number in range(5):
            cluster.put(b"a", b"%d" % number)
            self.writing.cut(cluster, seconds=[(int(self.place.now.timestamp()) + number, cluster.revision)])
        self.cluster = cluster
        key = directory / "operator.key"
        key.write_text(self.place.operator.secret)
        key.chmod(0o600)
        self._common, self._capsys = [str(directory / "place"), "--identity", str(key)], capsys
        self._environment = {"BACKSTAY_STATE_DIR": str(directory / "state"), "TMPDIR": str(directory)}

    def __call__(self, command: str, *options: str) -> tuple[int, str]:
        status = run([command, *self._common, *options], self._environment)
        captured = self._capsys.readouterr()
        return int(status), captured.out + captured.err


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> ArchiveCli:
    return ArchiveCli(tmp_path, capsys)


@pytest.fixture
def berlin(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """The host is in another time zone."""
    monkeypatch.setenv("TZ", "CET-1")
    time.tzset()
    yield
    monkeypatch.undo()
    time.tzset()


def test_verify_and_list_name_a_missing_file_of_the_archive(cli: ArchiveCli) -> None:
    status, text = cli("verify", "--all")
    assert (status, "archive" in text) == (0, False)
    missing = cli.writing.names[2]
    cli.place.store.delete(missing)
    status, text = cli("verify", "--all")
    assert status == 4
    for said in (text, cli("list")[1], cli("list", "--archive")[1]):
        assert missing.rpartition("-")[2] in said
        assert "run `backstay backup " in said


def test_a_restore_without_a_time_returns_and_describes_the_newest_state(cli: ArchiveCli, tmp_path: Path) -> None:
    def restored(name: str, *options: str) -> tuple[int, str, int]:
        status, text = cli("restore", "--to", str(tmp_path / name), "-o", "json", "-q", *options)
        assert status == 0
        result = json.loads(text)
        return result["revision"], result["time"], result["keys"]

    cluster = cli.cluster
    cluster.put(b"new", b"1")
    cli.writing.cut(cluster, seconds=[(int(cli.place.now.timestamp()) + 5, cluster.revision)])
    keys = len(cluster.live())
    assert restored("newest.db") == (cluster.revision, "2026-11-25T00:15:05Z", keys)
    assert restored("latest.db", "--at", "latest") == (cluster.revision - 6, "2026-11-25T00:00:00Z", keys - 1)


def test_a_missing_file_makes_restore_and_status_warn_with_the_last_time_before_it(
    cli: ArchiveCli, tmp_path: Path
) -> None:
    cli.place.store.delete(cli.writing.names[2])
    for status, text in (cli("restore", "--to", str(tmp_path / "restored.db")), cli("status")):
        assert status == 3
        assert re.search("25 Nov( 2026)? 00:15:01 UTC", text)
        assert cli.writing.names[2].rpartition("-")[2] in text
    assert (tmp_path / "restored.db").exists()
    assert cli("restore", "--to", str(tmp_path / "now.db"), "--at", "before 2026-11-26")[0] == 5


def test_status_warns_of_an_archive_whose_last_second_lies_in_the_future(cli: ArchiveCli) -> None:
    cli.writing.cut(cli.cluster, seconds=[(int(time.time()) + 86_400, cli.cluster.revision)])
    status, text = cli("status")
    assert (status, "in the future" in text) == (3, True)


@pytest.mark.usefixtures("berlin")
def test_a_restore_on_a_host_in_another_time_zone_needs_the_zone(cli: ArchiveCli, tmp_path: Path) -> None:
    at = f"{cli.place.now:%Y-%m-%d %H:%M}"
    status, text = cli("restore", "--to", str(tmp_path / "one.db"), "--at", at)
    assert status == 2 and f"--at '{at}+01:00'" in text and not (tmp_path / "one.db").exists()
    assert cli("restore", "--to", str(tmp_path / "two.db"), "--at", f"{at}Z")[0] == 0
