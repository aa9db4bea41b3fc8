"""`serve --from REPO`: a point as a read-only etcd, of which nothing is left on a disk, however it ends."""

import os
import signal
from pathlib import Path

import pytest

from backstay.errors import BackstayError
from backstay.testing import Etcd
from tests.support.backups.sample_repository import CANARY, Cluster
from tests.support.commands.repository_cli import RepositoryCli, forget_daily_keys
from tests.support.server.serve_output import log_of, value_of


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    cli, cluster = RepositoryCli(tmp_path, capsys), Cluster()
    cli.found()
    cluster.put(b"a", b"one")
    cli.back_up(cluster, "--tag", "first")
    cluster.put(b"a", b"two")
    cluster.put(b"a", CANARY)
    cli.back_up(cluster)
    for path in tmp_path.glob("*.db"):
        path.unlink()
    (tmp_path / "scratch").mkdir()
    return cli


def serving(cli: RepositoryCli, at: str, **more: str) -> Etcd:
    flags = {
        "from": str(cli.place), "at": at, "identity": str(cli.key), "state-dir": str(cli.state),
        "scratch": str(cli.directory / "scratch"), "log-level": "info",
    }  # fmt: skip
    return Etcd(flags={**flags, **more})


@pytest.mark.slow
def test_a_point_is_served_and_a_kill_leaves_no_value_on_the_disk(cli: RepositoryCli, tmp_path: Path) -> None:
    with serving(cli, "latest") as etcd:
        assert value_of(etcd, b"a") == CANARY
        assert any(line["msg"] == "restoring a backup to a temporary file" for line in log_of(etcd))
        with etcd.client() as client:
            assert client.kv.get(b"a", revision=3).value == b"two"  # type: ignore[union-attr]
            with pytest.raises(BackstayError, match="read-only"):
                client.kv.put(b"a", b"4")
        assert not any((cli.directory / "scratch").iterdir())
        assert etcd.pid is not None
        os.kill(etcd.pid, signal.SIGKILL)
        etcd.wait()
        left = [path for path in cli.directory.rglob("*") if path.is_file() and CANARY in path.read_bytes()]
        assert left == []


@pytest.mark.extended(after=1)
@pytest.mark.slow
@pytest.mark.parametrize(("at", "value"), [("first", b"one"), ("3", b"two")])
def test_a_point_or_a_revision_between_is_chosen(cli: RepositoryCli, at: str, value: bytes) -> None:
    with serving(cli, at) as etcd:
        assert value_of(etcd, b"a") == value
        saved = etcd.snapshot(cli.directory / "saved.db")
    assert cli.json("get", saved, "a")["text"] == value.decode()


def test_a_unit_names_the_backup_and_an_unknown_backup_is_refused(cli: RepositoryCli) -> None:
    arguments = ("--from", cli.place, "--at", "first", "-i", cli.key)
    assert cli.run("serve", *arguments, "--print-systemd-unit") == 0
    assert "--at=first" in cli.out
    assert cli.run("serve", "--at", "first") == 2
    assert cli.run("serve", "--from", cli.place, "--at", "999", "-i", cli.key) == 5
    forget_daily_keys(cli.state)
    assert cli.run("serve", "--from", cli.place) == 7
    assert cli.run("serve", "--from", cli.key, "--at", "latest") == 2
