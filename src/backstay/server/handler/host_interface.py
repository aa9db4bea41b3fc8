"""The interface through which the handler accesses database sizes, checkpoints, snapshots and background threads. It is
implemented by `StoreRunner`.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import NamedTuple, Protocol

from backstay.errors import BackstayError


class Sizes(NamedTuple):
    """The total and in-use size of the database on disk, in bytes."""

    total: int
    in_use: int


@dataclass(frozen=True, slots=True)
class ServedMember:
    """The name and URLs that this member advertises to clients."""

    name: str
    client_urls: tuple[str, ...]
    peer_urls: tuple[str, ...]


class Snapshot(NamedTuple):
    """A database snapshot to send to a client: its size in bytes, and its content as chunks of arbitrary size."""

    size: int
    pieces: Iterator[bytes]


class Hosting(Protocol):
    """The services that the server process provides to the handler. All methods are non-blocking and must be called on
    the database thread.
    """

    def require_unchanged(self) -> None:
        """Raise `SourceChanged` if the server is serving a backup file that another process has modified."""
        ...

    @property
    def sizes(self) -> Sizes:
        """The total and in-use size of the database."""
        ...

    def tick(self) -> None:
        """Start a compaction or checkpoint if one is due. This is called from the handler's `tick`."""
        ...

    def in_background(self, work: Callable[[], None]) -> None:
        """Run `work` on a background thread. `work` must return its result through `Transport.post`."""
        ...

    def defragment(self, done: Callable[[BackstayError | None], None]) -> None:
        """Rewrite the database file, and then call `done` on the event loop thread with the error, or with None on success."""
        ...

    def snapshot(self) -> Callable[[], Snapshot]:
        """Return a function that builds a snapshot of the current data. The returned function can be slow."""
        ...
