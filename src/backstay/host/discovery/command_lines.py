"""Finds a program and its arguments in a command line, also inside a shell script, after `nice` or after `docker run`.

Pure. The readers of systemd units and of static pods call it.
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
    """The arguments of `program` in a command line or in a shell script inside it; None if neither runs the program.

    `backstay serve` takes etcd's flags and keeps etcd's directory, so it counts as the program `etcd`. etcd's proxies do not.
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
    """The arguments of `backstay serve` in a command line; None if it runs something else, or serves a backup."""
    for index, (program, command) in enumerate(itertools.pairwise(words)):
        if command == "serve" and (posixpath.basename(program) == "backstay" or program.endswith("/backstay/start.py")):
            arguments = list(words[index + 2 :])
            return None if any(word.partition("=")[0] == "--from" for word in arguments) else arguments
    return None


def expand_variables(words: Sequence[str], variables: Mapping[str, str]) -> list[str]:
    """Replace `$NAME`, `${NAME}` and `$(NAME)` in `words`. A word that is only `$NAME` may become several words."""
    found = []
    for word in words:
        text = expand_text(word, variables)
        whole = _VARIABLE.fullmatch(word)
        holds_several = whole is not None and (whole[4] is not None or text.startswith("-"))
        found += split_words(text) if holds_several else [text]
    return found


def expand_text(text: str, variables: Mapping[str, str]) -> str:
    """Replace the variables in `text`. `${NAME:-VALUE}` gives VALUE if NAME is not set."""
    return _VARIABLE.sub(lambda match: variables.get(match[1] or match[3] or match[4], "") or match[2] or "", text)


def variables_in(text: str) -> list[str]:
    """The names of the variables that `text` uses."""
    return [match[1] or match[3] or match[4] for match in _VARIABLE.finditer(text)]


def without_redirections(script: str) -> str:
    """`script` without parts such as `>> /var/log/etcd.log 2>&1`, which a shell does not pass to the program."""
    return _REDIRECTION.sub("", script)


def output_of(script: str) -> str:
    """The file to which a shell script writes the output of its programs; "" if there is none."""
    named = (found[1] for found in _REDIRECTION.finditer(script) if found[1] and ">" in found[0])
    return next((path for path in named if path.startswith("/") and not path.startswith("/dev/")), "")


def _is_value(words: Sequence[str], index: int) -> bool:
    """Whether a word is a flag or the value of the flag before it: `--name etcd` does not start etcd."""
    before = words[index - 1] if index else ""
    return words[index].startswith("-") or (before.startswith("--") and "=" not in before and len(before) > len("--"))


def _in_script(program: str, script: str) -> list[str] | None:
    """The flags of `program` in a shell script. A call with a subcommand (`etcd grpc-proxy start`) does not count."""
    if program not in script or not re.search(r"\s", script):
        return None
    joined = without_redirections(script.replace("\\\n", " "))
    call = re.search(
        rf"(?:^|[\s;&|(])(?:[\w./-]*/)?{re.escape(program)}(?=\s+{_QUOTE}?-|\s*$|\s*[;&|\n])([^\n;&|]*)", joined
    )
    return split_words(call[1]) if call is not None else None
