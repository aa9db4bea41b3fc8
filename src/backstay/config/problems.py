"""Mistakes in a configuration: each with its line, what is wrong, what was expected, and what to write instead."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from itertools import islice
lazy import difflib

lazy from backstay.telemetry.redaction import without_credentials

PAGE = "docs/reference/configuration.md"
MOST_LISTED = 12
MOST_COMPARED = 1000
"""At most this many words are compared to find a suggestion, because a malicious file could make the search take minutes."""

KeyPath = tuple[str, ...]
"""A place in the document: `("clusters", "eu", "tier")`."""


@dataclass(frozen=True, slots=True, order=True)
class Mistake:
    """One mistake. `line` counts from 1. `key` is the dotted key, or empty if the text is not TOML."""

    line: int
    key: str
    problem: str
    expected: str
    suggestion: str

    def text(self, file: str) -> str:
        """The mistake on one line, in the form that editors can jump to."""
        subject = f"{self.key}: " if self.key else ""
        return f"{file}:{self.line}: {subject}{self.problem}; expected {self.expected}; {self.suggestion}"


class Wrong(Exception):
    """A wrong value. `DocumentReader` adds the line and the key."""

    def __init__(self, problem: str, expected: str, suggestion: str) -> None:
        super().__init__(problem)
        self.problem = problem
        self.expected = expected
        self.suggestion = suggestion


class Wrongs(Exception):
    """Several wrong elements of one list, by their index."""

    def __init__(self, by_index: Mapping[int, Wrong]) -> None:
        super().__init__("several elements are invalid")
        self.by_index = by_index


def element(index: int) -> str:
    """The part of a key path that names an element of a list."""
    return f"[{index}]"


def nearest(word: str, known: Collection[str]) -> str:
    """The known word that the user probably meant; empty if no known word is similar."""
    word, known = word.lower(), list(islice(known, MOST_COMPARED))
    begun = [candidate for candidate in known if len(word) >= 3 and candidate.startswith(word)]
    if len(begun) == 1:
        return begun[0]
    found = difflib.get_close_matches(word, known, n=3)
    swapped = [candidate for candidate in found if sorted(candidate) == sorted(word)]
    return next(iter([*swapped, *found]), "")


def one_of(known: Collection[str]) -> str:
    """The known words as a text for the field `expected` of a mistake."""
    if len(known) > MOST_LISTED:
        return f"one of {', '.join(islice(known, MOST_LISTED))} and {len(known) - MOST_LISTED} more"
    return "one of " + ", ".join(known) if known else "nothing"


def shown(value: object) -> str:
    """`value` on one line, cut if it is too long for a message."""
    text = without_credentials(repr(value))
    return text if len(text) <= 60 else f"{text[:57]}..."
