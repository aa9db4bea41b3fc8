"""`hold add`, `hold list`, `hold remove` from the command line."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.backing_up import small_history
from tests.support.repository_cli import Desk


@pytest.fixture
def desk(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Desk:
    desk = Desk(tmp_path, capsys)
    desk.found()
    desk.back_up(small_history())
    return desk


def test_a_hold_until_a_day_covers_that_day(desk: Desk) -> None:
    for until, end in (("2999-12-31", "3000-01-01T00:00:00Z"), ("2999-12-31T08:00", "2999-12-31T08:00:00Z")):
        made = desk.json("hold", "add", desk.place, "--reason", "audit", "--until", until, "--dry-run")
        assert made["until"] == end


def test_a_hold_is_added_listed_and_released(desk: Desk) -> None:
    (point,) = desk.json("list", desk.place)
    planned = desk.json("hold", "add", desk.place, "--reason", "upgrade", "--dry-run")
    assert (planned["points"], planned["changed"]) == ([point["id"]], False)
    assert desk.json("hold", "list", desk.place) == []
    made = desk.json("hold", "add", desk.place, "--reason", "upgrade", "--until", "2999-01-01")
    (listed,) = desk.json("hold", "list", desk.place)
    assert listed["id"] == made["id"]
    assert (listed["until"], listed["points"], listed["active"]) == ("2999-01-02T00:00:00Z", [point["id"]], True)
    assert desk.run("hold", "list", desk.place) == 0
    assert "upgrade" in desk.out
    assert not desk.json("hold", "remove", desk.place, made["id"], "--reason", "done", "--dry-run")["released"]
    assert desk.json("hold", "remove", desk.place, made["id"], "--reason", "done")["released"]["reason"] == "done"
    assert desk.json("hold", "list", desk.place) == []
    assert [each["id"] for each in desk.json("hold", "list", desk.place, "--ended")] == [made["id"]]
    assert desk.run("hold", "remove", desk.place, made["id"], "--reason", "again") == 2


@pytest.mark.parametrize(
    "wrong", [["--until", "soon"], ["--until", "2001-01-01"], ["--reason", " "], ["--reason", "x" * 501]]
)
def test_a_hold_that_means_nothing_is_refused(desk: Desk, wrong: list[str]) -> None:
    assert desk.run("hold", "add", desk.place, "--reason", "upgrade", *wrong) == 2
    assert desk.json("hold", "list", desk.place) == []


def test_a_host_without_a_key_holds_nothing(desk: Desk) -> None:
    elsewhere = {"BACKSTAY_STATE_DIR": str(desk.directory / "elsewhere")}
    assert desk.run("hold", "add", desk.place, "--reason", "upgrade", **elsewhere) == 7


def test_a_backup_whose_hold_fails_is_kept_and_the_hold_command_is_suggested(desk: Desk) -> None:
    (Path(desk.place) / "holds").write_text("in the way")
    source = str(small_history().file(desk.directory / "source.db"))
    assert desk.run("backup", desk.place, "--from", source, "--cluster", "prod", "--hold") == 3
    said = desk.err
    newest = desk.json("list", desk.place)[-1]["id"]
    assert f"hold add REPO --at {newest} --reason TEXT" in " ".join(said.split())


def test_a_backup_with_long_tags_is_held_and_the_holds_stay_readable(desk: Desk) -> None:
    """The tags become the reason of the hold, whose length is limited."""
    tags = [word for number in range(9) for word in ("--tag", f"x{number}{'x' * 61}")]
    source = str(small_history().file(desk.directory / "source.db"))
    assert desk.run("backup", desk.place, "--from", source, "--cluster", "prod", "--hold", *tags) == 0
    assert desk.json("hold", "list", desk.place)[0]["active"]
