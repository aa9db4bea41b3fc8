"""Streams the content of a running store as one database file: the file of the base, then pages with the newer records.

    new meta pages | unchanged pages of the base | leaves with newer records | branches over all leaves | the other buckets

A file that bbolt writes grows in the same way, so every etcd can read the result. Pages that nothing refers to are free pages.
The file may still contain compacted history, with etcd's marker of an unfinished compaction. The next server that opens the file
finishes the compaction.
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
    """The open file of a base. It can be read even after a checkpoint has replaced the file at its path."""

    def __init__(self, path: Path) -> None:
        self._descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)

    def __del__(self) -> None:
        os.close(self._descriptor)

    def pieces(self, start: int, end: int) -> Iterator[bytes]:
        """The bytes from `start` to `end`. They are read, not mapped, because a page fault on a slow disk would block Python."""
        while start < end and (piece := os.pread(self._descriptor, min(_READ_BYTES, end - start), start)):
            yield piece
            start += len(piece)


class WholeFile(NamedTuple):
    """A database file to send: its size in bytes, and its content in pieces."""

    size: int
    pieces: Iterator[bytes]


class _PageQueue:
    """Pages that wait for a client, in memory that the system gets back as soon as they are sent.

    On the heap, they would stay for good with the thread that has made them: glibc does not shrink the heap of an idle thread.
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
    """Plan a file with the present content of the store; `base` is the file of `store.database`.

    Call it on the store's thread, between two batches. The returned function makes the file, on any thread; it raises
    `JournalStopped` and `FormatError`.
    """
    state, database = store.state, store.database
    addition = plan_addition(state, database)

    def make() -> WholeFile:
        # Wait until everything in the file is durable: a power cut must not undo writes that are in a client's snapshot.
        store.journal.append([])
        new_pages = _PageQueue()
        grown = addition.write(database, new_pages.add)

        def pieces() -> Iterator[bytes]:
            yield grown.meta_pages
            yield from base.pieces(len(grown.meta_pages), database.data_size)
            yield from new_pages.take_all()

        return WholeFile(grown.size, pieces())

    return make
