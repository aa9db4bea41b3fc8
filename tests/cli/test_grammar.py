"""One grammar for all commands: the order and the spelling of options do not change their values."""

import json
import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import click
import pytest

from backstay.cli.app import build_root, run
from backstay.cli.command_groups import Command, LazyGroup
from backstay.cli.command_table import WRITES
from backstay.cli.grammar import options_by_name, takes_value
from backstay.cli.options.option_groups import given_flags
from tests.support.commands.command_parser import parse
from tests.support.harness.sampling import Sample
from tools.generate_reference import context, contexts

ROOT = build_root()
COMMANDS = {
    ctx.command_path.removeprefix("backstay "): ctx.command
    for ctx in contexts(context(ROOT, "backstay"))
    if isinstance(ctx.command, Command)
}
TEXTS = ("=a=b", "two words", "status", "7", "1", "3", "5s", "0.5", "shop/etcd", "1h", "1/2", "3.5")
"""Each option gets one of these that it accepts."""
LINES = 60


class Setting(NamedTuple):
    """An option of a line. A flag has no value."""

    option: click.Option
    value: str | None


def values_of(words: list[str]) -> tuple[dict[str, Any], dict[str, tuple[str, ...]]]:
    """The values of the command's own options, and those of the shared ones."""
    ctx = parse(ROOT, words)
    shared = dict(given_flags(ctx))
    if "verbosity" in shared:
        shared["verbosity"] = (str(sum(map(int, shared["verbosity"]))),)
    return ctx.params, shared


def accepted(parameter: click.Parameter, chance: random.Random) -> str:
    for text in chance.sample(candidates := [*getattr(parameter.type, "choices", TEXTS)], len(candidates)):
        try:
            value = parameter.type.convert(text, parameter, None)
            if parameter.callback is not None and isinstance(parameter, click.Option):
                parameter.callback(click.Context(ROOT), parameter, (value,) if parameter.multiple else value)
        except click.BadParameter:
            continue
        return str(text)
    raise AssertionError(f"{parameter.opts} takes none of TEXTS")


def settings_of(command: click.Command, chance: random.Random) -> list[Setting]:
    """Some options, with all required ones and all short ones; no two set the same thing."""
    chosen: dict[str, Setting] = {}
    options = [each for each in command.params if isinstance(each, click.Option) and not each.is_eager]
    for option in chance.sample(options, len(options)):
        if option.required or any(len(name) == 2 for name in option.opts) or chance.random() < 8 / len(options):
            setting = Setting(option, accepted(option, chance) if takes_value(option) else None)
            key = getattr(option, "setting", "") or option.name or ""
            if option.required or key not in chosen:
                chosen[key] = setting
    return list(chosen.values())


def plainly(setting: Setting) -> list[str]:
    name = max(setting.option.opts, key=len)
    return [name] if setting.value is None else [name, setting.value]


def respelled(settings: list[Setting], chance: random.Random) -> Iterator[list[str]]:
    """Groups of words for the options; a group may have several short ones."""
    letters = ""
    for option, value in settings:
        name = chance.choice(option.opts)
        if name.startswith("--"):
            attached = f"{name}={value or ('1' if option.count else 'true')}"
            yield chance.choice([[name] if value is None else [name, value], [attached]])
        elif value is None:
            letters += name[1]
        else:
            word, letters = f"-{letters}{name[1]}", ""
            yield chance.choice([[word, value], [f"{word}={value}"], *([[word + value]] if value[0] != "=" else [])])
    if letters:
        yield [f"-{letters}"]


def is_shadowed(words: list[str], command: click.Command) -> bool:
    """Before the command, etcdctl's options keep etcdctl's meaning, even if the command has another one of that name."""
    name = words[0].partition("=")[0]
    option = options_by_name(command.params).get(name)
    return (
        option is not None and option.expose_value and option.name != "output" and name in options_by_name(ROOT.params)
    )


@pytest.mark.extended(after=36)
@pytest.mark.slow
@pytest.mark.parametrize("path", COMMANDS)
def test_options_have_the_same_values_shuffled_joined_and_respelled(
    path: str, sample: Sample, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    command, names = COMMANDS[path], path.split()
    for number in sample(range(LINES), 15):
        chance = random.Random(f"{path} {number}")
        settings = settings_of(command, chance)
        arguments = [
            accepted(each, chance).replace("status", "x") for each in command.params if isinstance(each, click.Argument)
        ]
        usual = [*names, *(word for setting in settings for word in plainly(setting)), *arguments]
        line = [[word] for word in (*names, *arguments)]
        for words in respelled(chance.sample(settings, len(settings)), chance):
            earliest = line.index([names[-1]]) + 1 if is_shadowed(words, command) else 0
            line.insert(chance.randint(earliest, len(line)), words)
        shuffled = [word for words in line for word in words]
        assert values_of(shuffled) == values_of(usual), shuffled


@pytest.mark.parametrize(
    ("spelling", "meaning"),
    [
        ("status -q=false", "status --quiet=false"),
        ("status -ojson", "status --output json"),
        ("status -vv", "status --verbose=2"),
        ("-v status -v", "status -vv"),
        ("recover --yes --yes=false", "recover"),
        ("status -o yaml -w table -o json", "status -o json"),
        ("--endpoints status ctl get a", "ctl get a --endpoints=status"),
        ("--cluster status status", "status --cluster=status"),
        ("-i --cacert status ctl txn", "ctl txn -i --cacert=status"),
        ("--prefix get /a", "ctl get /a --prefix"),
        ("--reason=--dry-run backup near", "backup near --reason=--dry-run"),
        ("--lease 7 put -- -a -q", "ctl put --lease=7 -- -a -q"),
        ("serve -name=a -data-dir b", "serve --name a --data-dir b"),
        ("-o patch kube diff a b", "kube diff a b -o patch"),
    ],
)
def test_a_spelling_has_its_meaning(spelling: str, meaning: str) -> None:
    assert values_of(spelling.split()) == values_of(meaning.split())


def test_the_user_of_etcdctl_before_the_command_is_not_the_user_of_a_drill() -> None:
    own, shared = values_of(["--user", "root:secret", "drill", "a.db"])
    assert (own["user"], shared["user"]) == ("", ("root:secret",))


@pytest.mark.parametrize("words", ["", "status", "kube", "kube get", "ctl member list", "put"])
def test_help_before_a_command_shows_its_help(words: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run([*words.split(), "--help"], {}) == 0
    usual = capsys.readouterr().out
    assert run(["help", *words.split()], {}) == 0
    assert capsys.readouterr().out == usual


def test_help_never_runs_the_command(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["help", "explain", "--", "usage"], {}) == 0
    assert capsys.readouterr().out.startswith("Usage: ")


@pytest.mark.parametrize(
    ("line", "warning"),
    [
        ("version -o yaml -o table", "warning: -o was given more than once, so only the last value is used\n"),
        ("-w yaml version -qo table", "warning: -o was given more than once, so only the last value is used\n"),
        (
            "--password one --password two version",
            "warning: --password was given more than once, so only the last value is used\n",
        ),
        ("version -o table --output=table -q --quiet=true -v=0", ""),
        ("--endpoints a --endpoints b version", ""),
    ],
)
def test_an_overridden_option_gets_a_warning_without_its_values(
    line: str, warning: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("backstay.runtime.native.slowness_note", str)  # `version` adds it without cargo
    assert run(line.split(), {}) == 0
    assert capsys.readouterr().err == warning


def test_warnings_and_errors_are_json_however_json_was_asked_for(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["explain", "-o", "yaml", "-qo", "json", "no-such-code"], {}) == 2
    assert [json.loads(line)["level"] for line in capsys.readouterr().err.splitlines()] == ["warning", "error"]


@pytest.mark.parametrize("value", ["-", "json", "yaml"])
@pytest.mark.parametrize(("path", "name"), [(path, name) for path, names in WRITES.items() for name in names])
def test_a_dash_or_a_format_is_not_taken_for_a_path_to_write(path: str, name: str, value: str) -> None:
    command = COMMANDS[path]
    (parameter,) = (each for each in command.params if name in each.opts)

    def line(given: str) -> list[str]:
        words = path.split()
        for each in command.params:
            if each is parameter or each.required or isinstance(each, click.Argument):
                text = given if each is parameter else "./other"
                words += [text] if isinstance(each, click.Argument) else [each.opts[0], text]
        return words

    parse(ROOT, line(f"./{value}"))
    if (path, value) == ("kube export", "-"):
        parse(ROOT, line(value))
        return
    with pytest.raises(click.BadParameter, match=f"specify ./{value}"):
        parse(ROOT, line(value))


def test_the_generated_lines_cover_the_whole_table() -> None:
    ctl = ROOT.get_command(context(ROOT, "backstay"), "ctl")
    assert isinstance(ctl, LazyGroup)
    assert COMMANDS.keys() == {row.path for row in (*ROOT.entries, *ctl.entries)} - {"ctl"}
