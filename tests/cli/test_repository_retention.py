"""`retention plan` from the command line."""

from pathlib import Path

import pytest

from tests.support.backups.retention_options import ALLOWED, HURRIED
from tests.support.backups.sample_repository import small_history
from tests.support.commands.repository_cli import RepositoryCli

pytestmark = pytest.mark.slow


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    cli = RepositoryCli(tmp_path, capsys)
    cli.found()
    cluster = small_history()
    for number in range(4):
        cli.back_up(cluster)
        cluster.put(b"number", b"%d" % number)
    return cli


def test_the_default_policy_keeps_recent_backups(cli: RepositoryCli) -> None:
    plan = cli.json("retention", "plan", cli.place)
    assert (plan["kept"], plan["dropped"], plan["freed_bytes"], plan["guards"]) == (4, 0, 0, [])
    assert all(each["reasons"] for each in plan["points"])
    assert len(plan["hash"]) == 64


def test_a_refused_plan_is_printed_exits_with_9_and_is_allowed_by_name(cli: RepositoryCli) -> None:
    before = sorted(cli.place.rglob("*"))
    assert cli.run("retention", "plan", cli.place, *HURRIED) == 9
    assert "drop" in cli.out
    assert "--allow young-points" in cli.out
    allowed = ("--allow", "young-points", "--allow", "many-points", "--allow", "head-unverified")
    plan = cli.json("retention", "plan", cli.place, "-i", cli.key, *HURRIED, *allowed)
    # The oldest, the newest and the one before the window of nothing stay.
    assert (plan["kept"], plan["dropped"]) == (3, 1)
    assert not plan["refused"]
    assert sorted(cli.place.rglob("*")) == before


def test_a_length_of_time_keeps_all_backups_of_that_time(cli: RepositoryCli) -> None:
    for others in ((), HURRIED):
        plan = cli.json("retention", "plan", cli.place, "--keep", "30d", *others)
        assert ["all backups of this age are kept" in each["reasons"] for each in plan["points"]] == [True] * 4
    assert cli.run("retention", "plan", cli.place, "--keep", "30d") == 0


def test_a_length_of_time_is_named_as_the_policy(cli: RepositoryCli) -> None:
    cli.run("retention", "plan", cli.place, "--keep", "30d")
    assert "policy all backups for 30d, and the last 3, from --keep" in cli.out


def test_a_hold_is_a_reason(cli: RepositoryCli) -> None:
    going = cli.json("list", cli.place)[1]["id"]
    cli.json("hold", "add", cli.place, "--at", going, "--reason", "upgrade")
    plan = cli.json("retention", "plan", cli.place, *HURRIED, *ALLOWED, "-i", cli.key)
    assert {each["id"]: each["reasons"] for each in plan["points"]}[going] == ["held"]


@pytest.mark.extended(after=6)
@pytest.mark.parametrize(
    "wrong",
    [["--keep", "daily"], ["--keep", "1d:"], ["--all-within", "1"], ["--zone", "Nowhere/At-All"], ["--zone", "../x"],
     ["--minimum-points", 0], ["--now", "soon"], ["--now", "1798110512345"], ["--keep", "30d:1d"], ["--allow", "everything"]],
)  # fmt: skip
def test_a_policy_that_means_nothing_is_refused(cli: RepositoryCli, wrong: list[object]) -> None:
    assert cli.run("retention", "plan", cli.place, *wrong) == 2


def test_a_plan_is_applied_by_its_hash_and_taken_back(cli: RepositoryCli) -> None:
    points = [each["id"] for each in cli.json("list", cli.place)]
    wish = (*HURRIED, *ALLOWED, "-i", cli.key)
    plan = cli.json("retention", "plan", cli.place, *wish)
    going = [each["id"] for each in plan["points"] if not each["keep"]]
    assert cli.run("retention", "apply", cli.place, *HURRIED, "-i", cli.key, "--plan", plan["hash"]) == 9
    assert "retention-refused" in cli.err
    assert cli.run("retention", "apply", cli.place, *wish, "--plan", "0" * 64) == 9
    assert plan["hash"] in cli.err
    assert not cli.json("retention", "apply", cli.place, *wish, "--plan", plan["hash"], "--dry-run")["changed"]
    assert cli.json("retention", "apply", cli.place, *wish, "--plan", plan["hash"][:8])["changed"]
    assert [each["id"] for each in cli.json("list", cli.place)] == [each for each in points if each not in going]
    assert [each["id"] for each in cli.json("list", cli.place, "--expired")] == going
    assert cli.run("restore", cli.place, "-i", cli.key, "--at", going[0], "--to", cli.directory / "x.db") == 5
    # The same plan again drops nothing, and so is another one.
    assert cli.run("retention", "apply", cli.place, *wish, "--plan", plan["hash"]) == 9
    assert cli.run("retention", "undelete", cli.place, points[-1], "--reason", "oops") == 5
    fading = [each["id"] for each in plan["points"] if each["loses_history"]]
    assert fading == points[:1] + points[2:-1]
    assert [each["id"] for each in cli.json("list", cli.place) if not each["history"]] == fading
    back = cli.json("retention", "undelete", cli.place, *going, *fading, "--reason", "the incident is open")
    assert (back["points"], back["changed"]) == ([*going, *fading], True)
    assert all(each["history"] for each in cli.json("list", cli.place))
    assert [each["id"] for each in cli.json("list", cli.place)] == points
    assert cli.run("check", cli.place, "--read-data") == 0


def test_kept_backups_stay_restorable_after_merge_and_sweep(cli: RepositoryCli) -> None:
    wish = (*HURRIED, *ALLOWED, "-i", cli.key)
    plan = cli.json("retention", "plan", cli.place, *wish)
    kept = [each["id"] for each in plan["points"] if each["keep"]]
    cli.json("retention", "apply", cli.place, *wish, "--plan", plan["hash"])
    assert cli.run("retention", "merge", cli.place, "--state-dir", cli.directory / "other") == 7
    assert cli.json("retention", "merge", cli.place, "--dry-run")["rows"] == 1
    merged = cli.json("retention", "merge", cli.place, "-i", cli.key)
    assert (merged["rows"], merged["replaced"]) == (1, 2)
    assert cli.json("retention", "merge", cli.place, "-i", cli.key)["rows"] == 0
    waiting = cli.json("retention", "sweep", cli.place, "--dry-run")["waiting"]
    assert "marked for deletion at" in waiting[0]["why"]
    assert cli.json("retention", "sweep", cli.place)["removed"] == 0
    assert cli.run("retention", "sweep", cli.place, "--grace", "0") == 9
    assert "1 of 4 backups" in cli.err
    swept = cli.json("retention", "sweep", cli.place, "--grace", "0", "--allow-many")
    assert len(swept["points"]) == 1
    assert swept["freed_bytes"] > 0
    assert [each["id"] for each in cli.json("list", cli.place)] == kept
    assert cli.run("verify", cli.place, "-i", cli.key, "--all", "--level", "rebuilt") == 0, cli.out
    assert cli.run("check", cli.place) == 0
    assert "unused" not in cli.out and "unreferenced files" not in cli.out
    assert cli.json("list", cli.place, "--expired") == []


def test_a_lease_that_is_held_refuses_and_is_broken_by_its_number(cli: RepositoryCli) -> None:
    lease = cli.place / "gc" / "0000000000000001"
    lease.mkdir(parents=True)
    (lease / "00000000").write_text("somebody\n")
    assert cli.run("retention", "sweep", cli.place) == 11
    assert "lease 1" in cli.err
    assert cli.run("retention", "break-lease", cli.place, 2) == 11
    assert cli.json("retention", "break-lease", cli.place, 1)["changed"]
    assert cli.run("retention", "sweep", cli.place) == 0
    assert (lease / "broken").is_file()


def test_only_backups_that_another_repository_has_may_be_deleted(cli: RepositoryCli, tmp_path: Path) -> None:
    wish = (*HURRIED, *ALLOWED, "-i", cli.key)
    copy = tmp_path / "copy"
    copy.mkdir()
    cli.json("copy", cli.place, copy)
    plan = cli.json("retention", "plan", cli.place, *wish, "--requires-copy", copy)
    assert plan["dropped"] == 0
    assert cli.run("verify", copy, "--all", "--level", "intact") == 0
    assert cli.json("retention", "plan", cli.place, *wish, "--requires-copy", copy)["dropped"] == 1
