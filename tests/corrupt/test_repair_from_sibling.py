"""`repair` takes lost backups from the other repository of backstay.toml, and they stay protected."""

import json
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from backstay.blobs.local import LocalStore
from backstay.history.retained import uncompared_points
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.repository import open_repository
from backstay.runtime.clock import SystemClock
from backstay.snapshot.opened import OpenedStore
from backstay.testing import Etcd
from tests.support.backups.sample_repository import Cluster
from tests.support.commands.repository_cli import RepositoryCli, forget_daily_keys


@pytest.fixture
def cli(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, etcd: Etcd
) -> RepositoryCli:
    """Both repositories have one backup, which is two days old."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())
    cli = RepositoryCli(tmp_path, capsys)
    with etcd.client() as client:
        for number in range(20):
            client.kv.put(b"/key/%d" % number, b"value")
    with monkeypatch.context() as patch:
        patch.setattr(SystemClock, "now", lambda _: datetime.now(UTC) - timedelta(days=2))
        cli.json("config", "init", "--to", "near", "--to", "far", **etcd.environment)
        cli.json("run", "--now", PATH="")
    return cli


def lose(cli: RepositoryCli, pattern: str) -> None:
    (file,) = (cli.directory / "near").glob(pattern)
    file.write_bytes(b"")


def is_oldest_held(cli: RepositoryCli) -> bool:
    cli.run("list", "near", "-o", "json")
    oldest, _ = json.loads(cli.out)
    return any(oldest["id"] in hold["points"] for hold in cli.json("hold", "list", "near"))


@pytest.mark.parametrize("lost", ["manifests/*/*", "runs/*/base/*/*/*/*"])
def test_an_emptied_etcd_is_reported_and_the_replacement_is_held(cli: RepositoryCli, lost: str) -> None:
    lose(cli, lost)
    emptied = Cluster()
    emptied.put(b"/other", b"value")
    assert cli.run("repair", "near", "--yes", "--from", emptied.file(cli.directory / "emptied.db")) == 3, cli.err
    assert is_oldest_held(cli)


def test_a_second_repair_with_the_key_takes_the_backup_of_a_lost_manifest_with_its_hold(cli: RepositoryCli) -> None:
    cli.json("hold", "add", "near", "--at", "latest", "--reason", "audit")
    lose(cli, "manifests/*/*")
    key = cli.key.rename(cli.directory / "safe.key")
    forget_daily_keys(cli.state)
    assert not cli.json("repair", "near", "--yes")["transferred"]
    assert cli.json("repair", "near", "-i", key)["transferred"]
    assert is_oldest_held(cli)
    assert not cli.json("repair", "near", "-i", key)["changed"]


@pytest.mark.parametrize("lost", ["manifests/*/*", "runs/*/base/*/*/*/*"])
def test_the_replacement_takes_the_place_and_the_proof_of_the_lost_backup(cli: RepositoryCli, lost: str) -> None:
    (original,) = cli.json("list", "near")
    hold = cli.json("hold", "add", "near", "--reason", "audit")
    lose(cli, lost)
    cli.json("repair", "near", "--yes")
    repository = open_repository(LocalStore(cli.directory / "near"), ())
    catalogue = read_catalogue(repository)
    replacement, newest = catalogue.points
    assert replacement.original == (original["lineage"], original["sequence"])
    assert uncompared_points(repository, catalogue) == {newest.id}
    cli.json("hold", "remove", "near", hold["id"], "--reason", "done")
    assert cli.json("hold", "list", "near") == []


@pytest.mark.parametrize("command", ["repair", "admit"])
def test_the_decrypted_backup_has_no_name_that_could_outlast_a_power_cut(
    cli: RepositoryCli, command: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    links: list[int] = []
    open_store = OpenedStore.__init__

    def count_links(store: OpenedStore, path: Path, *arguments: Any, **options: Any) -> None:
        links.append(path.stat().st_nlink)
        open_store(store, path, *arguments, **options)

    monkeypatch.setattr(OpenedStore, "__init__", count_links)
    if command == "repair":
        lose(cli, "manifests/*/*")
        assert cli.json("repair", "near", "--yes")["transferred"]
    else:
        cli.state = cli.directory / "new-host"
        cli.json("admit", "near", "--root-key", "recovery-near.txt", "--writer", "new")
    assert set(links) == {0}
