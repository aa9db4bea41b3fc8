"""A simple client of etcd, with text or bytes for keys and values.

Thread-safe. Raises the errors of `backstay.errors`, and `TypeError` for a wrong argument.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, AnyStr, Generic, overload

from backstay.client.keys import Keys
from backstay.client.transactions import Condition, bounds
from backstay.client.values import Change, Text, as_bytes, change_of
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.etcd.messages.transactions import Compare
from backstay.etcd.messages.watch import Event
from backstay.etcd.recipes.lock_and_election import DEFAULT_TTL_SECONDS, Mutex, Session
from backstay.etcd.services.watch import Watcher
from backstay.runtime.closeable import Closing


@dataclass(frozen=True, slots=True)
class Lock:
    """A lock that this program holds. With `is_held()` as a condition, a transaction fails if the lock was lost."""

    key: bytes
    revision: int
    lease_id: int

    def is_held(self) -> Condition:
        """The condition that this program still holds the lock."""
        return Compare.create_revision(self.key, "=", self.revision)


class Changes(Closing, Generic[AnyStr], Iterator[Change[AnyStr]]):
    """The changes of a watch, without a gap, also after a restart of the server. The iteration ends only after `close`."""

    def __init__(self, watcher: Watcher, *, is_text: bool) -> None:
        self._watcher, self._is_text = watcher, is_text
        self._waiting: list[Event] = []

    def __next__(self) -> Change[AnyStr]:
        while not self._waiting:
            self._waiting = list(reversed(next(self._watcher).events))
        return change_of(self._waiting.pop(), is_text=self._is_text)

    def close(self) -> None:
        """End the watch; may be called from another thread."""
        self._watcher.cancel()


class Etcd(Keys, Closing):
    """A client of one etcd, or of `backstay serve`. `raw` has every option of every call."""

    def __init__(self, options: ConnectionOptions) -> None:
        self.raw = Client(options)

    @overload
    def watch(self, name: AnyStr, *, since: int = 0) -> Changes[AnyStr]: ...
    @overload
    def watch(self, *, prefix: AnyStr, since: int = 0) -> Changes[AnyStr]: ...
    def watch(self, name: Text | None = None, *, prefix: Text | None = None, since: int = 0) -> Any:
        """Every change from now on, or from revision `since` on.

        The watch has started when this call returns, so it misses no later change.
        """
        first, end = bounds(name, prefix)
        start = since or self.raw.kv.range(first, count_only=True).header.revision + 1
        watcher = self.raw.watch(first, range_end=end, start_revision=start, previous=True)
        return Changes(watcher, is_text=isinstance(name if prefix is None else prefix, str))

    @contextmanager
    def lease(self, *, seconds: int = DEFAULT_TTL_SECONDS) -> Iterator[Session]:
        """A lease for the `with` block. Its keys are deleted after the block, or within `seconds` if the process dies."""
        with Session(self.raw, ttl_seconds=seconds) as session:
            yield session

    @contextmanager
    def lock(self, name: Text, *, seconds: int = DEFAULT_TTL_SECONDS, wait: float | None = None) -> Iterator[Lock]:
        """Hold the lock `name` in the block.

        No other client can hold the lock at the same time, not even with `etcdctl lock`. If this program crashes, etcd releases
        the lock within `seconds`. Waits for the lock for at most `wait` seconds, then raises `DEADLINE_EXCEEDED`.
        """
        with (
            Session(self.raw, ttl_seconds=seconds) as session,
            Mutex(session, as_bytes(name, "key"), wait_seconds=wait) as held,
        ):
            yield Lock(held.key, held.revision, session.lease_id)

    def close(self) -> None:
        """Close the connections."""
        self.raw.close()
