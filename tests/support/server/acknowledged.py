"""A background writer that records acknowledged writes, for checking that they survive a server crash.

Example:

    with writing(client) as writer:
        writer.wait_for(100)
        server.kill()
    assert writer.promised().items() <= held(client).items()
"""

import contextlib
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from backstay.errors import BackstayError
from backstay.etcd import Client
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import retry

WAIT_SECONDS = 60.0


class Writer(threading.Thread):
    """A thread that writes numbered keys until it is stopped. Failed writes are not retried or recorded, because their
    outcome is unknown.
    """

    def __init__(self, client: Client, prefix: str = "written") -> None:
        super().__init__()
        self.refused = 0
        self._prefix = prefix
        self._acknowledged: list[int] = []
        self._client = client
        self._is_over = threading.Event()
        self._moved = threading.Condition()

    def run(self) -> None:
        number = 0
        while not self._is_over.is_set():
            number += 1
            try:
                self._client.kv.put(self._key(number).encode(), b"%d" % number)
            except BackstayError:
                self.refused += 1
                self._is_over.wait(0.01)
                continue
            with self._moved:
                self._acknowledged.append(number)
                self._moved.notify_all()

    def wait_for(self, more: int) -> None:
        """Wait until `more` additional writes have been acknowledged."""
        with self._moved:
            wanted = len(self._acknowledged) + more
            assert self._moved.wait_for(lambda: len(self._acknowledged) >= wanted, timeout=WAIT_SECONDS)

    def stop(self) -> None:
        """Stop writing and wait for any write in progress."""
        self._is_over.set()
        self.join()

    def promised(self) -> dict[str, str]:
        """Return the keys and values of all acknowledged writes."""
        return {self._key(number): str(number) for number in self._acknowledged}

    def _key(self, number: int) -> str:
        return f"{self._prefix}-{number:06}"


@contextlib.contextmanager
def writing(client: Client, prefix: str = "written") -> Iterator[Writer]:
    """Run a `Writer` for the duration of the block."""
    writer = Writer(client, prefix)
    writer.start()
    try:
        yield writer
    finally:
        writer.stop()


def write_entries(client: Client, count: int) -> None:
    """Add `count` WAL entries by writing the key `entries` concurrently, with retries in case of an election."""

    def put(_: int) -> None:
        retry(lambda: client.kv.put(b"entries", b"1"), SystemClock(), on=(BackstayError,), timeout=WAIT_SECONDS)

    with ThreadPoolExecutor(16) as pool:
        list(pool.map(put, range(count)))


def held(client: Client) -> dict[str, str]:
    """Return all keys and values as strings."""
    found = client.kv.range(b"\0", range_end=b"\0")
    return {item.key.decode(): item.value.decode() for item in found.items}
