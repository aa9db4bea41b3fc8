"""Commands that backstay suggests: next steps of errors, remedies of `doctor`, steps of a recovery plan.

An administrator copies them into root's shell without reading them. So a command must be harmless even if our diagnosis is
wrong, and only three kinds are printed:

    suggest(READ_ONLY, "sudo journalctl -u {}", unit)
    suggest(ROUTINE, "sudo systemctl restart {}", unit)
    suggest(OWN, "sudo backstay recover --from {} --gone {}", directory, member.name, note="cp2 joins it afterwards")

Anything else that edits, moves or deletes becomes a command of backstay, or a sentence that says what a person must decide and
what would be lost. `tests/docs/test_printed_commands.py` refuses a template whose programs do not fit its kind.

The values come from snapshots, member lists and file names that other people chose. The template is trusted and not quoted. Each
`{}` is replaced by one value, which remains one word. The reader replaces words in capitals, such as FILE or NEW/.
`tools/check_house.py` refuses an f-string that puts a value into a command.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable
from enum import Enum, auto
from os import PathLike, fspath

Word = str | int | PathLike[str]

_NOTE = "   # "
_AFTER_OPTION = re.compile(r"(?:^|\s)--[a-z][a-z-]* $")
_QUOTED = re.compile(r"""('[^']*'|"'")""")
"""Matches the parts that `quoted` has put between quotation marks."""
_PLAIN = re.compile(r"[\w@%+=:,./ -]*", re.ASCII)


class CommandKind(Enum):
    """The reason why a command is safe to print."""

    READ_ONLY = auto()
    """It changes nothing: `du`, `journalctl`, `kubectl get`."""
    ROUTINE = auto()
    """It starts or restarts a service, installs something new, or is a step that the distribution itself documents."""
    OWN = auto()
    """It is a command of backstay, which has a plan and a way back if it changes anything."""


READ_ONLY, ROUTINE, OWN = CommandKind.READ_ONLY, CommandKind.ROUTINE, CommandKind.OWN


class Command(str):
    """Text that a shell can run. As a value in another command it is inserted unchanged, without being quoted again."""

    __slots__ = ()


def suggest(kind: CommandKind, template: str, *values: Word, note: str = "") -> Command:
    """`template` with each `{}` replaced by a quoted value, and `note` as a comment after it."""
    del kind  # a test compares it with the template, in the source
    return fragment(template, *values, note=note)


def fragment(template: str, *values: Word, note: str = "") -> Command:
    """Like `suggest`, for text that names no program: an option (`--at {}`), or finished commands in a row (`{} && {}`)."""
    first, *rest = template.split("{}")
    assert len(rest) == len(values), f"{template!r} does not take {len(values)} values"
    line = first
    for value, following in zip(values, rest, strict=True):
        line = _with_value(line, value) + following
    return Command(line + (_NOTE + _one_line(note) if note else ""))


def options(name: str, values: Iterable[Word]) -> Command:
    """An option that is repeated for each value, with a blank before each; empty if there are no values."""
    return Command("".join(fragment(f" {name} {{}}", value) for value in values))


def arguments(values: Iterable[Word]) -> Command:
    """Several arguments separated by blanks."""
    return Command(" ".join(fragment("{}", value) for value in values))


def on_host(host: Word, line: Command) -> Command:
    """`line` to run on another host with ssh. The remote shell parses it again, so special characters are quoted again."""
    typed, note = split_note(line)
    return Command(fragment("ssh {} {}", host, typed if _PLAIN.fullmatch(typed) else str(typed)) + note)


def split_note(line: str) -> tuple[Command, str]:
    """The command itself, and the comment after it, including its blanks and `#`."""
    end = 0
    for part in _QUOTED.split(line):
        if not _QUOTED.fullmatch(part) and (found := part.find(_NOTE)) >= 0:
            return Command(line[: end + found]), line[end + found :]
        end += len(part)
    return Command(line), ""


def replace_unquoted(line: str, pattern: re.Pattern[str], new: str) -> Command:
    """`line` with `new` for each match that is not part of a quoted value."""
    parts = _QUOTED.split(line)
    return Command("".join(part if _QUOTED.fullmatch(part) else pattern.sub(lambda _: new, part) for part in parts))


def quoted(value: Word) -> str:
    """`value` as one word on one line, without backticks, because messages put backticks around commands.

    If that needs escapes, the word is written as `$'...'`, which bash, zsh and ksh support.
    """
    text = _text(value)
    is_plain = text.isprintable() and "`" not in text
    return shlex.quote(text) if is_plain else "$'" + "".join(map(_escaped, text)) + "'"


def _with_value(line: str, value: Word) -> str:
    """`line` with one more value, written so that no program mistakes the value for an option."""
    if isinstance(value, Command):
        return line + value
    text = _text(value)
    if text.startswith("-") and (not line or line[-1].isspace()):
        if _AFTER_OPTION.search(line):
            line = f"{line[:-1]}="
        else:
            text = f"./{text}"
    return line + quoted(text)


def _text(value: Word) -> str:
    return fspath(value) if isinstance(value, PathLike) else str(value)


def _escaped(character: str) -> str:
    """A character inside `$'...'`, in octal, because \\x accepts any number of digits. Quotation marks are escaped too, so that
    a shell without support for this form also reads one word.
    """
    if character.isprintable() and character not in "\\'`!":
        return character
    undecoded = "surrogateescape" if "\udc80" <= character <= "\udcff" else "surrogatepass"
    return "".join(f"\\{byte:03o}" for byte in character.encode("utf-8", undecoded))


def _one_line(note: str) -> str:
    """The note on one line: a comment ends with its line, and a shell would run the next line."""
    return "".join(char if char.isprintable() else " " for char in note)
