"""Build the shell commands that backstay suggests in error messages, `doctor` remedies and recovery plans.

Administrators may paste these commands into a root shell without reading them, so a command must be harmless even if
the diagnosis is wrong. Only three kinds are allowed:

    suggest(READ_ONLY, "sudo journalctl -u {}", unit)
    suggest(ROUTINE, "sudo systemctl restart {}", unit)
    suggest(OWN, "sudo backstay recover --from {} --gone {}", directory, member.name, note="cp2 joins it afterwards")

Any other action that edits, moves or deletes must be implemented as a backstay command, or described in a sentence that
explains what the operator must decide and what would be lost. `tests/docs/test_printed_commands.py` rejects a template
whose commands do not match its kind.

Templates are trusted and are not quoted. Values are untrusted, because they come from snapshots, member lists and file
names. Each `{}` value, except a `Command`, is quoted as one shell word. `tools/check_house.py` rejects f-strings that
interpolate a value into a command.

An upper-case word such as FILE is a placeholder. The placeholders in `_SUBJECTS` are filled in from `known_values`, and
the user replaces the others. A sentence that contains commands in backticks is also a template:

    advice("the backup is corrupt: run `backstay repair REPO`")

A template includes `sudo` if the command always needs root. When backstay runs under sudo, other suggested backstay
commands also get `sudo`. A user who started etcd manually needs it only for system services.

Only templates are parsed, never rendered text. A `Command` keeps its parsed parts so that it can be rendered again for
ssh or another shell.
"""

import re
import shlex
from collections.abc import Iterable, Iterator, Sequence
from enum import Enum, auto
from itertools import zip_longest
from typing import Any, NamedTuple, Protocol

from backstay.errors.known_values import Shell, current_shell, known_subjects


class _Path(Protocol):
    """An equivalent of `os.PathLike`. This module avoids `os` because the I/O-free `formats` package imports it."""

    def __fspath__(self) -> str: ...


Word = str | int | _Path

_SUBJECTS = {
    "REPO": "repository",
    "SOURCE": "source",
    "FILE": "file",
    "DIR": "directory",
    "--cluster NAME": "cluster",
    "--from DIR": "directory",
    "--roll-forward DIR": "directory",
    "snapshot save FILE": "",
    "snapshot rotate DIR": "",
    "pki init DIR": "",
    "pki show DIR": "certificates",
    "--directory DIR": "local_cluster",
}
"""Maps each placeholder in a suggested command, such as DIR, to the `Subjects` field that supplies its value, if there
is one. A placeholder is filled in only where it is the value of an option or the first argument of a backstay command.
"""

WITH_STATE = frozenset((
    "admit", "archive", "backup", "check", "console", "copy", "delete", "deploy", "drill", "get", "hold", "import", "init",
    "keys", "kit", "kube", "list", "maintainers", "recipient", "recover", "repair", "report", "restore", "restore-keys",
    "retention", "revoke", "run", "show", "silence", "status", "tag", "verify",
))  # fmt: skip
"""The commands and command groups that accept `--config` and `--state-dir`."""
WITH_CONFIG = frozenset(("config add", "config check", "config explain"))
"""The commands that accept `--config` but not `--state-dir`."""
_ONLY_PRINTING = frozenset(("deploy dashboard", "deploy rules"))
_COMPLETE_ALONE = frozenset(("backup", "config check", "hold list", "list", "recover", "run", "status"))
"""The commands that are meant to be run as they are when a message contains them without arguments. If another command
has no arguments, the message is assumed to be only referring to it by name. `doctor` is handled separately.
"""
_NOT_OF_THIS_HOST = frozenset(("--help", "--help-all", "--hosts", "--statefulset"))
_SELECT_ETCD = frozenset(("--help", "--help-all", "--statefulset", "--data-dir", "--snapshot", "--endpoints"))

_TOKEN = re.compile(
    r"""(?P<value>\{\})
      | (?P<sudo>(?<!\S)sudo\ (?:(?P<variables>--preserve-env=\{\})\ |(?!-)))
      | (?P<separator>\ (?:&&|\||>)\ )
      | (?<!\S)backstay\ (?P<name>[a-z][a-z-]*(?:\ [a-z][a-z-]*)*)(?:\ (?P<argument>[A-Z]+)(?![\w-]))?
      | (?P<program>(?<!\S)[\w-]+\.sh\b|(?<=sudo\ )[a-z][\w-]*)
      | (?<!\S)(?P<option>--[a-z-]+)\ (?P<placeholder>[A-Z]+)(?![\w-])""",
    re.VERBOSE,
)
_OPTION = re.compile(r"(?<![\w-])--[a-z][a-z-]*")
_AFTER_OPTION = re.compile(r"(?:^|\s)--[a-z][a-z-]* $")
_IN_SENTENCE = re.compile(r"`((?:sudo|backstay) [^`]+)`")
_PLAIN = re.compile(r"[\w@%+=:,./ -]*", re.ASCII)


class CommandKind(Enum):
    """The reason why a command is safe to print."""

    READ_ONLY = auto()
    """The command does not change anything, for example `du`, `journalctl` or `kubectl get`."""
    ROUTINE = auto()
    """The command is a routine operation, such as a service restart or a step documented by the distribution."""
    OWN = auto()
    """The command is a backstay command, which has its own safeguards if it makes changes."""


READ_ONLY, ROUTINE, OWN = CommandKind.READ_ONLY, CommandKind.ROUTINE, CommandKind.OWN


class _Literal(NamedTuple):
    """Literal text from a template, or an already quoted value."""

    text: str

    def written(self, shell: Shell) -> str:
        return self.text


class _Sudo(NamedTuple):
    """A `sudo` prefix that preserves the environment variables listed in `variables`.

    The command after the prefix does not get a `sudo` of its own, because a second `sudo` would drop these variables.
    """

    variables: str = ""

    def written(self, shell: Shell) -> str:
        if not shell.uses_sudo:
            return ""
        return "sudo " + (f"--preserve-env={quoted(self.variables)} " if self.variables else "")


class _Program(NamedTuple):
    """A binary other than backstay that is run with sudo, or a shell script."""

    name: str

    def written(self, shell: Shell) -> str:
        return quoted(shell.path_of(self.name))


class _Call(NamedTuple):
    """A backstay command, such as `kube get`, and its arguments. `options` contains the names of the options used."""

    name: str
    rest: tuple[_Part, ...]
    options: frozenset[str]

    def written(self, shell: Shell) -> str:
        rest = _written(self.rest, shell)
        is_suggested = bool(rest) or self.name in _COMPLETE_ALONE
        is_local = not (shell.statefulset or self.options & _NOT_OF_THIS_HOST)
        launcher = shell.launcher if is_local and (is_suggested or self.name == "doctor") else (shell.program,)
        line = " ".join((*map(quoted, launcher), self.name))
        if shell.data_dir and self.name in ("doctor", "recover") and not self.options & _SELECT_ETCD:
            rest += " --data-dir " + _word(shell.data_dir)
        if self.options & _NOT_OF_THIS_HOST:
            return line + rest
        if shell.statefulset and self.name in ("doctor", "recover"):
            return f"{line} {shell.statefulset}{rest}"
        if shell.shorten is not None and "--config" not in self.options:
            rest = shell.shorten(shell.config, self.name, rest)
        line += rest
        if is_suggested:
            has_state = reads_state(self.name)
            if shell.config and (has_state or self.name in WITH_CONFIG) and "--config" not in self.options:
                line += " --config " + _word(shell.config)
            if shell.state_directory and has_state and "--state-dir" not in self.options:
                line += " --state-dir " + _word(shell.state_directory)
        return line


class _Remote(NamedTuple):
    """A command that runs on another host through ssh, where the remote shell parses it a second time. All hosts in a
    cluster are assumed to have the same installation paths.
    """

    host: str
    parts: tuple[_Part, ...]

    def written(self, shell: Shell) -> str:
        line = _written(self.parts, Shell(hidden_from_sudo=shell.hidden_from_sudo))
        return " ".join(("ssh", _word(self.host), line if _PLAIN.fullmatch(line) else quoted(line)))


_Part = _Literal | _Sudo | _Program | _Call | _Remote


class Command(str):
    """A shell command or fragment that is already quoted, so it is not quoted again when inserted into another command.

    `Command(text)` uses `text` verbatim, so pass only shell-safe text, such as an option name.
    """

    parts: tuple[_Part, ...]
    option_names: frozenset[str]
    note: str
    """The shell comment that is printed after the command."""
    shell: Shell = Shell()
    """The shell environment for which the command was rendered."""

    def __init__(self, text: str = "") -> None:
        self.parts, self.option_names, self.note = (_Literal(text),), frozenset(_OPTION.findall(text)), ""

    @property
    def is_remote(self) -> bool:
        """Whether the command runs on another host."""
        return isinstance(self.parts[0], _Remote)

    @property
    def needs_root(self) -> bool:
        """Whether the command uses sudo on this host."""
        return any(isinstance(part, _Sudo) for part in self.parts)

    def runs(self, name: str) -> bool:
        """Check whether the command runs the backstay subcommand `name`, locally or remotely."""
        return _runs(self.parts, name)

    def with_note(self, note: str) -> Command:
        """Return the command with its trailing comment replaced by `note`, or removed if `note` is empty."""
        return _command(self.parts, self.option_names, note, self.shell)

    def for_shell(self, shell: Shell) -> Command:
        """Return the command rendered for `shell`."""
        note = self.note.for_shell(shell) if isinstance(self.note, Sentence) else self.note
        return _command(self.parts, self.option_names, note, shell)


NO_COMMAND = Command()


class Sentence(str):
    """A piece of advice that may contain commands. `pieces` holds its text fragments and commands in order."""

    pieces: tuple[str, ...] = ()

    def for_shell(self, shell: Shell) -> Sentence:
        """Return the sentence with its commands rendered for `shell`."""
        return _sentence([piece.for_shell(shell) if isinstance(piece, Command) else piece for piece in self.pieces])


def suggest(kind: CommandKind, template: str, *values: Word, note: str = "") -> Command:
    """Build a command from `template`, replacing each `{}` with a quoted value and appending `note` as a comment."""
    # `kind` is unused at run time. A test reads it from the source code of each call and checks it against the
    # template.
    del kind
    return fragment(template, *values, note=note)


def fragment(template: str, *values: Word, note: str = "") -> Command:
    """Like `suggest`, but for a template that does not name an executable, such as an option (`--at {}`) or a sequence
    of existing commands (`{} && {}`).
    """
    assert template.count("{}") == len(values), f"{template!r} does not take {len(values)} values"
    pieces = [value for value in values if isinstance(value, Command)]
    names = frozenset(_OPTION.findall(template)).union(*(piece.option_names for piece in pieces))
    note = note or next((piece.note for piece in reversed(pieces) if piece.note), "")
    return _command(_parse(template, iter(values), names), names, note, current_shell())


def advice(template: str, *values: Word) -> Sentence:
    """Build a sentence from `template`. `sudo` and `backstay` commands in backticks are processed as in `suggest`.
    Other values are not quoted.
    """
    pieces, left = list[str](), list(values)
    for position, text in enumerate(_IN_SENTENCE.split(template)):
        count = text.count("{}") if values else 0
        own, left = left[:count], left[count:]
        if position % 2:
            pieces += ["`", fragment(text, *own), "`"]
            continue
        first, *rest = text.split("{}", count)
        pieces.append(first)
        for value, following in zip(own, rest, strict=True):
            pieces += (
                value.pieces if isinstance(value, Sentence) else [value if isinstance(value, str) else _text(value)]
            )
            pieces.append(following)
    assert not left, f"{template!r} does not take {len(values)} values"
    return _sentence(pieces)


def suggests(text: str, name: str) -> bool:
    """Check whether `text` is a `Command` that runs the backstay subcommand `name`, or a `Sentence` that contains one."""
    pieces = text.pieces if isinstance(text, Sentence) else (text,)
    return any(isinstance(piece, Command) and piece.runs(name) for piece in pieces)


def encode_advice(text: str) -> list[Any]:
    """Encode a `Sentence` as JSON-compatible data, so that another process can render its commands for a different shell."""

    def encode(part: _Part) -> Any:
        match part:
            case _Literal():
                return part.text
            case _Sudo():
                return {"sudo": True, "variables": part.variables} if part.variables else {"sudo": True}
            case _Program():
                return {"program": part.name}
            case _Call():
                return {"call": part.name, "rest": list(map(encode, part.rest)), "options": sorted(part.options)}
            case _Remote():
                return {"host": part.host, "parts": list(map(encode, part.parts))}

    pieces = text.pieces if isinstance(text, Sentence) else (text,)
    return [list(map(encode, piece.parts)) if isinstance(piece, Command) else str(piece) for piece in pieces]


def decode_advice(pieces: Iterable[Any]) -> Sentence:
    """Decode the output of `encode_advice` and render it for the current shell. Raises `KeyError` or `TypeError` for
    invalid input.
    """

    def decode(part: Any) -> _Part:
        if isinstance(part, str):
            return _Literal(part)
        if "program" in part:
            return _Program(part["program"])
        if "call" in part:
            return _Call(part["call"], tuple(map(decode, part["rest"])), frozenset(part["options"]))
        if "sudo" in part:
            return _Sudo(part.get("variables", ""))
        return _Remote(part["host"], tuple(map(decode, part["parts"])))

    def command(parts: Iterable[Any]) -> Command:
        return _command(list(map(decode, parts)), frozenset(), "", current_shell())

    return _sentence([piece if isinstance(piece, str) else command(piece) for piece in pieces])


def options(name: str, values: Iterable[Word]) -> Command:
    """Return the option `name` repeated for each value, each time preceded by a space. The result is empty if there are
    no values.
    """
    values = tuple(values)
    return fragment(f" {name} {{}}" * len(values), *values)


def arguments(values: Iterable[Word]) -> Command:
    """Return `values` as quoted arguments separated by spaces."""
    values = tuple(values)
    return fragment(" ".join(["{}"] * len(values)), *values)


def in_a_row(commands: Sequence[Command]) -> Command:
    """Join `commands` with `&&`, so that each one runs only if the previous one succeeded."""
    return fragment(" && ".join(["{}"] * len(commands)), *commands)


def on_host(host: Word, line: Command) -> Command:
    """Wrap `line` in an ssh command that runs it on `host`."""
    return _command([_Remote(_text(host), line.parts)], frozenset(), line.note, current_shell())


def quoted(value: Word) -> str:
    """Quote `value` as a single shell word without newlines or backticks, because messages enclose commands in
    backticks.

    If escaping is required, the `$'...'` syntax is used, which bash, zsh and ksh support.
    """
    text = _text(value)
    is_plain = text.isprintable() and "`" not in text
    return shlex.quote(text) if is_plain else "$'" + "".join(map(_escaped, text)) + "'"


def _parse(template: str, values: Iterator[Word], option_names: frozenset[str]) -> list[_Part]:
    """Parse `template` into parts, substituting `values` and the placeholders known from `known_values`."""
    done, parts, name, end = list[_Part](), list[_Part](), "", 0

    def add(text: str) -> None:
        parts.extend([_Literal(text)] if text else [])

    def finish() -> None:
        done.extend([_Call(name, tuple(parts), option_names)] if name else parts)
        parts.clear()

    for token in _TOKEN.finditer(template):
        add(template[end : token.start()])
        end = token.end()
        if token["program"] or (token["value"] and parts and isinstance(parts[-1], _Sudo)):
            program = token["program"] or next(values)
            parts += program.parts if isinstance(program, Command) else [_Program(_text(program))]
        elif token["value"]:
            parts += _parts_of(next(values), parts)
        elif token["sudo"]:
            parts.append(_Sudo(_text(next(values)) if token["variables"] else ""))
        elif token["option"]:
            subject = _subject(f"{token['option']} {token['placeholder']}") if name else ""
            add(f"{token['option']} {_word(subject) if subject else token['placeholder']}")
        else:
            finish()
            name = token["name"] or ""
            add(token["separator"] or "")
            if argument := token["argument"]:
                subject = _subject(whole if (whole := f"{name} {argument}") in _SUBJECTS else argument)
                add(f" {_word(subject) if subject else argument}")
    add(template[end:])
    finish()
    return done


def _subject(placeholder: str) -> str:
    return str(known_subjects().get(_SUBJECTS.get(placeholder, ""), ""))


def _parts_of(value: Word, before: list[_Part]) -> Sequence[_Part]:
    """Convert a value that is inserted into a command template to command-line fragments.

    A value that starts with a dash is joined to the preceding option with `=`. This modifies `before`, the list of
    preceding fragments, in place.
    """
    if isinstance(value, Command):
        return value.parts if value else ()
    text = _text(value)
    copy, address = known_subjects().get("download", ("", ""))
    line = _written(before, Shell()) if text.startswith("-") else ""
    if _AFTER_OPTION.search(line):
        before[-1] = _Literal(f"{before[-1].written(Shell())[:-1]}=")
    elif not line or line[-1].isspace():
        return [_Literal(_word(address if text == copy else text))]
    return [_Literal(quoted(text))]


def _word(text: str) -> str:
    """Quote `text`, prefixing a leading dash with `./` so that it is not mistaken for an option."""
    return quoted(f"./{text}" if text.startswith("-") else text)


def _command(parts: Sequence[_Part], option_names: frozenset[str], note: str, shell: Shell) -> Command:
    command = Command(_written(parts, shell) + (f"   # {_one_line(note)}" if note else ""))
    command.parts, command.option_names, command.note = tuple(parts) or (_Literal(""),), option_names, note
    command.shell = shell
    return command


def _sentence(pieces: Sequence[str]) -> Sentence:
    sentence = Sentence("".join(pieces))
    sentence.pieces = tuple(pieces)
    return sentence


def _written(parts: Sequence[_Part], shell: Shell) -> str:
    texts, after_sudo = [], False
    for part, following in zip_longest(parts, parts[1:]):
        if isinstance(part, _Sudo) and shell.owns_etcd and not shell.user and _is_open_to_owner(following):
            continue
        as_root = shell._replace(program=shell.path_of(shell.program), user="") if after_sudo else shell
        texts.append(part.written(as_root))
        after_sudo = isinstance(part, _Sudo)
    return "".join(texts)


def _is_open_to_owner(part: _Part | None) -> bool:
    """Check whether a command needs root only because etcd's files and backups are usually owned by root."""
    if isinstance(part, _Call):
        return not part.name.startswith("deploy")
    return isinstance(part, _Program) and part.name in ("cat", "du", "fuser", "ls", "tail")


def _runs(parts: Iterable[_Part], name: str) -> bool:
    return any(
        _runs(part.parts, name) if isinstance(part, _Remote) else isinstance(part, _Call) and part.name == name
        for part in parts
    )


def _text(value: Word) -> str:
    return value.__fspath__() if hasattr(value, "__fspath__") else str(value)


def _escaped(character: str) -> str:
    r"""Escape a character for use inside `$'...'`.

    Octal escapes are used because `\x` accepts any number of digits. Quotes are also escaped, so that a shell without
    `$'...'` support still reads a single word.
    """
    if character.isprintable() and character not in "\\'`!":
        return character
    undecoded = "surrogateescape" if "\udc80" <= character <= "\udcff" else "surrogatepass"
    return "".join(f"\\{byte:03o}" for byte in character.encode("utf-8", undecoded))


def _one_line(note: str) -> str:
    """Replace newlines and other unprintable characters with spaces, because a shell would execute any text after a
    newline in a comment.
    """
    return "".join(char if char.isprintable() else " " for char in note)


def reads_state(command: str) -> bool:
    """Check whether `command` accepts `--config` and `--state-dir`."""
    return command.partition(" ")[0] in WITH_STATE and command not in _ONLY_PRINTING
