"""`get` and `keys` on a repository: by address, directory or name, at a point or a revision of its history."""

from pathlib import Path

import pytest

from backstay.runtime import machine
from backstay.sources import key_text
from tests.support.backups.sample_repository import CANARY, Cluster
from tests.support.commands.repository_cli import RepositoryCli, forget_daily_keys


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    cli, cluster = RepositoryCli(tmp_path, capsys), Cluster()
    cli.found()
    cluster.put(b"/registry/pods/default/web", b"one")
    cli.back_up(cluster, "--tag", "first")
    cluster.put(b"/registry/pods/default/web", b"two")
    cluster.put(b"/registry/pods/default/web", CANARY)
    cli.back_up(cluster)
    return cli


def test_a_key_is_read_at_any_point_and_at_any_revision_between(cli: RepositoryCli) -> None:
    def value(source: object, *options: object) -> str:
        return str(cli.json("get", source, "/registry/pods/default/web", "-i", cli.key, *options)["text"])

    for source in (cli.place, cli.place.as_uri()):
        assert value(source) == CANARY.decode()
        assert value(source, "--at", "first") == "one"
        assert value(f"{source}@first") == "one"
        assert value(source, "--at", "3") == "two"
        assert value(source, "--revision", "3") == "two"
        listed = cli.json("keys", source, "/registry/", "-i", cli.key)
        assert [each["key"] for each in listed] == [key_text(b"/registry/pods/default/web")]
    stored = [path for path in cli.directory.rglob("*") if path.is_file() and path.suffix != ".db"]
    assert not [path for path in stored if CANARY in path.read_bytes()]


def test_a_configured_name_is_a_source_too(cli: RepositoryCli) -> None:
    config = cli.directory / "backstay.toml"
    config.write_text(f'[repositories.nightly]\nlocation = "{cli.place}"\n')
    arguments = ("keys", "nightly", "--count", "--config", config, "-i", cli.key)
    assert cli.json(*arguments) == {"revision": 4, "keys": 1}
    assert cli.json("keys", "nightly@first", "--count", "--config", config, "-i", cli.key)["revision"] == 2
    assert cli.run("keys", "absent", "--config", config) != 0
    assert "absent" in cli.err


@pytest.mark.parametrize(
    ("arguments", "status"),
    [
        (("--at", "999"), 5),
        (("--at", "nonsense:1"), 2),
        (("--at", "2020-01-01"), 5),
        (("--revision", "99"), 5),
    ],
)
def test_a_revision_that_is_not_stored_is_refused(cli: RepositoryCli, arguments: tuple[str, ...], status: int) -> None:
    assert cli.run("keys", cli.place, "-i", cli.key, *arguments) == status, cli.err


def test_selecting_a_backup_is_refused_if_the_source_is_not_a_repository(cli: RepositoryCli) -> None:
    assert cli.run("keys", cli.directory / "2.db", "--at", "latest") == 2
    assert "is not a repository" in cli.err
    assert cli.run("keys", f"{cli.place}@first", "--at", "latest", "-i", cli.key) == 2
    forget_daily_keys(cli.state)
    assert cli.run("keys", cli.place) == 7


def test_a_remote_repository_is_read_once_and_kept_encrypted(
    cli: RepositoryCli, monkeypatch: pytest.MonkeyPatch
) -> None:
    from backstay.blobs.local import LocalStore
    from backstay.runtime.clock import SystemClock
    from tests.support.services.metered_store import MeteredStore

    metered = MeteredStore(LocalStore(cli.place), SystemClock())
    monkeypatch.setattr("backstay.resolve.repositories.open_store", lambda where, environment: metered)
    cache, kept = cli.directory / "cache", []
    for option in (cache, cache, "none"):
        before = metered.usage()["get"].calls
        asked = ("get", "s3://bucket/etcd", "/registry/pods/default/web", "-i", cli.key, "--cache", option)
        assert cli.json(*asked)["text"] == CANARY.decode()
        kept.append(metered.usage()["get"].calls - before)
    assert kept[1] < kept[0] <= kept[2]
    files = [path for path in cache.rglob("*") if path.is_file()]
    assert files
    assert not [path for path in files if CANARY in path.read_bytes()]
    # Where a directory is not said it is the user's own, and never that of somebody without a home.
    assert cli.json(*asked[:-2], HOME=str(cli.directory / "home"))["text"] == CANARY.decode()
    assert (machine.root() / "var/cache/backstay").is_dir()
    assert cli.json("keys", cli.place, "--cache", cli.directory / "own", "-i", cli.key)
    assert not (cli.directory / "own").exists()
