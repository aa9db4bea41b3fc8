"""Extract keys from text that has been pasted, quoted or retyped from a printout.

    > AGE-SECRET-KEY-1QQQS YQCYQ      quoted in an email, split into groups or across lines
      `age-secret-key-1qqqsyqcy...`       indented, in backticks, in lower case

Lines that start with `#` are comments. Keys of the wrong length are also returned so that the caller can report them.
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
    """A private key found in pasted text. `letters` is the part after a prefix such as `AGE-SECRET-KEY-1`, and `line`
    is the number of the line that contains the prefix.
    """

    letters: str
    line: int


def keys_in(text: str, beginning: str, length: int) -> Iterator[Pasted]:
    """Yield each key in `text` that starts with the prefix `beginning`, ignoring case and skipping comment lines.
    `length` is the expected number of characters after the prefix.
    """
    text = text.replace("\r\n", "\n").replace("\r", "\n")
    for found in re.finditer(re.escape(beginning), text, re.IGNORECASE):
        line_start = text.rfind("\n", 0, found.start()) + 1
        if not text[line_start : found.start()].lstrip(_AROUND).startswith("#"):
            yield Pasted(_letters(text, found.end(), length), text.count("\n", 0, found.start()) + 1)


def age_identities_in(text: str) -> Iterator[tuple[str, int]]:
    """Yield each age private key in `text` in canonical form, with its line number."""
    for letters, line in keys_in(text, AGE_IDENTITY, AGE_LETTERS):
        yield f"{AGE_IDENTITY}{letters.upper()}", line


def ssh_key_in(text: str) -> str:
    """Extract a PEM private key from `text`, removing indentation and email quote markers. Return an empty string if
    there is none.
    """
    found = _PEM.search(text)
    return "" if found is None else "".join(f"{line.strip(_BEFORE_LINES)}\n" for line in found[0].splitlines())


def _letters(text: str, position: int, length: int) -> str:
    """Read a key of `length` alphanumeric characters from `position`, skipping separators. The result is longer if more
    characters follow without a separator.
    """
    letters = ""
    while position < len(text):
        letter = text[position]
        position += 1
        if letter.isalnum():
            letters += letter
        elif len(letters) >= length or letter not in _BETWEEN:
            break
    return letters
