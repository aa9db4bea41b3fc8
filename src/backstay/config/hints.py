"""Provides hints for a backstay.toml that has a syntax error or an unknown key. This module is imported only after such
an error.
"""

import re
from collections.abc import Collection, Mapping
from typing import NamedTuple

from backstay.config.problems import PAGE, KeyPath, nearest
from backstay.text.odd_characters import odd_character

_SYNTAX_HINTS = (
    ("Cannot overwrite", "remove the duplicate"),
    ("Cannot declare", "merge the two tables, or rename one of them"),
    ("Expected '=' after a key", 'use the form key = "value"'),
    ("Invalid statement", 'use key = "value" or a table header such as [clusters.etcd]'),
    ("Invalid value", 'put strings in quotes: key = "value"'),
    ("Unclosed array", "close the list with ]"),
    ("Unclosed inline table", "close the table with }"),
    ("at the end of a table declaration", "close the header with ]"),
    ("Unterminated string", "add the closing quote"),
    ("Illegal character", "add the closing quote on the same line"),
    ("Expected newline", "put each key on a separate line, and quote strings"),
    ("escaped", "escape backslashes as \\\\"),
)
_OTHER_FORMATS = (
    (re.compile(r"\s*(?:- )?[\w.-]+:(?:\s|$)|---"), "YAML"),
    (re.compile(r"\s*\{"), "JSON"),
    (re.compile(r"\s*;"), "INI"),
)
"""Patterns that identify lines of YAML, JSON or INI, none of which are valid TOML."""
_TWICE = re.compile(r"Cannot declare \((.*?),?\) twice")
_PLACE = re.compile(r" \(at (?:line (\d+), column \d+|end of document)\)$")
_SECRET = re.compile(r"password|passphrase|secret|token|(?:access|account|api)_key")


def syntax_mistake(text: str, problem: str) -> tuple[int, str, str]:
    """Convert a tomllib error message into a line number, a description of the problem and a suggested fix."""
    place = _PLACE.search(problem)
    line = int(place[1]) if place and place[1] else max(1, text.rstrip().count("\n") + 1)
    hint = next((hint for words, hint in _SYNTAX_HINTS if words in problem), f"see {PAGE}")
    written = text.split("\n")[line - 1]
    what, next_step = odd_character(written)
    other = next((name for start, name in _OTHER_FORMATS if start.match(written)), "")
    if other and not what:
        return line, f"this line is {other}", 'use key = "value" under a table header such as [clusters.etcd]'
    if found := _TWICE.match(problem):
        table = ".".join(part.strip(" '\"") for part in found[1].split(","))
        return line, f"the table [{table}] appears twice", next_step or hint
    return line, _PLACE.sub("", problem) + (f": the line contains {what}" if what else ""), next_step or hint


class Instead(NamedTuple):
    """A suggestion for an unknown configuration key. `hint` describes the fix, and `meant` is the known key that the
    user probably intended, if any.
    """

    hint: str
    meant: str = ""


def instead_of(path: KeyPath, key: str, keys: Mapping[str, Collection[str]]) -> Instead:
    """Suggest a fix for the unknown `key` in the table at `path`.

    `keys` maps each section to its known keys, with the top-level keys under an empty name.
    """
    section = path[0] if path else ""
    plain = key.lower().replace("-", "_")
    if _SECRET.search(plain):
        return Instead(f"remove the secret from this file: {_source_of_secret(section, plain)}")
    if plain not in keys[section] and (home := _home_of(plain, keys)):
        return Instead(home)
    meant = plain if plain in keys[section] else nearest(plain, keys[section])
    if meant:
        return Instead(f"did you mean `{meant}`?", meant)
    return Instead(f"remove the key, or see {PAGE}")


def _source_of_secret(section: str, key: str) -> str:
    """Return a hint that explains where backstay reads this kind of secret from. The hint deliberately does not suggest
    BACKSTAY_PASSPHRASE, because `backstay run` does not take backups when that variable is set.
    """
    if section == "repositories" and "pass" in key:
        return "`backstay run` does not need a passphrase, and reads SFTP passwords from the environment"
    if section == "repositories":
        return "bucket credentials are read from the environment variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
    if section == "clusters" and "pass" in key:
        return "the password is read from the environment variable BACKSTAY_PASSWORD"
    return "backstay reads secrets from the environment"


def _home_of(key: str, keys: Mapping[str, Collection[str]]) -> str:
    """Return a hint on where a misplaced key belongs, or an empty string if no table has such a key."""
    if key in keys[""] and key not in keys:
        return "move the key to the top of the file, before the first table header"
    if key in keys["tiers"]:
        return (
            f'define a custom tier: add a [tiers.own] table with like = "production" and {key} = ..., then set tier = '
            '"own" for the cluster'
        )
    table = next((section for section in ("repositories", "clusters") if key in keys[section]), "")
    return f"move the key into a [{table}.NAME] table" if table else ""
