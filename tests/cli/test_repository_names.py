"""REPO as a name of backstay.toml: every command takes it, with the settings that belong to it; a wrong name is answered."""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.cli.app import run
from tests.support.backups.sample_repository import Cluster, small_history
from tests.support.commands.repository_cli import forget_daily_keys

TEXT = """\
state_dir = "{root}/state"

[repositories.near]
location = "{root}/place"
identity = "{root}/operator.key"

[repositories.plain]
form = "plain"
location = "{root}/files"
recipients = ["age1mwp9q5q40wk7kczq4txyh9t4nkckc0vmzlt0p2ec87ml7uykcq6qtljyct"]

[clusters.eu]
endpoints = ["http://127.0.0.1:1"]
tier = "critical"
repositories = ["near", "plain"]
"""


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "place").mkdir()
    (tmp_path / "work").mkdir()
    monkeypatch.chdir(tmp_path / "work")
    (tmp_path / "work" / "backstay.toml").write_text(TEXT.format(root=tmp_path))
    return tmp_path


def say(capsys: pytest.CaptureFixture[str], *words: object, status: int = 0) -> tuple[str, str]:
    assert run([str(each) for each in words], {"TMPDIR": "/tmp"}) == status, capsys.readouterr().err
    captured = capsys.readouterr()
    return captured.out, captured.err


def answer(capsys: pytest.CaptureFixture[str], *words: object) -> Any:
    return json.loads(say(capsys, *words, "-o", "json", "--quiet")[0])


def test_a_name_selects_location_state_identity_and_cluster(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    say(capsys, "init", "near", "--new-identity", root / "operator.key", "--recovery-kit", root / "kit")
    assert (root / "place" / "backstay.json").exists()
    assert list((root / "state").iterdir())
    cluster: Cluster = small_history()
    made = answer(capsys, "backup", "near", "--from", cluster.file(root / "1.db"))
    assert made["cluster"] == "eu"
    forget_daily_keys(root / "state")
    (listed,) = answer(capsys, "list", "near")
    assert not listed["sealed"]  # the configured identity opened it
    (root / "operator.key").rename(root / "elsewhere")
    (listed,) = answer(capsys, "list", "near")
    assert listed["sealed"]
    _, said = say(capsys, "restore", "near", "--to", root / "restored.db", status=7)
    assert "specify operator.key or this repository's recovery kit" in said
    assert answer(capsys, "verify", "near", "--identity", root / "elsewhere")["points"]


@pytest.mark.parametrize("words", [("keys", "near"), ("keys", "near@latest"), ("drill", "near")], ids=" ".join)
def test_a_named_source_is_compared_with_the_configured_state(
    root: Path, capsys: pytest.CaptureFixture[str], words: tuple[str, ...]
) -> None:
    say(capsys, "init", "near", "--new-identity", root / "operator.key", "--recovery-kit", root / "kit")
    snapshot = small_history().file(root / "1.db")
    say(capsys, "backup", "near", "--from", snapshot)
    shutil.copytree(root / "place", root / "older")
    say(capsys, "backup", "near", "--from", snapshot)
    shutil.rmtree(root / "place")
    (root / "older").rename(root / "place")
    _, said = say(capsys, *words, "-o", "json", status=errors.RepositoryRolledBack.kind.exit_status)
    assert errors.RepositoryRolledBack.kind.code in said


def test_a_misspelt_name_is_answered_with_the_nearest(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    _, said = say(capsys, "list", "naer", status=2)
    assert "did you mean `near`?" in said
    assert "backstay.toml" in said
    _, said = say(capsys, "list", "eu", status=2)
    assert "is a cluster" in said
    _, said = say(capsys, "retention", "plan", "near", "--keep", "5", status=2)
    assert "see `backstay retention plan --help`" in said
    _, said = say(capsys, "show", "plain", status=2)
    assert "restore them with etcdutl" in said


def test_a_location_needs_no_configuration_and_meets_no_mistake_in_it(
    root: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (root / "work" / "backstay.toml").write_text("[")
    say(capsys, "init", root / "place", "--plaintext", "--state-dir", root / "own")
    say(capsys, "list", root / "place", "--state-dir", root / "own")
    say(capsys, "list", "near", status=2)
    (root / "work" / "near").mkdir()
    _, said = say(capsys, "list", "near", status=10)  # the directory, in which nothing is
    assert "mount the disk or network share that contains `near`" in said


def test_the_cluster_of_the_configuration_is_reached_as_it_says(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    say(capsys, "init", "near", "--plaintext")
    _, said = say(capsys, "backup", "near", "--dial-timeout", "1s", status=12)
    assert "127.0.0.1:1" in said


def test_retention_of_a_name_goes_by_the_tier_of_its_cluster_unless_a_rule_is_given(
    root: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    say(capsys, "init", "near", "--new-identity", root / "operator.key", "--recovery-kit", root / "kit")
    answer(capsys, "backup", "near", "--from", small_history().file(root / "1.db"))
    plan = answer(capsys, "retention", "plan", "near")
    assert plan["policy"].startswith("rules 15m:90d; all within 7 days")
    assert plan["policy_from"].startswith("tier critical of cluster eu in ")
    shorter = answer(capsys, "retention", "plan", "near", "--all-within", "2d", "--minimum-points", "5")
    assert shorter["policy"].startswith("rules 15m:90d; all within 2 days, 0:00:00; points 5")
    own = answer(capsys, "retention", "plan", "near", "--keep", "1d:30d")
    assert (own["policy"][:13], own["policy_from"]) == ("rules 1d:30d;", "--keep")
    by_location = answer(capsys, "retention", "plan", root / "place")
    assert by_location["policy_from"] == plan["policy_from"]
    assert answer(capsys, "retention", "apply", "near", "--plan", plan["hash"])["policy_from"] == plan["policy_from"]
    answer(capsys, "retention", "sweep", "near")


def test_a_plan_asks_for_the_cluster_if_several_have_copies(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    more = '\n[clusters.us]\nendpoints = ["http://127.0.0.1:2"]\ntier = "staging"\nrepositories = ["near"]\n'
    with (root / "work" / "backstay.toml").open("a") as file:
        file.write(more)
    say(capsys, "init", "near", "--new-identity", root / "operator.key", "--recovery-kit", root / "kit")
    for number, cluster in enumerate(("eu", "us")):
        answer(
            capsys, "backup", "near", "--cluster", cluster, "--from", small_history(number).file(root / f"{number}.db")
        )
    _, said = say(capsys, "retention", "plan", "near", status=2)
    assert "eu (tier critical), us (tier staging)" in said
    assert answer(capsys, "retention", "plan", "near", "--cluster", "us")["policy"].startswith("rules 6h:14d;")
    answer(capsys, "retention", "sweep", "near")


def test_a_backup_by_repository_name_gets_the_configured_object_lock(
    root: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = root / "work" / "backstay.toml"
    file.write_text(file.read_text().replace("identity =", "lock = true\nidentity ="))
    say(capsys, "init", "near", "--new-identity", root / "operator.key", "--recovery-kit", root / "kit")
    made = answer(capsys, "backup", "near", "--from", small_history().file(root / "1.db"))
    for each in made["runs"]:
        place = root / "place" / each["name"]
        assert (place.parent / f".until-{place.name}").exists(), each["name"]
    explained, _ = say(capsys, "config", "explain", "eu")
    assert "locked against deletion" in explained
