"""Represents configuration errors, each with its line number, the problem, the expected value and a suggested fix."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from itertools import islice
lazy import difflib

lazy from backstay.telemetry.redaction import without_credentials

PAGE = "docs/reference/configuration.md"
MOST_LISTED = 12
MOST_COMPARED = 1000
"""The maximum number of candidates to compare when looking for a suggestion. Without a limit, a malicious file could
make the search take minutes.
"""

KeyPath = tuple[str, ...]
"""The path of a key in the TOML document, such as `("clusters", "eu", "tier")`."""


@dataclass(frozen=True, slots=True, order=True)
class Mistake:
    """A configuration error. `line` starts at 1, and `key` is the dotted key path, or empty if the file could not be parsed."""

    line: int
    key: str
    problem: str
    expected: str
    suggestion: str

    def text(self, file: str) -> str:
        """Format the error as a single line with a `FILE:LINE:` prefix that editors can jump to."""
        subject = f"{self.key}: " if self.key else ""
        return f"{file}:{self.line}: {subject}{self.problem}; expected {self.expected}; {self.suggestion}"


class Wrong(Exception):
    """Raised for an invalid configuration value. `DocumentReader` adds the line number and key."""

    def __init__(self, problem: str, expected: str, suggestion: str) -> None:
        super().__init__(problem)
        self.problem = problem
        self.expected = expected
        self.suggestion = suggestion


class Wrongs(Exception):
    """Raised when elements of a list are invalid. `by_index` maps each invalid element's index to its error."""

    def __init__(self, by_index: Mapping[int, Wrong]) -> None:
        super().__init__("several elements are invalid")
        self.by_index = by_index


def element(index: int) -> str:
    """Return the key path component for a list element."""
    return f"[{index}]"


def nearest(word: str, known: Collection[str]) -> str:
    """Return the known word that is closest to `word`, or an empty string if none is similar."""
    word, known = word.lower(), list(islice(known, MOST_COMPARED))
    begun = [candidate for candidate in known if len(word) >= 3 and candidate.startswith(word)]
    if len(begun) == 1:
        return begun[0]
    found = difflib.get_close_matches(word, known, n=3)
    swapped = [candidate for candidate in found if sorted(candidate) == sorted(word)]
    return next(iter([*swapped, *found]), "")


def one_of(known: Collection[str]) -> str:
    """Format the allowed values for the `expected` field of a configuration error."""
    if len(known) > MOST_LISTED:
        return f"one of {', '.join(islice(known, MOST_LISTED))} and {len(known) - MOST_LISTED} more"
    return "one of " + ", ".join(known) if known else "nothing"


def shown(value: object) -> str:
    """Format `value` for an error message, removing credentials and truncating it if it is long."""
    text = without_credentials(repr(value))
    return text if len(text) <= 60 else f"{text[:57]}..."
