"""Parses unit files, environment files and quoted strings according to systemd's syntax rules.

    settings(content)     the assignments in a unit file, as (section, name, value)
    variables(content)    the environment variables in an EnvironmentFile=
    words(text)           the words of ExecStart= and Environment=

Input that systemd ignores with a warning is ignored here too: `export NAME=...` in an environment file, lines without
`=`, and unit file lines that are not valid UTF-8. This module does no I/O. It is used by `systemd_unit`, which merges
the files.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*", re.ASCII)
_LINE_END = re.compile(r"\r\n|\n\r|[\n\r\0]")
_LINE_BREAKS = "\n\r"
_SPACE = f" \t{_LINE_BREAKS}"
_ESCAPED = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v", "s": " "} | {
    char: char for char in "\\\"'"
}
_NUMBER = re.compile(r"x([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|([0-7]{3})", re.ASCII)


class Setting(NamedTuple):
    """An assignment in a systemd unit file."""

    section: str
    name: str
    value: str


def settings(content: bytes) -> Iterator[Setting]:
    """Yield the assignments in a unit file. A comment in the middle of a continued line is skipped and does not end the line."""
    section, begun = "", ""
    text = content.decode("utf-8", "surrogateescape").removeprefix("\ufeff")
    for line in _LINE_END.split(text):
        if line.lstrip(_SPACE)[:1] in ("#", ";"):
            continue
        line = begun + line
        if _ends_in_backslash(line):
            begun = f"{line[:-1]} "
            continue
        begun, line = "", line.strip(_SPACE)
        if line.startswith("["):
            section = line.strip("[]")
        elif "=" in line and _is_utf8(line):
            name, _, value = line.partition("=")
            yield Setting(section, name.strip(_SPACE), value.strip(_SPACE))


def variables(content: bytes) -> dict[str, str]:
    """Parse a systemd environment file.

    Whitespace around `=` is ignored, a quoted value may span several lines, and backslash escapes are supported.
    """
    found: dict[str, str] = {}
    text = content.decode("utf-8", "surrogateescape").partition("\0")[0]
    position = 0
    while position < len(text):
        line_end = _end_of_line(text, position)
        if text[position:line_end].lstrip(_SPACE)[:1] in ("#", ";", ""):
            position = line_end + 1
            continue
        name, equals, _ = text[position:line_end].partition("=")
        if not equals:
            position = line_end + 1
            continue
        value, position = _value(text, position + len(name) + 1)
        if _NAME.fullmatch(name.strip(_SPACE)) and _is_utf8(value):
            found[name.strip(_SPACE)] = value
    return found


def words(text: str) -> list[str]:
    """Split a command line or `Environment=` value into words, resolving quotes and escapes. Raises `ValueError` if a
    quote is not closed.
    """
    found: list[str] = []
    word, quote, is_word, position = "", "", False, 0
    while position < len(text):
        letter = text[position]
        position += 1
        if letter == "\\":
            letter, position = _unescaped(text, position)
            word, is_word = word + letter, True
        elif quote:
            word, quote = (word, "") if letter == quote else (word + letter, quote)
        elif letter in "'\"":
            quote, is_word = letter, True
        elif letter not in _SPACE:
            word, is_word = word + letter, True
        elif is_word:
            found.append(word)
            word, is_word = "", False
    if quote:
        raise ValueError(f"`{text[:80]}` contains an unclosed quote")
    return [*found, word] if is_word else found


def _value(text: str, position: int) -> tuple[str, int]:
    """Parse the value at `position` and return it with the position of the next line. Quotes are recognised only before
    any unquoted text.
    """
    quoted, position = "", _after_blanks(text, position)
    while position < len(text) and (quote := text[position]) in "'\"":
        part, position = _quoted(text, position + 1, quote)
        quoted, position = quoted + part, _after_blanks(text, position)
    plain, kept = "", 0
    while position < len(text) and text[position] not in _LINE_BREAKS:
        letter = text[position]
        position += 1
        if letter == "\\":
            plain += text[position : position + 1].strip(_LINE_BREAKS)
            position, kept = position + 1, len(plain)
        else:
            plain += letter
    return quoted + plain[:kept] + plain[kept:].rstrip(_SPACE), position + 1


def _quoted(text: str, position: int, quote: str) -> tuple[str, int]:
    """Parse the quoted text at `position` and return it with the position after the closing quote."""
    value = ""
    while position < len(text) and text[position] != quote:
        letter = text[position]
        position += 1
        if letter == "\\" and quote == '"' and position < len(text):
            letter = text[position]
            position += 1
            letter = letter if letter in '"\\`$' else "" if letter == "\n" else f"\\{letter}"
        value += letter
    return value, position + 1


def _after_blanks(text: str, position: int) -> int:
    while text[position : position + 1] in (" ", "\t"):
        position += 1
    return position


def _unescaped(text: str, position: int) -> tuple[str, int]:
    """Decode the escape sequence whose backslash precedes `position`, and return the character and the next position.
    Unknown escapes are left unchanged.
    """
    if number := _NUMBER.match(text, position):
        digits, base = (number[4], 8) if number[4] else (number[1] or number[2] or number[3], 16)
        return chr(min(int(digits, base), 0x10FFFF)), number.end()
    letter = text[position : position + 1]
    return _ESCAPED.get(letter, f"\\{letter}"), position + 1


def _end_of_line(text: str, position: int) -> int:
    found = re.compile(f"[{_LINE_BREAKS}]").search(text, position)
    return len(text) if found is None else found.start()


def _ends_in_backslash(line: str) -> bool:
    """Check whether the line ends with an unescaped backslash."""
    return (len(line) - len(line.rstrip("\\"))) % 2 == 1


def _is_utf8(text: str) -> bool:
    return not any("\ud800" <= letter <= "\udfff" for letter in text)
