"""Finds a command and its arguments in a command line, including inside a shell script or behind a wrapper such as
`nice` or `docker run`.

Used to parse systemd units and static pod manifests. This module does no I/O.
"""

import itertools
import posixpath
import re
import shlex
from collections.abc import Mapping, Sequence

from backstay.host.interface import is_proxy

_QUOTE = "[\"']"
_VARIABLE = re.compile(r"\$\{(\w+)(?::?-([^}]*))?\}|\$\((\w+)\)|\$(\w+)")
_REDIRECTION = re.compile(r"(?<=\s)(?:\d|&)?(?:>>?|<)(?:&\d|\s*([^\s;&|]+))")


def split_words(text: str) -> list[str]:
    """Split `text` as a shell does. Raises `ValueError` if a quote is not closed."""
    try:
        return shlex.split(text)
    except ValueError as problem:
        raise ValueError(f"`{text[:80]}` is not a valid command line ({problem})") from problem


def arguments_of(program: str, words: Sequence[str]) -> list[str] | None:
    """Return the arguments passed to `program` in a command line or an embedded shell script, or None if it is not run.

    `backstay serve` counts as `etcd` because it accepts etcd's flags and uses the same data directory layout. etcd's
    proxy modes do not count.
    """
    if program == "etcd" and (served := serve_arguments(words)) is not None:
        return served
    for index, word in enumerate(words):
        if posixpath.basename(word) == program and " " not in word and not _is_value(words, index):
            return None if is_proxy(words) else list(words[index + 1 :])
    for word in words:
        if (found := _in_script(program, word)) is not None:
            return found
    return None


def serve_arguments(words: Sequence[str]) -> list[str] | None:
    """Return the arguments of `backstay serve` in a command line, or None if the line runs another command or serves a backup."""
    for index, (program, command) in enumerate(itertools.pairwise(words)):
        if command == "serve" and (posixpath.basename(program) == "backstay" or program.endswith("/backstay/start.py")):
            arguments = list(words[index + 2 :])
            return None if any(word.partition("=")[0] == "--from" for word in arguments) else arguments
    return None


def expand_variables(words: Sequence[str], variables: Mapping[str, str]) -> list[str]:
    """Expand `$NAME`, `${NAME}` and `$(NAME)` in `words`. A word that consists only of `$NAME` may expand to several words."""
    found = []
    for word in words:
        text = expand_text(word, variables)
        whole = _VARIABLE.fullmatch(word)
        holds_several = whole is not None and (whole[4] is not None or text.startswith("-"))
        found += split_words(text) if holds_several else [text]
    return found


def expand_text(text: str, variables: Mapping[str, str]) -> str:
    """Expand the environment variables in `text`. `${NAME:-VALUE}` expands to VALUE if NAME is unset or empty."""
    return _VARIABLE.sub(lambda match: variables.get(match[1] or match[3] or match[4], "") or match[2] or "", text)


def variables_in(text: str) -> list[str]:
    """Return the names of the environment variables referenced in `text`."""
    return [match[1] or match[3] or match[4] for match in _VARIABLE.finditer(text)]


def without_redirections(script: str) -> str:
    """Remove shell redirections such as `>> /var/log/etcd.log 2>&1` from `script`, because they are not command arguments."""
    return _REDIRECTION.sub("", script)


def output_of(script: str) -> str:
    """Return the file to which a shell script redirects its output, or an empty string if there is none. Relative paths
    and paths under `/dev` are ignored.
    """
    named = (found[1] for found in _REDIRECTION.finditer(script) if found[1] and ">" in found[0])
    return next((path for path in named if path.startswith("/") and not path.startswith("/dev/")), "")


def _is_value(words: Sequence[str], index: int) -> bool:
    """Check whether a word is a flag or a flag's value, so that `--name etcd` is not mistaken for the etcd command."""
    before = words[index - 1] if index else ""
    return words[index].startswith("-") or (before.startswith("--") and "=" not in before and len(before) > len("--"))


def _in_script(program: str, script: str) -> list[str] | None:
    """Return the flags passed to `program` in a shell script. Invocations with a subcommand, such as
    `etcd grpc-proxy start`, are ignored.
    """
    if program not in script or not re.search(r"\s", script):
        return None
    joined = without_redirections(script.replace("\\\n", " "))
    call = re.search(
        rf"(?:^|[\s;&|(])(?:[\w./-]*/)?{re.escape(program)}(?=\s+{_QUOTE}?-|\s*$|\s*[;&|\n])([^\n;&|]*)", joined
    )
    return split_words(call[1]) if call is not None else None
