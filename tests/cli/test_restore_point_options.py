"""`restore` of a repository: revisions between points, members of a new cluster, leases; `tag`; `backup --hold`."""

from pathlib import Path

import pytest

from backstay.formats import schema
from backstay.snapshot.opened import open_directory, open_file
from tests.support.backups.sample_repository import Cluster
from tests.support.commands.repository_cli import RepositoryCli, forget_daily_keys

THREE = "a=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.1:3"


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    cli, cluster = RepositoryCli(tmp_path, capsys), Cluster()
    cli.found()
    cluster.leases[0x10] = 60
    cluster.put(b"/registry/leased", b"x", 0x10)
    cluster.put(b"/registry/namespaces/shop", b"here")
    cli.back_up(cluster, "--tag", "first")
    cluster.put(b"/registry/short", b"lived")
    cluster.delete(b"/registry/short")
    cluster.put(b"/registry/pods/a", b"1")
    cli.back_up(cluster)
    return cli


def test_a_revision_between_backups_is_restored_as_a_file(cli: RepositoryCli) -> None:
    target = cli.directory / "between.db"
    report = cli.json("restore", cli.place, "--to", target, "--at", "before-delete:/registry/short", "-i", cli.key)
    assert (report["revision"], report["point"]["revision"]) == (4, 6)
    with open_file(target) as store:
        assert store.revision == 4
    assert cli.json("get", target, "/registry/short")["text"] == "lived"
    assert cli.run("restore", cli.place, "--to", cli.directory / "x", "--at", "4", "-i", cli.key) == 0
    assert "etcd keeps a revision history only for keys" in cli.out
    assert (cli.directory / "x").read_bytes() == target.read_bytes()


def test_directories_for_all_members_of_a_new_cluster(cli: RepositoryCli) -> None:
    new = f"{cli.directory / 'new'}/"
    arguments = ("restore", cli.place, "--to", new, "-i", cli.key, "--all-members", "--initial-cluster", THREE)
    planned = cli.json(*arguments, "--dry-run")
    assert planned["revision"] == 6
    assert not Path(new).exists()
    report = cli.json(*arguments)
    assert report["data_directory"]["revision"] == 1_000_000_006
    assert sorted(path.name for path in Path(new).iterdir()) == ["a.etcd", "b.etcd", "c.etcd"]
    databases = {path.read_bytes() for path in Path(new).glob("*.etcd/member/snap/db")}
    assert len(databases) == 1


def test_leases_end_with_their_keys_where_that_is_asked_for(cli: RepositoryCli) -> None:
    target = f"{cli.directory / 'data'}/"
    options = ("--leases", "drop-keys", "--keep-revision", "--name", "m", "--initial-cluster", "m=http://127.0.0.1:1",
               "--initial-advertise-peer-urls", "http://127.0.0.1:1")  # fmt: skip
    report = cli.json("restore", cli.place, "--to", target, "-i", cli.key, *options)
    assert report["data_directory"]["revision"] == 7
    with open_directory(Path(target)) as store:
        assert list(store.bucket_items(schema.LEASE)) == []
        assert store.revision == 7
    keys = [each["key"] for each in cli.json("keys", target)]
    assert keys == ["/registry/namespaces/shop", "/registry/pods/a"]


@pytest.mark.parametrize(
    "options",
    [("--leases", "drop"), ("--name", "x"), ("--bump-revision", "5"), ("--keep-revision",), ("--clear-alarms",)],
)
def test_a_file_is_restored_as_it_was_or_not_at_all(cli: RepositoryCli, options: tuple[str, ...]) -> None:
    assert cli.run("restore", cli.place, "--to", cli.directory / "a.db", "-i", cli.key, *options) == 2
    assert options[0] in cli.err
    assert not (cli.directory / "a.db").exists()


def test_a_tag_given_later_is_listed_shown_and_chosen(cli: RepositoryCli) -> None:
    first, second = cli.json("list", cli.place, "-i", cli.key)
    assert cli.json("tag", cli.place, second["id"], "last-good", "--dry-run")["changed"] is False
    assert cli.json("tag", cli.place, "latest", "last-good")["point"] == second["id"]
    assert cli.json("tag", cli.place, first["id"], "pre-3.7")["point"] == first["id"]
    forget_daily_keys(cli.state)
    assert [each["tags"] for each in cli.json("list", cli.place)] == [["pre-3.7"], ["last-good"]]
    assert cli.json("show", cli.place, "--at", "first", "-i", cli.key)["tags"] == ["first", "pre-3.7"]
    assert cli.json("show", cli.place, "--at", "pre-3.7")["id"] == first["id"]
    assert cli.run("tag", cli.place, "latest", "2026-11-25") == 2


def test_a_backup_is_held_from_the_start(cli: RepositoryCli) -> None:
    cluster = Cluster()
    cluster.put(b"a", b"1")
    made = cli.back_up(cluster, "--cluster", "other", "--tag", "before-upgrade", "--hold")
    assert made["held"] is True
    (hold,) = cli.json("hold", "list", cli.place)
    assert hold["reason"] == "before-upgrade"
    assert cli.run("backup", cli.place, "--from", cli.directory / "2.db", "--reason", "why") == 2
    assert cli.run("backup", cli.place, "--from", cli.directory / "2.db", "--tag", "120431") == 2


def test_a_restore_leaves_no_pin(cli: RepositoryCli) -> None:
    assert cli.run("restore", cli.place, "-i", cli.key, "--to", cli.directory / "a.db") == 0
    assert not [path for path in cli.place.rglob("pins/*") if path.is_file()]
