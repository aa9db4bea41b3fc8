"""Helpers for pluralising words and formatting lists in messages."""

from collections.abc import Iterable


def plural(count: int, one: str, several: str = "") -> str:
    """Return the singular or plural form that matches `count`. `several` defaults to `one` with an "s" appended."""
    return one if count == 1 else several or f"{one}s"


def counted(count: int, one: str, several: str = "") -> str:
    """Format a count with its noun, such as `1 key` or `2 entries`."""
    return f"{count} {plural(count, one, several)}"


def named_repositories(names: Iterable[str]) -> str:
    """Format repository names for use in a sentence, such as `repository far` or `repositories near and far`."""
    listed = list(names)
    return f"{plural(len(listed), 'repository', 'repositories')} {enumerated(listed)}"


def enumerated(words: Iterable[str]) -> str:
    """Join words for use in a sentence, such as `near, far and files`."""
    listed = list(words)
    return " and ".join(filter(None, (", ".join(listed[:-1]), *listed[-1:])))
