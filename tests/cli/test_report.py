"""`backstay report`, and what the commands outside `run` leave in the record."""

import json
from pathlib import Path

import pytest

from backstay.testing import Etcd
from tests.support.backups.sample_repository import Cluster
from tests.support.commands.repository_cli import RepositoryCli


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    cli = RepositoryCli(tmp_path, capsys)
    cli.found()
    return cli


def back_up(cli: RepositoryCli, times: int) -> None:
    cluster = Cluster()
    for number in range(times):
        cluster.put(b"a", b"%d" % number)
        cli.back_up(cluster)


def test_backups_drills_and_deletions_by_hand_are_recorded(cli: RepositoryCli, etcd: Etcd) -> None:
    for _ in range(5):
        cli.json("backup", cli.place, "--endpoints", etcd.endpoint)
    cli.json("verify", cli.place, "--level", "rebuilt", "-i", cli.key)
    policy = (
        "--keep",
        "1h:1h",
        "--all-within",
        "0",
        "--minimum-points",
        "1",
        "--allow",
        "young-points",
        "--allow",
        "many-points",
    )
    cli.json(
        "retention", "apply", cli.place, *policy, "--plan", cli.json("retention", "plan", cli.place, *policy)["hash"]
    )
    cli.json("retention", "sweep", cli.place, "--grace", "0", "--allow-many")
    deleted = 5 - len(cli.json("list", cli.place))
    (report,) = cli.json("report", cli.place, "--html", cli.directory / "report.html")
    assert deleted
    assert [entry["kind"] for entry in report["entries"]] == ["backup"] * 5 + ["drill"] + ["deletion"] * deleted
    assert "Backup report" in (cli.directory / "report.html").read_text()


def test_a_record_that_cannot_be_written_fails_no_backup(cli: RepositoryCli) -> None:
    (cli.place / "record").write_text("not a directory")
    back_up(cli, 2)
    (cli.place / "record").unlink()
    (report,) = cli.json("report", cli.place)
    assert [event["kind"] for event in report["events"]] == ["unknown"]


@pytest.mark.parametrize("since", ["soon", "-3d", "0", "2999-01-01", "99999999y"])
def test_a_beginning_that_is_not_in_the_past_is_refused(cli: RepositoryCli, since: str) -> None:
    assert cli.run("report", cli.place, "--since", since, "-o", "json") == 2
    assert json.loads(cli.err)["where"] == "--since"
