"""What somebody meets who types `backstay` for the first time."""

import re
from datetime import datetime, timedelta
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.cli.command_table import TABLE
from backstay.cli.overview import JOBS, STEPS
from backstay.repository.points import selection
from tests.support.backups.sample_repository import SetClock, small_history
from tests.support.commands.command_parser import parse_example
from tests.support.commands.repository_cli import RepositoryCli


def test_backstay_alone_fits_a_terminal_and_every_command_on_it_parses(capsys: pytest.CaptureFixture[str]) -> None:
    assert run([], {}) == 0
    page = capsys.readouterr().out
    assert len(page.splitlines()) <= 24
    commands = re.findall(r"^  (?:sudo )?backstay (.*?)  ", page, re.MULTILINE)
    assert len(commands) == 14
    assert max(map(len, page.splitlines())) <= 80
    for line in commands:
        parse_example(line.split())


def test_the_help_fits_45_lines_and_groups_the_common_commands_by_job(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    assert run(["--help"], {}) == 0
    page = capsys.readouterr().out
    assert len(page.splitlines()) <= 45
    assert max(map(len, page.splitlines())) <= 80
    headings = re.findall(r"^(\w[\w ]*):$", page, re.MULTILINE)
    assert headings == list(JOBS)
    named = set(re.findall(r"^  (\w[\w-]*(?: [\w-]+)*)(?: \.\.\.)?  ", page, re.MULTILINE))
    assert {"status", "list", "backup", "verify", "run"} <= named
    assert {"report", "copy", "recipient", "defragment", "silence"} <= named
    assert "\n  drill  " in page.partition("Monitor and test backups:")[2].partition("Inspect data:")[0]
    assert {example.path for examples in STEPS.values() for example in examples} <= named
    assert named == {name for names in JOBS.values() for name in names}
    assert "Run `backstay --help-all` to list all commands" in page


def test_the_full_help_has_a_line_for_every_command(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["--help-all"], {}) == 0
    page = capsys.readouterr().out
    assert [entry.path for entry in TABLE if f"\n  {entry.path}  " not in page] == []


def test_init_makes_the_directory_it_is_given_and_none_above_it(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    cli = RepositoryCli(tmp_path, capsys)
    keys = ("--new-identity", tmp_path / "a.key", "--recovery-kit", tmp_path / "a.kit")
    assert cli.run("init", tmp_path / "backups", *keys) == 0, cli.err
    assert cli.run("init", tmp_path / "not" / "mounted", "--plaintext") == 8
    assert not (tmp_path / "not").exists()


def test_yesterday_is_a_time(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    cli = RepositoryCli(tmp_path, capsys)
    cli.found()
    clock = SetClock()
    clock.time = datetime.fromisoformat(cli.back_up(small_history())["time"])
    monkeypatch.setattr(selection, "SystemClock", lambda: clock)
    assert cli.run("show", cli.place, "--at", "today") == 0, cli.err
    assert cli.run("show", cli.place, "--at", "Yesterday") != 0
    assert f"{clock.time - timedelta(days=1):%Y-%m-%d}" in cli.err
