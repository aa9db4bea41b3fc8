"""`repair` writes nothing off that an older version in a bucket could bring back."""

from contextlib import closing
from datetime import timedelta
from pathlib import Path

import pytest

from backstay.blobs import open_store
from backstay.blobs.s3 import versions
from tests.support.backups.format_1 import creating_format_1
from tests.support.backups.sample_repository import small_history
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.harness import peers
from tests.support.services.blob_servers import LockingS3Server
from tests.support.services.google_stand_in import GoogleStandIn


def fill(cli: RepositoryCli, location: str, environment: dict[str, str]) -> Path:
    """Make a repository with one backup. Returns its source."""
    source = small_history().file(cli.directory / "source.db")
    cli.json("init", location, "--new-identity", cli.key, "--recovery-kit", cli.kit, **environment)
    cli.json("backup", location, "--from", source, **environment)
    return source


def test_a_repository_comes_back_from_behind_delete_markers_and_newer_garbage(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(versions, "KEYS_A_PAGE", 4)
    cli = RepositoryCli(tmp_path, capsys)
    with LockingS3Server(peers.tool("versitygw"), tmp_path) as server:
        location, environment = server.location("etcd", server.LOCKED), dict(server.environment)
        source = fill(cli, location, environment)
        with closing(open_store(location, environment)) as store:
            store.put(store.list("runs/")[0].name, b"garbage", create_only=False)
            for prefix in ("runs/", "manifests/", "keys/", "trust/", "backstay.json"):
                for blob in store.list(prefix):
                    store.delete(blob.name)
        repaired = cli.json("repair", location, "--from", source, **environment)
        assert (repaired["written_off"], repaired["lost_files"]) == ([], [])
        cli.json("verify", location, "--all", "--level", "rebuilt", "-i", cli.key, **environment)


def test_the_format_is_switched_while_every_object_is_locked(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    cli = RepositoryCli(tmp_path, capsys)
    with LockingS3Server(peers.tool("versitygw"), tmp_path) as server:
        location = server.location("etcd", server.LOCKED)
        environment = dict(server.environment)
        with creating_format_1():
            source = fill(cli, location, environment)
        with closing(open_store(location, environment)) as store:
            for blob in store.list():
                store.lock(blob.name, blob.modified + timedelta(days=1))
            before = set(store.list())
            cli.json("repair", location, "--upgrade-format", "--root-key", cli.kit, "--yes", **environment)
            assert [blob.name for blob in before ^ set(store.list())] == ["trust/0000000000000002"]
        cli.json("backup", location, "--from", source, **environment)
        cli.json("verify", location, "--all", "--level", "rebuilt", "-i", cli.key, **environment)


def test_nothing_is_written_off_where_versions_cannot_be_listed(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    cli = RepositoryCli(tmp_path, capsys)
    with GoogleStandIn() as stand_in:
        location, environment = stand_in.location("etcd"), dict(stand_in.environment)
        repair = ("repair", location, "--yes", "--from", fill(cli, location, environment))
        with closing(open_store(location, environment)) as store:
            store.delete(store.list("runs/")[0].name)
            before = store.list()
            assert cli.run(*repair, **environment) != 0
            assert "--versions-checked" in cli.err
            assert store.list() == before
        assert cli.json(*repair, "--versions-checked", **environment)["written_off"]
