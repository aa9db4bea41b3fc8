"""Detect command-line mistakes that click would accept. Errors raised by click itself are explained by `hints.py`.

* `--reason $REASON --dry-run` with `REASON` unset: click would use `--dry-run` as the reason.
* An option that starts with an en dash copied from a web page: click would treat it as a file name.
* `restore --to -` or `export -o yaml`: click would treat the value as the name of a new file.
* `--cluster eu --cluster us`: only the last value is used. This is only a warning, because scripts override options
  this way.
"""

import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import takewhile

import click

from backstay.cli.grammar import END_OF_OPTIONS, TypedOption, Word, arguments_of, takes_value
lazy from backstay.text.go_syntax import TRUE_WORDS

STANDARD_STREAM = "-"
FORMATS = frozenset(
    {"json", "jsonl", "yaml", "yml", "table", "wide", "text", "simple", "fields", "protobuf", "html", "csv", "name", "patch"}
)  # fmt: skip
"""The output format names used by backstay, kubectl and etcdctl, plus others that users commonly try."""

_OTHER_DASHES = re.compile(r"[\u2010-\u2015\u2212]+([A-Za-z][\w-]*)")


def check_words(words: Sequence[Word], options: Mapping[str, click.Option]) -> None:
    """Raise `click.UsageError` for two mistakes that click would accept: an option that is followed by another option
    instead of its value, and an option that starts with a Unicode dash.
    """
    for word in takewhile(lambda word: word != END_OF_OPTIONS, words):
        if isinstance(word, str):
            _refuse_other_dash(word, options)
        elif word.is_apart and (value := word.value or "").startswith("--") and value.partition("=")[0] in options:
            raise click.BadOptionUsage(
                word.name,
                f"{word.name} requires a value, but is followed by the option {value}. Is a shell variable unset?",
            )


def _refuse_other_dash(word: str, known: Collection[str]) -> None:
    found = _OTHER_DASHES.match(word)
    for meant in (f"--{found[1]}", f"-{found[1]}") if found else ():
        if meant in known:
            raise click.UsageError(
                f"`{word}` starts with a special character that looks like a hyphen; use {meant} instead"
            )


def check_new_paths(command: click.Command, names: Collection[str], words: Sequence[Word]) -> None:
    """Raise `click.BadParameter` if one of the output path parameters in `names` is set to `-` or to the name of an
    output format.

    An option whose metavar ends with `|-` accepts `-` for standard output.
    """
    arguments = (parameter for parameter in command.params if isinstance(parameter, click.Argument))
    given: list[tuple[click.Parameter, str | None]] = [*zip(arguments, arguments_of(words), strict=False)]
    given += [(word.option, word.value) for word in words if isinstance(word, TypedOption)]
    for parameter, path in given:
        if not any(name in names for name in parameter.opts):
            continue
        has_stream = (parameter.metavar or "").endswith(f"|{STANDARD_STREAM}")
        if path == STANDARD_STREAM and not has_stream:
            problem = "expected a path; standard output is not supported"
        elif path in FORMATS:
            problem = f"expected a path, but `{path}` is the name of an output format"
            problem += ". Use `-` for standard output" if has_stream else ""
        else:
            continue
        raise click.BadParameter(f"{problem}. To use this name as a path, specify ./{path}", param=parameter)


def overridden(words: Sequence[Word]) -> Iterator[str]:
    """Yield a warning for each non-repeatable option that was given with different values. The values are omitted
    because they may be secret.
    """
    values: dict[str, set[str | bool | None]] = {}
    names: dict[str, str] = {}
    for word in words:
        if isinstance(word, TypedOption) and not word.is_repeatable:
            values.setdefault(word.setting, set()).add(_meaning(word))
            names[word.setting] = word.name
    for setting, name in names.items():
        if len(values[setting]) > 1:
            advice = "; run the command once for each cluster" if name == "--cluster" else ""
            yield f"{name} was given more than once, so only the last value is used{advice}"


def _meaning(typed: TypedOption) -> str | bool | None:
    return typed.value if takes_value(typed.option) else typed.value is None or typed.value in TRUE_WORDS


def with_home(word: Word) -> Word:
    """Expand `~` in a value such as `--identity=~/op.key`, because bash expands it only at the start of a word."""
    if isinstance(word, str) or word.is_apart or not (word.value or "").startswith("~") or not _takes_path(word.option):
        return word
    return word._replace(value=os.path.expanduser(word.value or ""))


def _takes_path(option: click.Option) -> bool:
    shown = option.metavar or ""
    return isinstance(option.type, click.Path) or any(word in shown for word in ("FILE", "DIR", "REPO", "LOCATION"))
