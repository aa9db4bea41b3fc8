"""The singular or the plural of a word, for a number in a message, and lists of words."""

from collections.abc import Iterable


def plural(count: int, one: str, several: str = "") -> str:
    """The form of a word that fits `count`. The default of `several` is `one` with an s."""
    return one if count == 1 else several or f"{one}s"


def counted(count: int, one: str, several: str = "") -> str:
    """A number with its noun, such as `1 key` or `2 entries`."""
    return f"{count} {plural(count, one, several)}"


def named_repositories(names: Iterable[str]) -> str:
    """Name repositories in a sentence, such as `repository far` or `repositories near and far`."""
    listed = list(names)
    return f"{plural(len(listed), 'repository', 'repositories')} {enumerated(listed)}"


def enumerated(words: Iterable[str]) -> str:
    """Words in a sentence, such as `near, far and files`."""
    listed = list(words)
    return " and ".join(filter(None, (", ".join(listed[:-1]), *listed[-1:])))
