"""etcd loses its keys while backups go on: the last good backup is held and reported until a person has decided."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from backstay.repository.retention import pins
from backstay.runtime.clock import SystemClock
from backstay.testing import Etcd
from tests.support.backups.sample_repository import Cluster
from tests.support.commands.repository_cli import RepositoryCli, forget_daily_keys


def filled(count: int, name: bytes = b"shop") -> Cluster:
    cluster = Cluster()
    for number in range(count):
        cluster.put(b"/%b/%d" % (name, number), b"value")
    return cluster


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    cli = RepositoryCli(tmp_path, capsys)
    cli.found()
    return cli


def break_history(cli: RepositoryCli, cluster: Cluster) -> None:
    assert cli.run("backup", cli.place, "--from", cluster.file(cli.directory / "broken.db")) == 3


@pytest.mark.slow
@pytest.mark.parametrize("is_upgraded", [False, True])
def test_a_break_is_told_by_every_command_until_its_hold_is_removed(cli: RepositoryCli, is_upgraded: bool) -> None:
    good = cli.back_up(filled(20))["id"]
    for fingerprint in cli.state.glob("history/*/*/*") if is_upgraded else ():
        fingerprint.unlink()
    break_history(cli, filled(30, b"other"))
    cli.back_up(filled(31, b"other"))
    (hold,) = cli.json("hold", "list", cli.place)
    assert hold["points"] == [good]
    for command in (["list"], ["keys"], ["restore", "--to", cli.directory / "newest.db"]):
        assert cli.run(*command, cli.place) == 0
        assert "etcd was wiped or restored" in cli.err
    assert cli.run("status", cli.place) == 3
    assert cli.out.index("WARNING") < cli.out.index("Cluster:")
    cli.json("hold", "remove", cli.place, hold["id"], "--reason", "intended")
    cli.back_up(filled(32, b"other"))
    assert cli.run("status", cli.place) == 0


def test_a_host_that_gets_its_data_back_returns_to_its_lineage(cli: RepositoryCli) -> None:
    good = cli.back_up(filled(20))
    break_history(cli, Cluster())
    assert cli.back_up(filled(25))["lineage"] == good["lineage"]
    assert cli.json("hold", "list", cli.place) == []


def test_a_plain_backup_before_a_mass_deletion_outlives_its_rule(cli: RepositoryCli) -> None:
    (files := cli.directory / "files").mkdir()
    with Etcd(in_process=True) as etcd, etcd.client() as client:
        rotate = ("snapshot", "rotate", files, "--endpoints", etcd.endpoint, "--keep", "0s", "--keep-last", "1")
        for number in range(10):
            client.kv.put(b"/shop/%d" % number, b"value")
        good = cli.json(*rotate)["file"]
        client.kv.delete_range(b"/shop/", range_end=b"/shop/8")
        assert [cli.run(*rotate), cli.run(*rotate)] == [3, 3]
        assert "held" in cli.json(*rotate, "--dry-run")["places"][0]["why"][good]
        (files / f"{good}.hold").unlink()
        assert cli.run(*rotate) == 0


def test_the_host_reads_its_newest_backup_and_no_older_one(cli: RepositoryCli, monkeypatch: pytest.MonkeyPatch) -> None:
    evening = datetime(2026, 11, 25, 23, 50, tzinfo=UTC)
    for count, later in enumerate([timedelta(0), timedelta(minutes=20)], 5):
        monkeypatch.setattr(SystemClock, "now", lambda _, later=later: evening + later)
        cli.back_up(filled(count))
    monkeypatch.setattr(SystemClock, "now", lambda _: evening + timedelta(days=9))
    assert [cli.run("keys", cli.place, "--at", at) for at in ("latest", "latest~1")] == [0, 7]


def test_a_person_is_asked_for_a_missing_key(cli: RepositoryCli, monkeypatch: pytest.MonkeyPatch) -> None:
    cli.back_up(filled(3))
    forget_daily_keys(cli.state)
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr("backstay.cli.key_question._read_hidden", lambda: str(cli.kit))
    assert cli.run("restore", cli.place, "--to", cli.directory / "restored.db") == 0
    assert cli.run("keys", cli.place) == 0


def test_a_reader_reserves_its_backup(cli: RepositoryCli, monkeypatch: pytest.MonkeyPatch) -> None:
    made = cli.back_up(filled(3))["id"]
    assert cli.run("keys", cli.place) == 0
    assert not list(cli.place.glob("pins/*"))
    monkeypatch.setattr(pins.Pin, "remove", lambda _: None)
    assert cli.run("keys", cli.place) == 0
    assert [pin.name.rpartition("-")[0] for pin in cli.place.glob("pins/*")] == [made]


def test_a_break_whose_hold_cannot_be_stored_is_reported_until_it_is_held(cli: RepositoryCli) -> None:
    good = cli.back_up(filled(20))["id"]
    (obstacle := Path(cli.place) / "holds").touch()
    for _ in range(2):
        break_history(cli, Cluster())
        assert good in cli.err
    obstacle.unlink()
    break_history(cli, Cluster())
    assert [hold["points"] for hold in cli.json("hold", "list", cli.place)] == [[good]]
    cli.back_up(Cluster())
