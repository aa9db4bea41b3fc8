"""Distributed locks and leader election. The synchronous and asynchronous clients have the same methods; in the latter,
blocking methods are awaited.
"""

from collections.abc import Callable
from contextlib import ContextDecorator
from typing import Self

from backstay import errors
from backstay.client.transactions import Held, PickledLock
from backstay.client.values import Text, as_bytes
from backstay.etcd.client import Client
from backstay.etcd.recipes.lock_and_election import Candidate, WaitTimeout
from backstay.etcd.recipes.session import Session


class Lock(ContextDecorator):
    """A distributed lock, used as a context manager or through `acquire` and `release`. Each thread needs its own
    instance.

    While the lock is held, other clients can see its `key`. The key's create `revision` increases with each successive
    holder.
    """

    def __init__(self, client: Client, name: bytes, value: bytes = b"", *, ttl: int, wait: float | None) -> None:
        self._client = client
        self._name = name
        self._value = value
        self._ttl = ttl
        self._wait = wait
        self._winner: Candidate | None = None
        self._is_in_use = False

    def __enter__(self) -> Self:
        self._take(self._wait)
        return self

    def __exit__(self, *problem: object) -> None:
        self.release()

    def _recreate_cm(self) -> Self:  # used by: contextlib
        """Return a new lock for each call to a decorated function."""
        return type(self)(self._client, self._name, self._value, ttl=self._ttl, wait=self._wait)

    def acquire(self, *, blocking: bool = True, timeout: float | None = None) -> bool:  # used by: programs
        """Wait for the lock and return whether it was acquired. `timeout` overrides the lock's `wait` setting."""
        seconds = self._wait if timeout is None or timeout < 0 else timeout
        try:
            self._take(seconds if blocking else 0)
        except WaitTimeout:
            return False
        return True

    def release(self) -> None:
        """Release the lock if it is held. It can then be acquired again."""
        if self._is_in_use and self._winner is not None:
            self._is_in_use = False
            self._winner.session.close()

    def _take(self, wait: float | None) -> None:
        if self._is_in_use:
            raise errors.Usage(
                "this lock object is already in use",
                next_step="release the lock first, or call lock() again to create a new lock object",
            )
        self._is_in_use = True
        self._winner = None
        session = Session(self._client, ttl_seconds=self._ttl)
        try:
            session.begin()
            candidate = Candidate(session, self._name)
            candidate.enter(self._value, wait_seconds=wait)
        except BaseException:
            self._is_in_use = False
            session.close()
            raise
        self._winner = candidate
        self.key = candidate.key
        self.revision = candidate.revision
        self.lease_id = session.lease_id

    @property
    def _candidate(self) -> Candidate:
        if self._winner is None:
            raise errors.Usage("the lock has not been acquired", next_step="use a `with` block, or call acquire()")
        return self._winner

    def is_held(self) -> Held:  # used by: programs
        """Return a condition that is true while this client holds the lock. It can be used in an `if` statement or
        passed to `transact`.
        """
        session = self._candidate.session
        return Held(self._candidate.is_there.message, self._candidate.check, lambda: session.is_known_to_be_gone)

    def __reduce__(self) -> tuple[type[PickledLock], tuple[bytes, int, int]]:
        return PickledLock, (self.key, self.revision, self.lease_id)

    @property
    def is_lost(self) -> bool:
        """Whether the lock has been revoked or may have expired. This does not contact etcd, and once true it stays true."""
        return self._candidate.session.is_lost

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until the lock is lost, the `with` block ends or `timeout` seconds elapse. Return `is_lost`."""
        return self._candidate.session.wait_lost(timeout)

    def on_lost(self, callback: Callable[[], object]) -> None:
        """Register `callback` to be called once, in another thread, if the lock is lost before the `with` block ends."""
        self._candidate.session.on_lost(callback)


class Leadership(Lock):
    """The leadership of an election, which is held and lost in the same way as a lock."""

    def proclaim(self, value: Text) -> None:
        """Update the leader's published value. Raise `SessionEnded` if this client is no longer the leader."""
        self._candidate.proclaim(as_bytes(value, "value"))
