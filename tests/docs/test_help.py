"""Every command says what it does and shows an example that parses, and has a man page."""

import inspect
import math
import re
from collections.abc import Iterator
from pathlib import Path

import click
import pytest

from backstay.cli.app import run
from backstay.cli.command_groups import Command, LazyGroup, load
from backstay.cli.command_table import GROUPS, TABLE, CommandRow
from backstay.cli.commands.ctl import command_table as ctl
from tests.support.commands.command_parser import backstay_lines, parse_example
from tools.manpages import write_pages


def examples_of(command: click.Command) -> list[str]:
    """The example lines of a command."""
    lines = (command.epilog or "").splitlines()
    return [line.strip() for line in lines if line.startswith("  ") and not line.lstrip().startswith("#")]


def _entries() -> Iterator[CommandRow]:
    """Every command; a tree with a table of its own stands for the commands in it."""
    for entry in TABLE:
        command = load(entry)
        yield from command.entries if isinstance(command, LazyGroup) else (entry,)


ENTRIES = tuple(_entries())


@pytest.mark.parametrize("entry", ENTRIES, ids=lambda entry: entry.path)
def test_every_command_has_help_and_examples(entry: CommandRow) -> None:
    command = load(entry)
    assert isinstance(command, Command)
    assert command.help, "give its function a docstring"
    assert not entry.summary.endswith(".")
    assert len(entry.summary) <= 60
    path = entry.path.removeprefix("ctl ")  # the commands about snapshots are reached both ways
    examples = [line for line in examples_of(command) if re.search(f"backstay .*{path}", line)]
    assert examples, f"give it an example `backstay {entry.path} ...`"
    assert max(len(line) for line in examples_of(command)) <= 110
    for option in command.params:
        if isinstance(option, click.Option) and not option.hidden:
            assert option.help, f"{option.opts} has no help"


@pytest.mark.parametrize("entry", ENTRIES, ids=lambda entry: entry.path)
def test_every_example_parses(entry: CommandRow) -> None:
    for line in examples_of(load(entry)):
        for words in backstay_lines(line):
            parse_example(words)


@pytest.mark.parametrize("entry", ENTRIES, ids=lambda entry: entry.path)
def test_the_help_fits_50_lines_and_says_how_to_see_the_rest(
    entry: CommandRow, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    command = load(entry)
    assert run([*entry.path.split(), "--help"], {}) == 0
    short = capsys.readouterr().out
    assert sum(max(1, math.ceil(len(line) / 80)) for line in short.splitlines()) <= 50
    assert re.findall(r"^(\w[\w ]*):$", short, re.MULTILINE)[:2] in (["Examples"], ["Examples", "Common options"])
    assert examples_of(command)[0] in short
    assert run(short.splitlines()[-1].partition(": backstay ")[2].split(), {}) == 0
    whole = capsys.readouterr().out
    options = [each.opts[0] for each in command.params if isinstance(each, click.Option) and not each.hidden]
    assert [text for text in (*options, *examples_of(command)) if text not in whole] == []
    assert "".join((command.help or "").split()[-5:]) in "".join(whole.split())


@pytest.mark.parametrize("group", [*GROUPS, *ctl.GROUPS, ctl.PATH])
def test_the_help_of_a_group_fits_50_lines(
    group: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    assert run([*group.split(), "--help"], {}) == 0
    assert len(capsys.readouterr().out.splitlines()) <= 50
    assert run([*group.split(), "--help-all"], {}) == 0
    assert f"backstay {group} " in capsys.readouterr().out


LOOK_ALIKES = {
    "set up": ("init", "config init"),
    "save": ("snapshot save", "snapshot rotate", "backup", "run", "archive"),
    "restore": ("restore", "snapshot restore", "recover", "kube restore", "restore-keys", "kube export"),
    "check": ("verify", "check", "snapshot verify", "drill"),
    "state": ("status", "snapshot status", "doctor"),
    "compare": ("kube lost", "kube diff"),
    "show": ("get", "kube get"),
    "serve": ("serve", "cluster up"),
}


@pytest.mark.parametrize("family", LOOK_ALIKES.values(), ids=LOOK_ALIKES)
def test_the_help_of_a_look_alike_ends_with_one_line_that_names_another(family: tuple[str, ...]) -> None:
    for entry in (each for each in TABLE if each.path in family):
        last = inspect.cleandoc(load(entry).help or "").rpartition("\n\n")[2]
        assert "\n" not in last, entry.path
        assert any(f"`backstay {other}`" in last for other in family if other != entry.path), entry.path
    assert set(family) <= {entry.path for entry in TABLE}


def test_every_group_has_a_summary() -> None:
    groups = {" ".join(entry.path.split()[:count]) for entry in ENTRIES for count in range(1, len(entry.path.split()))}
    assert groups <= {*GROUPS, *ctl.GROUPS, ctl.PATH}


def test_every_command_has_a_man_page_with_all_its_options(tmp_path: Path) -> None:
    written = {path.name for path in write_pages(tmp_path)}
    assert written >= {"backstay.1"} | {f"backstay-{entry.path.replace(' ', '-')}.1" for entry in ENTRIES}
    for entry in TABLE:
        text = (tmp_path / f"backstay-{entry.path.replace(' ', '-')}.1").read_text().replace("\\-", "-")
        options = [each for each in load(entry).params if isinstance(each, click.Option) and not each.hidden]
        missing = [each.opts[0] for each in options if each.opts[0] not in text]
        assert not missing, f"{entry.path}: {missing}"
    for path in tmp_path.iterdir():
        text = path.read_text()
        assert text.startswith(".TH ")
        assert ".SH SYNOPSIS" in text
