"""A host of the first release goes on: its repository, what it remembers, its copy and its holds, through the commands alone."""

import json
import tarfile
from pathlib import Path
from typing import Any

import pytest

from tests.support.backups.sample_repository import small_history
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.samples.golden_host import ROUNDS, go_on

GOLDEN = Path(__file__).resolve().parents[1] / "data" / "repository" / "host-6084967.tar.xz"


class GoldenHostCli(RepositoryCli):
    """The directory that `tests/support/samples/golden_host.py` left, at another place than it was written."""

    def __init__(self, directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
        with tarfile.open(GOLDEN) as archive:
            archive.extractall(directory)
        (directory / "new").mkdir()
        super().__init__(directory / "new", capsys)
        self.place, self.copy = directory / "place", directory / "copy"
        self.state, self.key, self.kit = directory / "state", directory / "operator.key", directory / "kit.txt"
        self.expected: dict[str, Any] = json.loads((directory / "expected.json").read_text())


@pytest.fixture
def host(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> GoldenHostCli:
    return GoldenHostCli(tmp_path, capsys)


def assert_whole(host: GoldenHostCli, place: Path) -> None:
    """Every point of that day that is listed at `place` restores to the same bytes."""
    listed = {each["id"] for each in host.json("list", place)}
    for each in host.expected["points"]:
        if each["id"] in listed:
            target = host.directory / f"{place.name}-{each['id']}.db"
            restored = host.json("restore", place, "--at", each["id"], "--to", target, "-i", host.key)
            assert restored["sha256"] == each["sha256"]
            target.unlink()


def test_everything_is_there_and_the_host_goes_on(host: GoldenHostCli) -> None:
    before = [each["id"] for each in host.expected["points"]]
    assert [each["id"] for each in host.json("list", host.place)] == before
    assert [each["id"] for each in host.json("list", host.place, "--expired")] == host.expected["expired"]
    assert_whole(host, host.place)
    cluster = small_history()
    for number in range(ROUNDS + 1):
        go_on(cluster, number)
    made = host.back_up(cluster, "--cluster", "prod")
    assert made["id"].split("-")[0] == before[0].split("-")[0]
    assert [each["id"] for each in host.json("list", host.place)] == [*before, made["id"]]
    assert host.run("verify", host.place, "--all", "--level", "rebuilt", "-i", host.key) == 0, host.out
    assert host.run("check", host.place, "--read-data") == 0, host.out


def test_its_marks_holds_merges_and_copy_are_gone_on_with(host: GoldenHostCli) -> None:
    held, marked = host.expected["points"][1]["id"], host.expected["expired"]
    back = host.json("retention", "undelete", host.place, marked[0], "--reason", "still wanted")
    assert back["points"] == marked[:1]
    assert held in {point for each in host.json("hold", "list", host.place) for point in each["points"]}
    assert host.json("show", host.place, "--at", "incident")["id"] == held
    # That release remembered no proofs: what a merged run replaced goes once somebody has read both.
    assert host.run("retention", "sweep", host.place, "--grace", "0", "--allow-many", "-i", host.key) == 0, host.err
    assert host.json("list", host.place, "--expired") == []
    assert_whole(host, host.place)
    assert host.json("copy", host.place, host.copy)["changed"]
    assert_whole(host, host.copy)
    assert host.run("retention", "sweep", host.copy, "--only-declared", "--grace", "0", "--allow-many") == 0, host.err
    assert_whole(host, host.copy)
    assert host.run("verify", host.copy, "--all", "--level", "rebuilt", "-i", host.key) == 0, host.out


def test_roles_come_later_and_cost_nothing(host: GoldenHostCli) -> None:
    points = host.json("list", host.place)
    admit = ("admit", host.place, "--root-key", host.kit)
    assert host.json(*admit, "--maintainer", "--writer", "vault")["changed"]
    name = ("maintainers", host.place, "vault", "--root-key", host.kit)
    assert not host.json(*name, "--dry-run")["changed"]
    assert {each["label"]: each["maintains"] for each in host.json("maintainers", host.place)} == {
        "host": True, "vault": True,
    }  # fmt: skip
    assert host.json(*name, "--hosts-upgraded")["changed"]
    assert {each["label"]: each["maintains"] for each in host.json("maintainers", host.place)} == {
        "host": False, "vault": True,
    }  # fmt: skip
    assert host.json("list", host.place) == points
    assert host.json("retention", "sweep", host.place, "--grace", "0", "--allow-many", "-i", host.key)["points"]
    for path in (host.state / "maintainer").rglob("signing.key"):
        path.unlink()
    assert host.run("retention", "sweep", host.place) == 7
    assert "only these maintenance hosts have that permission: vault" in host.err
    other_history = small_history().file(host.directory / "other.db")
    assert host.run("backup", host.place, "--from", other_history, "--cluster", "prod") == 3
    assert "hold remove" in host.err, "a host that may not maintain can still hold a backup"
