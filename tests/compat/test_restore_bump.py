"""`restore --to DIR/` bumps the revision of any data, so that a watch from before the restore cannot miss changes silently."""

from pathlib import Path

import pytest

from backstay import errors
from backstay.etcd import Client, ConnectionOptions
from tests.support.backups.sample_repository import Cluster
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers

BUMP = 1_000_000_000
TWO = ("--initial-cluster", "a=http://127.0.0.1:2380,b=http://127.0.0.1:2381")


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    cli, cluster = RepositoryCli(tmp_path, capsys), Cluster()
    cli.found()
    cluster.put(b"/route", b"old")
    cli.back_up(cluster, "--tag", "first")
    return cli


def bump_of(cli: RepositoryCli, source: Path, name: str, *options: str) -> int:
    """Restore the first state, which has revision 2, and return by how much the data directory is ahead of it."""
    target = cli.directory / name
    assert cli.run("restore", source, "--to", f"{target}/", "-i", cli.key, *options) == 0, cli.err
    member = next(target.glob("**/member")).parent
    return int(cli.json("keys", member, "--count")["revision"]) - 2


def test_a_watch_from_before_the_restore_gets_an_error(cli: RepositoryCli) -> None:
    file = cli.directory / "first.db"
    assert cli.run("restore", cli.place, "--to", file, "-i", cli.key) == 0
    assert bump_of(cli, cli.place, "repository") == bump_of(cli, file, "file") == BUMP
    assert (
        bump_of(cli, cli.place, "one", *TWO, "--name", "a", "--initial-advertise-peer-urls", "http://127.0.0.1:2380")
        == BUMP
    )
    assert bump_of(cli, cli.place, "kept", "--keep-revision") == bump_of(cli, file, "zero", "--bump-revision", "0") == 0
    assert cli.run("snapshot", "restore", file, "--data-dir", cli.directory / "as-etcdutl") == 0
    assert cli.json("keys", cli.directory / "as-etcdutl", "--count")["revision"] == 2
    with (
        EtcdProcess(peers.newest(), cli.directory / "repository") as etcd,
        Client(ConnectionOptions.of([etcd.endpoint])) as client,
        pytest.raises(errors.RevisionCompacted),
        client.watch(b"/route", start_revision=50) as watcher,
    ):
        next(iter(watcher))


def test_an_earlier_bump_is_passed_and_separate_members_must_specify_it(cli: RepositoryCli) -> None:
    bump_of(cli, cli.place, "bumped")
    assert cli.run("backup", cli.place, "--from", cli.directory / "bumped") in (0, 3), cli.err
    first = ("--at", "first")
    assert (
        bump_of(cli, cli.place, "again", *first)
        == bump_of(cli, cli.place, "all", *first, *TWO, "--all-members")
        == 2 * BUMP
    )
    assert bump_of(cli, cli.place, "latest") == 2 * BUMP

    member = (*first, *TWO, "--name", "a", "--initial-advertise-peer-urls", "http://127.0.0.1:2380")
    assert cli.run("restore", cli.place, "--to", f"{cli.directory}/a/", "-i", cli.key, *member) == 2
    assert f"--bump-revision {2 * BUMP}" in cli.err and not (cli.directory / "a").exists()
    assert bump_of(cli, cli.place, "a", *member, "--bump-revision", str(2 * BUMP)) == 2 * BUMP
