"""The handler's interface to the process that runs it: sizes, checkpoints, snapshots, threads. `StoreRunner` implements it."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import NamedTuple, Protocol

from backstay.errors import BackstayError


class Sizes(NamedTuple):
    """The size of the store on disk and the part of it that is in use, in bytes."""

    total: int
    in_use: int


@dataclass(frozen=True, slots=True)
class ServedMember:
    """This member, as clients see it."""

    name: str
    client_urls: tuple[str, ...]
    peer_urls: tuple[str, ...]


class Snapshot(NamedTuple):
    """A database file to send: its size in bytes, and its content in pieces of any size."""

    size: int
    pieces: Iterator[bytes]


class Hosting(Protocol):
    """The process that runs the store. Call all methods on the store's thread; they do not block."""

    def require_unchanged(self) -> None:
        """Raise `SourceChanged` if the server serves a backup file, and another process has changed this file."""
        ...

    @property
    def sizes(self) -> Sizes:
        """The size of the store."""
        ...

    def tick(self) -> None:
        """Start a compaction or a checkpoint if one is due. The handler's `tick` calls this."""
        ...

    def in_background(self, work: Callable[[], None]) -> None:
        """Run `work` on another thread. It passes its result back with `Transport.post`."""
        ...

    def defragment(self, done: Callable[[BackstayError | None], None]) -> None:
        """Rewrite the database file. `done` is called on the store's thread: with None, or with the error."""
        ...

    def snapshot(self) -> Callable[[], Snapshot]:
        """Return a function that makes a database file with the present content. That function may take long. Raises `Refused`."""
        ...
