"""Commands that backstay suggests: next steps of errors, remedies of `doctor`, steps of a recovery plan.

An administrator copies them into root's shell without reading them. So a command must be harmless even if our diagnosis is
wrong, and only three kinds are printed:

    suggest(READ_ONLY, "sudo journalctl -u {}", unit)
    suggest(ROUTINE, "sudo systemctl restart {}", unit)
    suggest(OWN, "sudo backstay recover --from {} --gone {}", directory, member.name, note="cp2 joins it afterwards")

Anything else that edits, moves or deletes becomes a command of backstay, or a sentence that says what a person must decide and
what would be lost. `tests/docs/test_printed_commands.py` refuses a template whose programs do not fit its kind.

The values come from snapshots, member lists and file names that other people chose. The template is trusted and not quoted. Each
`{}` is replaced by one value, which remains one word. `tools/check_house.py` refuses an f-string that puts a value into a command.

A word in capitals, such as FILE, is a placeholder. `_SUBJECTS` lists those that get a value from `known_values`; the reader
replaces the others. A sentence with commands between backticks is a template too:

    advice("the backup is damaged: run `backstay repair REPO`")

A template has `sudo` if the command always needs root. Under sudo, the other commands of backstay get it too.
A user who has started etcd by hand needs it only for the system's services.

Only templates are parsed, never a finished text. A `Command` keeps its parts, and is written anew for ssh or for another shell.
"""

import re
import shlex
from collections.abc import Iterable, Iterator, Sequence
from enum import Enum, auto
from itertools import zip_longest
from typing import Any, NamedTuple, Protocol

from backstay.errors.known_values import Shell, current_shell, known_subjects


class _Path(Protocol):
    """Like `os.PathLike`, which the pure package `formats` may not import through this module."""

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
"""The subject of each placeholder, if any. Without an option, only the first argument of a command of backstay is meant."""

WITH_STATE = frozenset((
    "admit", "archive", "backup", "check", "console", "copy", "delete", "deploy", "drill", "get", "hold", "import", "init",
    "keys", "kit", "kube", "list", "maintainers", "recipient", "recover", "repair", "report", "restore", "restore-keys",
    "retention", "revoke", "run", "show", "silence", "status", "tag", "verify",
))  # fmt: skip
"""The commands and groups that read --config and --state-dir."""
WITH_CONFIG = frozenset(("config add", "config check", "config explain"))
"""The commands that read only --config."""
_ONLY_PRINTING = frozenset(("deploy dashboard", "deploy rules"))
_COMPLETE_ALONE = frozenset(("backup", "config check", "hold list", "list", "recover", "run", "status"))
"""A sentence that has another command without arguments speaks of it, and does not suggest it."""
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
    """It changes nothing: `du`, `journalctl`, `kubectl get`."""
    ROUTINE = auto()
    """It starts or restarts a service, installs something new, or is a step that the distribution itself documents."""
    OWN = auto()
    """It is a command of backstay, which has a plan and a way back if it changes anything."""


READ_ONLY, ROUTINE, OWN = CommandKind.READ_ONLY, CommandKind.ROUTINE, CommandKind.OWN


class _Literal(NamedTuple):
    """A piece of a template, or a quoted value."""

    text: str

    def written(self, shell: Shell) -> str:
        return self.text


class _Sudo(NamedTuple):
    """`variables` are those that sudo passes on. A second sudo would drop them, so the command after it gets none."""

    variables: str = ""

    def written(self, shell: Shell) -> str:
        if not shell.uses_sudo:
            return ""
        return "sudo " + (f"--preserve-env={quoted(self.variables)} " if self.variables else "")


class _Program(NamedTuple):
    """Another program that sudo runs."""

    name: str

    def written(self, shell: Shell) -> str:
        return quoted(shell.path_of(self.name))


class _Call(NamedTuple):
    """A command of backstay, such as `kube get`, and what follows its name. `options` are the names of its options."""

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
    """A command on another host. Its shell parses the command a second time. The hosts of a cluster are installed alike."""

    host: str
    parts: tuple[_Part, ...]

    def written(self, shell: Shell) -> str:
        line = _written(self.parts, Shell(hidden_from_sudo=shell.hidden_from_sudo))
        return " ".join(("ssh", _word(self.host), line if _PLAIN.fullmatch(line) else quoted(line)))


_Part = _Literal | _Sudo | _Program | _Call | _Remote


class Command(str):
    """A command, or a piece of one, whose text a shell can run. As a value in another command it is not quoted again.

    `Command(text)` is a piece that needs no quotation, such as an option without a value.
    """

    parts: tuple[_Part, ...]
    option_names: frozenset[str]
    note: str
    """The comment after the command."""
    shell: Shell = Shell()
    """The shell for which its text is written."""

    def __init__(self, text: str = "") -> None:
        self.parts, self.option_names, self.note = (_Literal(text),), frozenset(_OPTION.findall(text)), ""

    @property
    def is_remote(self) -> bool:
        """Whether it runs on another host."""
        return isinstance(self.parts[0], _Remote)

    @property
    def needs_root(self) -> bool:
        """Whether it runs a program of this host as root."""
        return any(isinstance(part, _Sudo) for part in self.parts)

    def runs(self, name: str) -> bool:
        """Whether it runs this command of backstay, here or on another host."""
        return _runs(self.parts, name)

    def with_note(self, note: str) -> Command:
        """The same command with another comment, or with none."""
        return _command(self.parts, self.option_names, note, self.shell)

    def for_shell(self, shell: Shell) -> Command:
        """The same command, written for `shell`."""
        note = self.note.for_shell(shell) if isinstance(self.note, Sentence) else self.note
        return _command(self.parts, self.option_names, note, shell)


NO_COMMAND = Command()


class Sentence(str):
    """Advice in words. `pieces` are its text and its commands."""

    pieces: tuple[str, ...] = ()

    def for_shell(self, shell: Shell) -> Sentence:
        """The same sentence, with its commands written for `shell`."""
        return _sentence([piece.for_shell(shell) if isinstance(piece, Command) else piece for piece in self.pieces])


def suggest(kind: CommandKind, template: str, *values: Word, note: str = "") -> Command:
    """`template` with each `{}` replaced by a quoted value, and `note` as a comment after it."""
    del kind  # a test compares it with the template, in the source
    return fragment(template, *values, note=note)


def fragment(template: str, *values: Word, note: str = "") -> Command:
    """Like `suggest`, for text that names no program: an option (`--at {}`), or finished commands in a row (`{} && {}`)."""
    assert template.count("{}") == len(values), f"{template!r} does not take {len(values)} values"
    pieces = [value for value in values if isinstance(value, Command)]
    names = frozenset(_OPTION.findall(template)).union(*(piece.option_names for piece in pieces))
    note = note or next((piece.note for piece in reversed(pieces) if piece.note), "")
    return _command(_parse(template, iter(values), names), names, note, current_shell())


def advice(template: str, *values: Word) -> Sentence:
    """A sentence whose commands, between backticks, are made as by `suggest`. Outside of them, a `{}` is not quoted."""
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
    """Whether `text` is a `Command` that runs this command of backstay, or a `Sentence` with one."""
    pieces = text.pieces if isinstance(text, Sentence) else (text,)
    return any(isinstance(piece, Command) and piece.runs(name) for piece in pieces)


def encode_advice(text: str) -> list[Any]:
    """The pieces of a `Sentence` as JSON, so that another process can write its commands for its own shell."""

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
    """The sentence of `encode_advice`, for the present shell. Raises `KeyError` or `TypeError` for anything else."""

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
    """An option that is repeated for each value, with a blank before each; empty if there are no values."""
    values = tuple(values)
    return fragment(f" {name} {{}}" * len(values), *values)


def arguments(values: Iterable[Word]) -> Command:
    """Several arguments separated by blanks."""
    values = tuple(values)
    return fragment(" ".join(["{}"] * len(values)), *values)


def in_a_row(commands: Sequence[Command]) -> Command:
    """One line that runs each command if the one before it has succeeded."""
    return fragment(" && ".join(["{}"] * len(commands)), *commands)


def on_host(host: Word, line: Command) -> Command:
    """`line` to run on another host with ssh."""
    return _command([_Remote(_text(host), line.parts)], frozenset(), line.note, current_shell())


def quoted(value: Word) -> str:
    """`value` as one word on one line, without backticks, because messages put backticks around commands.

    If that needs escapes, the word is written as `$'...'`, which bash, zsh and ksh support.
    """
    text = _text(value)
    is_plain = text.isprintable() and "`" not in text
    return shlex.quote(text) if is_plain else "$'" + "".join(map(_escaped, text)) + "'"


def _parse(template: str, values: Iterator[Word], option_names: frozenset[str]) -> list[_Part]:
    """The parts of a template, with `values` and with the known subjects."""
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
    """The parts of one value. One that begins with a dash is joined to the option `before` it, which is changed for that."""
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
    """`text` as a word that no program mistakes for an option."""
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
    """Whether this program needs root only because etcd's files and backups usually belong to root."""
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


def reads_state(command: str) -> bool:
    """Whether the command with this name reads --config and --state-dir."""
    return command.partition(" ")[0] in WITH_STATE and command not in _ONLY_PRINTING
