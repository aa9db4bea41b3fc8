"""Count etcd keys and value bytes by directory, without reading the values.

    /registry/pods/default/web      directory: /registry/pods/default
                                    tree nodes: /registry, pods, default

Keys in the same directory are usually adjacent in sort order, so paths are split once per directory instead of once per
key.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol


class Sized(Protocol):
    """An etcd key and the size of its value."""

    @property
    def key(self) -> bytes: ...
    @property
    def size(self) -> int | None: ...


class Directory(NamedTuple):
    """The number and total value size of the keys directly in one directory. `example` is one of the keys, and is used
    to identify the resource type.
    """

    path: bytes
    keys: int
    value_bytes: int
    example: bytes


@dataclass(slots=True)
class Branch:
    """A node in the key tree: either a directory with its descendants, or a single key."""

    name: str
    keys: int = 0
    value_bytes: int = 0
    children: dict[str, Branch] = field(default_factory=dict)

    def below(self, name: str) -> Branch:
        """Return the child with the given name, creating it if necessary."""
        child = self.children.get(name)
        if child is None:
            child = self.children[name] = Branch(name)
        return child


def directories(entries: Iterable[Sized]) -> Iterator[Directory]:
    """Yield the totals for each directory in `entries`, which must be sorted by key.

    A directory is yielded more than once if the keys of a subdirectory sort between its own keys.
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
    """Build a tree of the directories and keys in `entries`, limited to `depth` levels below the first path segment."""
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
    """Yield the path, key count and value size of each entry in the tree.

    Keys in directories within the `depth` limit are yielded individually. Deeper keys are yielded as totals under their
    directory's path.
    """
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
    """Split a path into segments, so that `/registry/pods` becomes `/registry` and `pods`. Invalid UTF-8 bytes are escaped."""
    text = path.decode("utf-8", "backslashreplace")
    first, *others = text.removeprefix("/").split("/")
    return [f"/{first}" if text.startswith("/") else first, *others]
