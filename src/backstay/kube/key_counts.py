"""Counts keys and bytes by directory, from names and sizes alone.

    /registry/pods/default/web      the directory is /registry/pods/default
                                    its nodes: /registry, pods, default

The keys of one directory follow each other, so a path is split into its nodes once for each directory, not once for each key. No
value is read.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol


class Sized(Protocol):
    """A key with the size of its value."""

    @property
    def key(self) -> bytes: ...
    @property
    def size(self) -> int | None: ...


class Directory(NamedTuple):
    """The number and size of all keys directly in one directory. `example` is one of these keys; it shows the resource."""

    path: bytes
    keys: int
    value_bytes: int
    example: bytes


@dataclass(slots=True)
class Branch:
    """A node of the tree: a directory with everything below it, or a key."""

    name: str
    keys: int = 0
    value_bytes: int = 0
    children: dict[str, Branch] = field(default_factory=dict)

    def below(self, name: str) -> Branch:
        """The child with that name; created if it does not exist."""
        child = self.children.get(name)
        if child is None:
            child = self.children[name] = Branch(name)
        return child


def directories(entries: Iterable[Sized]) -> Iterator[Directory]:
    """The directories of `entries`, which are sorted by key.

    A directory appears more than once if the keys of a subdirectory come between its own keys.
    """
    current, keys, size, example = None, 0, 0, b""
    for entry in entries:
        key = entry.key
        directory = key.rpartition(b"/")[0]
        if directory != current:
            if current is not None:
                yield Directory(current, keys, size, example)
            current, keys, size, example = directory, 0, 0, key
        keys += 1
        size += entry.size or 0
    if current is not None:
        yield Directory(current, keys, size, example)


def tree(entries: Iterable[Sized], depth: int) -> Branch:
    """The tree of `entries`, `depth` levels deep. Its nodes are the directories and the keys on these levels."""
    root = Branch("")
    for found in _with_keys(entries, depth):
        path, keys, size = found
        branch = root
        _add(branch, keys, size)
        for segment in _segments(path)[: depth + 1]:
            branch = branch.below(segment)
            _add(branch, keys, size)
    return root


def _add(branch: Branch, keys: int, size: int) -> None:
    branch.keys += keys
    branch.value_bytes += size


def _with_keys(entries: Iterable[Sized], depth: int) -> Iterator[tuple[bytes, int, int]]:
    """One entry for each directory on the lowest level of the tree or deeper, and one for each key in the other directories."""
    current, is_deep, keys, size = None, False, 0, 0
    for entry in entries:
        key = entry.key
        directory = key.rpartition(b"/")[0]
        if directory != current:
            if is_deep and current is not None:
                yield current, keys, size
            current, keys, size = directory, 0, 0
            is_deep = len(_segments(directory)) > depth
        if is_deep:
            keys += 1
            size += entry.size or 0
        else:
            yield key, 1, entry.size or 0
    if is_deep and current is not None:
        yield current, keys, size


def _segments(path: bytes) -> list[str]:
    """`/registry/pods` as `/registry`, `pods`; bytes that are not UTF-8 are escaped."""
    text = path.decode("utf-8", "backslashreplace")
    first, *others = text.removeprefix("/").split("/")
    return [f"/{first}" if text.startswith("/") else first, *others]
