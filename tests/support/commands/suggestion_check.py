"""Validates the backstay commands that are suggested during a test, whether in errors, findings or command output.

A suggested command must parse and normally repeat any `--config` and `--state-dir` options that the user passed. It
must not contain a placeholder for a value that backstay knew. The check determines these values from the running
command's arguments, so that it does not rely on the code under test.

The output of a subprocess is checked if it was read through `subprocess.run` or `Popen.communicate`.
"""

import contextlib
import io
import json
import os
import re
import shlex
import subprocess
import threading
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any, NamedTuple

import click

from backstay.cli import app
from backstay.cli.command_groups import Command
from backstay.cli.command_table import TABLE
from backstay.cli.grammar import CompletedArgument
from backstay.errors import BackstayError
from backstay.errors.findings import FindingKind
from tests.support.commands.command_parser import parse

ONLY_THE_PERSON_KNOWS = {
    "where a key is kept, which is not on this host": "--identity FILE, --identity KEYFILE, --identity KIT, --root-key KIT, "
    "--root-key FILE, --encryption-config FILE, --encrypt-to KEY, --recipient AGE1, AGE1",
    "a name for something new": "--to REPO, --to FILE, --to DIR, --to NEW, --data-dir NEW, --data-dir DIR, --directory NEW, "
    "--companions DIR, --new-identity FILE, --recovery-kit FILE, --writer NEW_NAME, --tag NAME, --reason TEXT, LABEL, NEW-FILE, "
    "NAME, OLD-DATA-DIR",
    "which data to trust": "--from SOURCE, --from FILE, --from REPO, --from BACKUP, --at ID, --at NAME, BACKUP",
    "which of several hosts or members": "--join URL, --founder ID, --for NAME, --leave NAME, --endpoints MEMBER, --hosts LIST, "
    "HOST, USER",
    "what to look at, or to restore": "KEY, PREFIX, TYPE, TYPE/NAME, -n NAME, -n NAMESPACE, VERSION, CODE, MESSAGE",
    "a confirmation, which must be typed": "--cluster-name MEMBER-NAME",
    "what another command prints first": "--plan HASH, --seen LINE, --before ID",
}
"""The placeholders that are allowed in suggested commands, grouped by the reason that only the user knows the value."""
_JUSTIFIED = {each for listed in ONLY_THE_PERSON_KNOWS.values() for each in listed.split(", ")}
_SUBJECTS = {"REPO", "SOURCE", "FILE", "DIR", "--cluster NAME", "--from DIR", "--roll-forward DIR", "--directory DIR"}
"""Placeholders that are allowed in a suggested command only if backstay did not know the real value when it printed the
suggestion.
"""
MENTIONS = {
    "help COMMAND",
    "recover --from",
    "recover --look",
    "recover --stand-by",
    "recover --stand-by --for",
    "run --identity",
    "serve --from",
    "serve --encryption-config",
}
"""Command fragments that messages only mention and do not ask the user to run. They are exempt from the checks, as are
bare command names.
"""
_GENERAL = {"explain", "help", "lab", "quiz", "completion", "--help", "-h", "--help-all"}
"""Commands and options that print general help, in which placeholders are expected."""

_IN_SENTENCE = re.compile(r"`((?:ssh \S+ '?)?(?:sudo )?backstay [a-z][^`]*)`")
_ON_A_LINE = re.compile(
    r"^ *(?:(?i:next): +|\d+\. +)?((?:ssh \S+ '?)?(?:sudo )?backstay ([a-z-]+)(?: \S+)*)", re.MULTILINE
)
_NOWHERE = "/nonexistent"
_FIRST_WORDS = {row.path.split()[0] for row in TABLE}
_PLACEHOLDER = re.compile(r"(AGE1|[A-Z][A-Z_-]+(?:/[A-Z]+)?)(?:/.*)?")


@dataclass(eq=False)
class Origin:
    """The command line that printed a piece of text. For a command that ran in this process, `parsed` contains the
    parsed arguments. For a subprocess, the arguments are parsed again when they are needed.
    """

    arguments: tuple[str, ...]
    is_child: bool = False
    parsed: Parsed | None = None
    has_real_commands: bool = True


class Parsed(NamedTuple):
    """A parsed command: its name (such as `kube get`), its parameter values and the names of its positional arguments."""

    name: str
    values: Mapping[str, Any]
    arguments: frozenset[str | None]

    @classmethod
    def of(cls, ctx: click.Context) -> Parsed:
        arguments = frozenset(each.name for each in ctx.command.params if isinstance(each, click.Argument))
        return cls(ctx.command_path.removeprefix("backstay "), dict(ctx.params), arguments)


_seen: set[tuple[str, Origin | None]] = set()
_running = threading.local()


def install() -> None:
    """Install hooks on command output, errors and findings. The hooks only collect text that contains the word `backstay`."""
    echo, run, communicate = click.echo, app._run, subprocess.Popen.communicate
    create_error, create_finding, invoke = BackstayError.__init__, FindingKind.at, Command.invoke

    def echoing(message: Any = None, *arguments: Any, **keywords: Any) -> None:
        _collect(message, getattr(_running, "origin", None))
        echo(message, *arguments, **keywords)

    def running(root: Any, arguments: Sequence[str], invocation: Any) -> int:
        outer = getattr(_running, "origin", None)
        _running.origin = Origin(tuple(map(str, arguments)), has_real_commands=root.entries is TABLE)
        try:
            return run(root, arguments, invocation)
        finally:
            _running.origin = outer

    def invoking(command: Command, ctx: click.Context) -> Any:
        if (origin := getattr(_running, "origin", None)) is not None:
            origin.parsed = Parsed.of(ctx)
        return invoke(command, ctx)

    def communicating(process: Any, *arguments: Any, **keywords: Any) -> Any:
        outputs = communicate(process, *arguments, **keywords)
        words = [os.fsdecode(word) for word in process.args] if isinstance(process.args, list | tuple) else []
        start = next((at for at in range(min(5, len(words))) if _is_backstay(words, at)), None)
        for output in outputs if start is not None else ():
            _collect(output, Origin(tuple(words[(start or 0) + 1 :]), is_child=True))
        return outputs

    def creating_error(error: BackstayError, *arguments: Any, **keywords: Any) -> None:
        create_error(error, *arguments, **keywords)
        _collect(error.next_step, None)

    def creating_finding(*arguments: Any, **keywords: Any) -> Any:
        finding = create_finding(*arguments, **keywords)
        _collect(finding.remedy, None)
        return finding

    click.echo, app._run, subprocess.Popen.communicate = echoing, running, communicating  # type: ignore[assignment]
    BackstayError.__init__, FindingKind.at, Command.invoke = creating_error, creating_finding, invoking  # type: ignore[assignment]


def take_faults() -> list[str]:
    """Return the problems in the suggested commands collected since the last call, and reset the collection."""
    seen = list(_seen)
    faults = {fault for text, origin in seen for fault in faults_in(text, origin)}
    # Clear the collected text only after checking it. Parsing the commands creates errors, which the hooks also collect
    # and which must be discarded.
    _seen.clear()
    return sorted(faults)


def faults_in(text: str, origin: Origin | None = None) -> Iterator[str]:
    """Yield a description of each problem in the commands suggested in `text`, including how to fix it."""
    is_general = origin is not None and not (origin.arguments and _GENERAL.isdisjoint(origin.arguments))
    if origin is not None and any(word.endswith("yaml") and "." not in word for word in origin.arguments):
        return  # Skip YAML output, which folds and quotes strings. The same text is checked in the JSON output.
    for line in _commands_in(text, in_sentences_only=is_general or origin is None):
        for fault in _faults_of(line, None if is_general else origin, is_general):
            yield f"`{line}`{f', printed by `backstay {shlex.join(origin.arguments)}`' if origin else ''}: {fault}"


def _collect(text: object, origin: Origin | None) -> None:
    if not getattr(getattr(_running, "origin", None), "has_real_commands", True):
        return
    if isinstance(text, bytes):
        text = text.decode(errors="replace") if b"backstay " in text else ""
    if isinstance(text, str) and "backstay " in text:
        _seen.add((str(text), origin))


def _commands_in(text: str, *, in_sentences_only: bool) -> Iterator[str]:
    for piece in _strings_in(click.unstyle(text)):
        yield from _IN_SENTENCE.findall(piece)
        if not in_sentences_only:
            yield from (line for line, word in _ON_A_LINE.findall(piece) if word in _FIRST_WORDS)


def _strings_in(text: str) -> Iterator[str]:
    """Yield the string values in a JSON or JSON Lines document. Other text is yielded unchanged, unless it looks like a
    fragment of JSON.
    """
    try:
        values = [json.loads(text)]
    except ValueError:
        lines = text.splitlines()
        if len(lines) > 1 and any(line.startswith('{"') for line in lines):
            yield from (string for line in lines for string in _strings_in(line))
        elif not text.lstrip(",[ \n").startswith(("{", '"')):
            yield text
        return
    while values:
        value = values.pop()
        if isinstance(value, str):
            yield value
        elif isinstance(value, dict | list):
            values += value.values() if isinstance(value, dict) else value


def _calls_in(line: str, *, is_remote: bool = False) -> Iterator[tuple[tuple[str, ...], bool]]:
    """Yield the arguments of each backstay invocation in a shell line, and whether it runs on another host."""
    lexer = shlex.shlex(line, posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    calls: list[list[str]] = [[]]
    for word in lexer:
        if word in ("&&", "||", "|", ";", ">", "<"):
            calls.append([])
        elif calls[-1] or word != "sudo":
            calls[-1].append(word)
    for program, *words in filter(None, calls):
        if program == "ssh":
            yield from _calls_in(" ".join(words[1:]), is_remote=True)
        elif program == "backstay":
            yield tuple(words), is_remote


def _is_backstay(words: list[str], at: int) -> bool:
    """Check whether `words[at]` invokes backstay. The word can also appear in other roles, such as a Helm release name."""
    return words[at].endswith("/backstay") or (words[at] == "backstay" and (not at or words[at - 1] in ("-m", "sudo")))


def _faults_of(line: str, origin: Origin | None, is_general: bool) -> Iterator[str]:
    try:
        calls = list(_calls_in(line))
    except ValueError as problem:
        yield f"a shell cannot read it ({problem}); make it with `suggest`, which quotes its values"
        return
    for words, is_remote in calls:
        name = _name_of(words)
        if " ".join(words) in MENTIONS or (name and len(words) == len(name.split())):
            continue
        placeholders = [each for each in _placeholders(words) if not origin or each.split()[-1] not in origin.arguments]
        parsed = _parse(words)
        if name in ("tag", "revoke") and isinstance(
            parsed, click.MissingParameter
        ):  # These commands can omit REPO only when a `backstay.toml` is present.
            parsed = _parse((name, _NOWHERE, *words[1:]))
        is_of_placeholder = placeholders and type(parsed) is click.BadParameter
        has_default = isinstance(parsed, click.MissingParameter) and isinstance(parsed.param, CompletedArgument)
        if isinstance(parsed, Exception) and not is_of_placeholder and not has_default:
            yield f"the parser refuses it ({parsed}); correct the command in the message"
        running = None if origin is None else _parse(origin.arguments) if origin.is_child else origin.parsed
        for placeholder in () if is_general else placeholders:
            if placeholder not in _SUBJECTS | _JUSTIFIED:
                yield (
                    f"put the real value in place of {placeholder}, with `suggest` or `advice`; if only the person can know it, "
                    "add it to ONLY_THE_PERSON_KNOWS in tests/support/commands/suggestion_check.py"
                )
            elif origin and isinstance(running, Parsed) and (value := _known(placeholder, name, running, origin)):
                yield (
                    f"{placeholder} was known ({value}); wrap the text in `advice(...)` of backstay.errors.suggest, and run its "
                    "code inside `known(...)`, or, in another thread, through `with_known_values`"
                )
        if isinstance(running, Parsed) and isinstance(parsed, Parsed) and not is_remote:
            for option in _lost_options(running, parsed):
                yield f"it has lost {option}; wrap the text in `advice(...)` of backstay.errors.suggest, inside a function"


def _name_of(words: Sequence[str]) -> str:
    """Return the name of the command or command group with which `words` starts."""
    names = (" ".join(words[:count]) for count in (4, 3, 2, 1))
    return next((name for name in names if any(f"{row.path} ".startswith(f"{name} ") for row in TABLE)), "")


def _placeholders(words: Sequence[str]) -> Iterator[str]:
    """Yield each placeholder in `words`, prefixed with the preceding option if there is one."""
    for before, word in zip(("", *words), words, strict=False):
        if found := _PLACEHOLDER.fullmatch(word):
            yield f"{before} {found[1]}" if before.startswith("-") else found[1]


@cache
def _parse(words: tuple[str, ...]) -> Parsed | Exception | None:
    """Parse a command line without reading any configuration, because the parser would otherwise look up backups in the
    configured repositories.
    """
    typed = [_NOWHERE if before == "--config" else word for before, word in zip(("", *words), words, strict=False)]
    typed = [f"--config={_NOWHERE}" if word.startswith("--config=") else word for word in typed]
    try:
        with contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(io.StringIO()):
            return Parsed.of(parse(app.build_root(), typed, BACKSTAY_CONFIG=_NOWHERE))
    except click.exceptions.Exit:  # --help
        return None
    except Exception as problem:
        return problem


def _known(placeholder: str, suggested: str, running: Parsed, origin: Origin) -> str:
    """Return the real value of a `placeholder` in a suggested command, if the command that printed the suggestion knew
    it. Otherwise, return an empty string.
    """
    name, typed, arguments = running
    directory = _NOWHERE if origin.is_child else ""  # A subprocess may have used a different working directory.
    read_by = next((each for each in ("source", "file", "damaged") if each in typed), "")
    read = str(typed[read_by] or "") if read_by in arguments else ""
    of_configuration = "backstay.toml names it" if name in ("status", "run") else ""
    if placeholder == "--cluster NAME":
        return str(typed.get("cluster") or of_configuration)
    if placeholder == "REPO" and "target" not in arguments:  # Exclude `copy`, which takes two repositories.
        return str(
            typed.get("repository") or (of_configuration if suggested != "revoke" else "")
        )  # The user must run `revoke` once per repository, so REPO may be left unfilled.
    if placeholder == "--directory DIR" or suggested == "pki show":
        return str(typed.get("directory") or "")
    if placeholder == "SOURCE":
        return read
    if placeholder == "FILE" and suggested != "snapshot save":
        return read if os.path.isfile(os.path.join(directory, read)) else ""
    if placeholder in ("DIR", "--from DIR", "--roll-forward DIR") and suggested not in ("pki init", "snapshot rotate"):
        return read if read and os.path.isdir(os.path.join(directory, read)) else ""
    return ""


def _lost_options(running: Parsed, suggested: Parsed) -> Iterator[str]:
    if suggested.values.get("host_names") or suggested.values.get("statefulset") or suggested.name == "serve":
        return
    for name in ("config", "state_dir"):
        if running.values.get(name) and name in suggested.values and not suggested.values[name]:
            yield f"--{name.replace('_', '-')}"
