"""Streams the running server's data as a single database file, consisting of the base file followed by pages with the
newer records.

    new meta pages | unchanged base pages | leaves with newer records | branches over all leaves | other buckets

bbolt extends its files in the same way, so every etcd release can read the result. Unreferenced pages are free pages.
The file may still contain compacted history, together with etcd's marker for an unfinished compaction. The next server
to open the file completes the compaction.
"""

import mmap
import os
from collections import deque
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from backstay.durable import Buffers
from backstay.store.durable.base_extension import plan_addition
from backstay.store.durable.open import DurableStore

_READ_BYTES = 1 << 20


class BaseFile:
    """An open handle to the base database file. It remains readable even after a checkpoint has replaced the file on disk."""

    def __init__(self, path: Path) -> None:
        self._descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)

    def __del__(self) -> None:
        os.close(self._descriptor)

    def pieces(self, start: int, end: int) -> Iterator[bytes]:
        """Yield the bytes from `start` to `end` in chunks. This uses `pread` instead of a memory map because a page
        fault on a slow disk would block the interpreter.
        """
        while start < end and (piece := os.pread(self._descriptor, min(_READ_BYTES, end - start), start)):
            yield piece
            start += len(piece)


class WholeFile(NamedTuple):
    """A database file to stream to a client: its size in bytes and an iterator over its chunks."""

    size: int
    pieces: Iterator[bytes]


class _PageQueue:
    """A queue of pages waiting to be sent to a client. It uses anonymous memory maps, which are returned to the OS as
    soon as the pages are sent.

    Heap memory would remain allocated to the thread that created the pages, because glibc does not shrink the heap of
    an idle thread.
    """

    def __init__(self) -> None:
        self._pieces: deque[mmap.mmap] = deque()

    def add(self, buffers: Buffers) -> None:
        if data := b"".join(buffers):
            self._pieces.append(mmap.mmap(-1, len(data), flags=mmap.MAP_PRIVATE))
            self._pieces[-1].write(data)

    def take_all(self) -> Iterator[bytes]:
        while self._pieces:
            with self._pieces.popleft() as piece:
                data = piece[:]
            yield data


def plan_whole_file(store: DurableStore, base: BaseFile) -> Callable[[], WholeFile]:
    """Prepare a snapshot of the server's current data. `base` is the open file behind `store.database`.

    This must be called on the storage thread, between request batches. The returned function builds the snapshot and
    can run on any thread. It may raise `JournalStopped` or `FormatError`.
    """
    state, database = store.state, store.database
    addition = plan_addition(state, database)

    def make() -> WholeFile:
        # Wait until all writes in the snapshot are on disk. Otherwise, after a power failure, the client's snapshot
        # could contain writes that the server has lost.
        store.journal.append([])
        new_pages = _PageQueue()
        grown = addition.write(database, new_pages.add)

        def pieces() -> Iterator[bytes]:
            yield grown.meta_pages
            yield from base.pieces(len(grown.meta_pages), database.data_size)
            yield from new_pages.take_all()

        return WholeFile(grown.size, pieces())

    return make
