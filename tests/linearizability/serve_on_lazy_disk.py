"""`backstay serve` on a disk that keeps nothing before it is told to: a kill is then a power cut. A program of its own.

    python -m tests.linearizability.serve_on_lazy_disk serve --data-dir ...

What is written to the log stays in this process until the sync that belongs to it, which takes its time. So whatever is told
to anybody too early - an answer, a read of a fresh write, an event of a watch - was told of something that is lost.

Every range, deletion and batch of events with several keys counts as large here. It is read one key at a time, between the writes
of other clients.
"""

import sys
import time
from typing import ClassVar

from backstay.cli.app import run
from backstay.server import startup
from backstay.server.calls import inbox
from backstay.server.handler import long_reads
from backstay.store import range_slices, state
from backstay.store.durable import LocalStoreDisk
from backstay.store.watch import hub

SYNC_SECONDS = 0.004


class LazyDisk(LocalStoreDisk):
    """Holds what is written until somebody waits for it."""

    _held: ClassVar[dict[int, list[tuple[bytes, int]]]] = {}

    def write_at(self, descriptor: int, data: bytes, offset: int) -> None:
        self._held.setdefault(descriptor, []).append((bytes(data), offset))

    def sync(self, descriptor: int) -> None:
        self._flush(descriptor)
        super().sync(descriptor)

    def sync_data(self, descriptor: int) -> None:
        self._flush(descriptor)
        super().sync_data(descriptor)

    def _flush(self, descriptor: int) -> None:
        time.sleep(SYNC_SECONDS)
        for data, offset in self._held.pop(descriptor, ()):
            super().write_at(descriptor, data, offset)


if __name__ == "__main__":
    startup.LocalStoreDisk = LazyDisk  # type: ignore[misc]
    long_reads.MANY_KEYS = range_slices.SLICE_KEYS = hub.MANY_EVENTS = state.MANY_RECORDS = 1
    inbox.JOINED_AT_ONCE_BYTES = 100
    sys.exit(run(sys.argv[1:]))
