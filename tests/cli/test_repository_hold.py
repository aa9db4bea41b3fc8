"""`hold add`, `hold list`, `hold remove` from the command line."""

from pathlib import Path

import pytest

from tests.support.backups.sample_repository import small_history
from tests.support.commands.repository_cli import RepositoryCli


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    cli = RepositoryCli(tmp_path, capsys)
    cli.found()
    cli.back_up(small_history())
    return cli


def test_a_hold_until_a_day_covers_that_day(cli: RepositoryCli) -> None:
    ends = {
        "2999-12-31": "3000-01-01T00:00:00Z",
        "29991231": "3000-01-01T00:00:00Z",
        "2999-12-31T08:00": "2999-12-31T08:00:00Z",
    }
    for until, end in ends.items():
        made = cli.json("hold", "add", cli.place, "--reason", "audit", "--until", until, "--dry-run")
        assert made["until"] == end


def test_a_hold_is_added_listed_and_released(cli: RepositoryCli) -> None:
    (point,) = cli.json("list", cli.place)
    planned = cli.json("hold", "add", cli.place, "--reason", "upgrade", "--dry-run")
    assert (planned["points"], planned["changed"]) == ([point["id"]], False)
    assert cli.json("hold", "list", cli.place) == []
    made = cli.json("hold", "add", cli.place, "--reason", "upgrade", "--until", "2999-01-01")
    (listed,) = cli.json("hold", "list", cli.place)
    assert listed["id"] == made["id"]
    assert (listed["until"], listed["points"], listed["active"]) == ("2999-01-02T00:00:00Z", [point["id"]], True)
    assert cli.run("hold", "list", cli.place) == 0
    assert "upgrade" in cli.out
    assert not cli.json("hold", "remove", cli.place, made["id"], "--reason", "done", "--dry-run")["released"]
    assert cli.json("hold", "remove", cli.place, made["id"], "--reason", "done")["released"]["reason"] == "done"
    assert cli.json("hold", "list", cli.place) == []
    assert [each["id"] for each in cli.json("hold", "list", cli.place, "--ended")] == [made["id"]]
    assert cli.run("hold", "remove", cli.place, made["id"], "--reason", "again") == 2


@pytest.mark.parametrize(
    "wrong", [["--until", "soon"], ["--until", "2001-01-01"], ["--reason", " "], ["--reason", "x" * 501]]
)
def test_a_hold_that_means_nothing_is_refused(cli: RepositoryCli, wrong: list[str]) -> None:
    assert cli.run("hold", "add", cli.place, "--reason", "upgrade", *wrong) == 2
    assert cli.json("hold", "list", cli.place) == []


def test_a_host_without_a_key_holds_nothing(cli: RepositoryCli) -> None:
    elsewhere = {"BACKSTAY_STATE_DIR": str(cli.directory / "elsewhere")}
    assert cli.run("hold", "add", cli.place, "--reason", "upgrade", **elsewhere) == 7


def test_a_backup_whose_hold_fails_is_kept_and_the_hold_command_is_suggested(cli: RepositoryCli) -> None:
    (Path(cli.place) / "holds").write_text("in the way")
    source = str(small_history().file(cli.directory / "source.db"))
    assert cli.run("backup", cli.place, "--from", source, "--cluster", "prod", "--hold") == 3
    said = cli.err
    newest = cli.json("list", cli.place)[-1]["id"]
    assert f"hold add {cli.place} {newest} --reason 'protected from the beginning'" in " ".join(said.split())


def test_a_backup_with_long_tags_is_held_and_the_holds_stay_readable(cli: RepositoryCli) -> None:
    """The tags become the reason of the hold, whose length is limited."""
    tags = [word for number in range(9) for word in ("--tag", f"x{number}{'x' * 61}")]
    source = str(small_history().file(cli.directory / "source.db"))
    assert cli.run("backup", cli.place, "--from", source, "--cluster", "prod", "--hold", *tags) == 0
    assert cli.json("hold", "list", cli.place)[0]["active"]
