"""Commands that look at two sources: what is said about a repository is not said of the other one."""

import json
from pathlib import Path

import pytest

from tests.support.backups.sample_repository import Cluster
from tests.support.commands.repository_cli import RepositoryCli


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    """A repository of the cluster `shop` with two points, and the file `now.db` of the time after them."""
    cli, cluster = RepositoryCli(tmp_path, capsys), Cluster()
    cli.found()
    for name in ("kept", "lost"):
        put(cluster, name)
    cli.back_up(cluster, "--cluster", "shop", "--tag", "first")
    put(cluster, "later")
    cli.back_up(cluster, "--cluster", "shop")
    cluster.delete(b"/registry/configmaps/shop/lost")
    cluster.file(tmp_path / "now.db")
    return cli


def put(cluster: Cluster, name: str) -> None:
    metadata = {"name": name, "namespace": "shop", "uid": name}
    document = {"kind": "ConfigMap", "apiVersion": "v1", "metadata": metadata}
    cluster.put(f"/registry/configmaps/shop/{name}".encode(), json.dumps(document).encode())


def changed(cli: RepositoryCli, *words: object) -> list[tuple[str, str]]:
    """The changes that a command tells, as JSON."""
    assert cli.run("kube", *words, "-i", cli.key, "-o", "json", "--quiet") in (0, 3), cli.err
    told = json.loads(cli.out)
    return [(each["change"], each["name"]) for each in (told["changes"] if isinstance(told, dict) else told)]


@pytest.mark.slow
@pytest.mark.parametrize("at", [(), ("--at", "latest")])
def test_cluster_and_point_are_the_repositorys(at: tuple[str, ...], cli: RepositoryCli) -> None:
    now = cli.directory / "now.db"
    said = ("--cluster", "shop", *at)
    assert changed(cli, "lost", "--from", cli.place, "--to", now, *said) == [("deleted", "lost")]
    assert changed(cli, "lost", "--from", now, "--to", cli.place, *said) == [("created", "lost")]
    assert changed(cli, "diff", cli.place, now, *said) == [("deleted", "lost")]
    words = ("kube", "export", cli.place, "--missing-in", now, *said, "-i", cli.key, "-o", "-", "--dry-run")
    assert cli.run(*words) == 0, cli.err
    assert cli.out == "60 configmaps shop/lost\n"


def test_an_older_point_is_the_first_ones_where_both_are_repositories(cli: RepositoryCli) -> None:
    assert changed(cli, "diff", cli.place, cli.place, "--cluster", "shop", "--at", "first") == [("created", "later")]
    assert changed(cli, "diff", cli.place, f"{cli.place}@first", "--cluster", "shop") == [("deleted", "later")]


def test_the_cluster_option_is_refused_if_neither_source_is_a_repository(cli: RepositoryCli) -> None:
    now = cli.directory / "now.db"
    assert cli.run("kube", "lost", "--from", now, "--to", now, "--cluster", "shop") == 2
    assert "is not a repository" in cli.err
