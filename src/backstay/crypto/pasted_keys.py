"""Finds keys in text that people have pasted, quoted, printed or typed from paper.

    > AGE-SECRET-KEY-1QQQS YQCYQ      quoted in a mail, in groups, over several lines
      `age-secret-key-1qqqsyqcy...`       indented, between backticks, in lower case

A line that begins with `#` is a comment. A key with too few or too many letters is returned too, so that the caller can report it.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

AGE_IDENTITY, AGE_LETTERS = "AGE-SECRET-KEY-1", 58
SIGNING_KEY, SIGNING_DIGITS = "BACKSTAY-SIGNING-KEY-", 64
_AROUND = " \t>|*-`'\""
_BEFORE_LINES = " \t>|"
_BETWEEN = f"{_AROUND}\r\n"
_PEM = re.compile(r"-----BEGIN (?:[A-Z0-9]+ )*PRIVATE KEY-----(?:.*?-----END [A-Z0-9 ]+-----)?", re.DOTALL)


class Pasted(NamedTuple):
    """The letters of a key after a beginning such as `AGE-SECRET-KEY-1`, and the number of the line with this beginning."""

    letters: str
    line: int


def keys_in(text: str, beginning: str, length: int) -> Iterator[Pasted]:
    """Every key that begins with `beginning`, in capitals or not, and should have `length` more letters."""
    text = text.replace("\r\n", "\n").replace("\r", "\n")
    for found in re.finditer(re.escape(beginning), text, re.IGNORECASE):
        line_start = text.rfind("\n", 0, found.start()) + 1
        if not text[line_start : found.start()].lstrip(_AROUND).startswith("#"):
            yield Pasted(_letters(text, found.end(), length), text.count("\n", 0, found.start()) + 1)


def age_identities_in(text: str) -> Iterator[tuple[str, int]]:
    """Every secret key of age as age writes it, with its line."""
    for letters, line in keys_in(text, AGE_IDENTITY, AGE_LETTERS):
        yield f"{AGE_IDENTITY}{letters.upper()}", line


def ssh_key_in(text: str) -> str:
    """The private key in PEM, without the text around it and without quotation marks before its lines; empty if there is none."""
    found = _PEM.search(text)
    return "" if found is None else "".join(f"{line.strip(_BEFORE_LINES)}\n" for line in found[0].splitlines())


def _letters(text: str, position: int, length: int) -> str:
    """The first `length` letters and digits from `position` on, even with gaps, and more of them if they follow without a gap."""
    letters = ""
    while position < len(text):
        letter = text[position]
        position += 1
        if letter.isalnum():
            letters += letter
        elif len(letters) >= length or letter not in _BETWEEN:
            break
    return letters
