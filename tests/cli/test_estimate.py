"""`estimate` on two snapshots: bytes as a backup writes them, and nothing left over."""

import random
from pathlib import Path

import pytest

from tests.support.backups.sample_repository import CANARY, Cluster
from tests.support.commands.repository_cli import RepositoryCli


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    return RepositoryCli(tmp_path, capsys)


def grown(cluster: Cluster, source: random.Random) -> None:
    for number in range(60):
        cluster.put(b"/registry/leases/%d" % (number % 20), source.randbytes(100) + CANARY)
    for number in range(10):
        cluster.put(b"/registry/events/%d" % (cluster.revision + number), source.randbytes(300))


def test_the_size_of_backups_is_estimated_from_two_snapshots(cli: RepositoryCli) -> None:
    cluster, source = Cluster(), random.Random(1)
    for number in range(50):
        cluster.put(b"/registry/pods/%d" % number, source.randbytes(500))
    grown(cluster, source)
    first = cluster.file(cli.directory / "a.db")
    between = cluster.revision
    grown(cluster, source)
    cluster.delete(b"/registry/pods/7")
    second = cluster.file(cli.directory / "b.db")
    cli.found()
    found = cli.json("estimate", first, second, "--every", "15m", "--keep", "30d", "--price", "0.1")
    assert found["revisions"] == cluster.revision - between
    assert found["keys"] == {"updated": 20, "created": 10, "deleted": 1}
    # What it says of one more point is what a backup of it stores.
    cli.json("backup", cli.place, "--from", first)
    made = cli.json("backup", cli.place, "--from", second)
    runs = found["bytes"]["state"] + found["bytes"]["history"] + found["bytes"]["entries"]
    assert runs == pytest.approx(made["new_bytes"], rel=0.02)
    asked, *tiers = found["schedules"]
    assert (asked["points"], asked["name"]) == (2880, "asked for")
    assert [each["name"] for each in tiers] == ["development", "staging", "production", "critical"]
    assert asked["cost_per_month"] == round(asked["bytes"] / 1e9 * 0.1, 2)
    assert not [path for path in cli.directory.iterdir() if path.name.startswith("backstay")]
    assert cli.run("estimate", first, second) == 0
    assert "THINNED" in cli.out
    assert CANARY.decode() not in cli.out


def test_a_snapshot_that_does_not_continue_the_first_is_refused(cli: RepositoryCli) -> None:
    cluster = Cluster()
    cluster.put(b"a", b"1")
    first = cluster.file(cli.directory / "a.db")
    cluster.put(b"a", b"2")
    second = cluster.file(cli.directory / "b.db")
    assert cli.run("estimate", second, first) == 2
    assert "not a later snapshot of the same cluster" in cli.err
    assert cli.run("estimate", first, second, "--keep", "1m") == 2
    assert cli.run("estimate", first, second, "--every", "soon") == 2
