"""A lock or a leadership of a program. Both clients have the same methods; with `async`, those that wait are awaited."""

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
    """A lock for a `with` block, or for `acquire` and `release`. Each thread needs its own.

    Once it is acquired, other clients see `key`, whose create `revision` rises from holder to holder.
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
        """Give each call of a decorated function its own lock."""
        return type(self)(self._client, self._name, self._value, ttl=self._ttl, wait=self._wait)

    def acquire(self, *, blocking: bool = True, timeout: float | None = None) -> bool:  # used by: programs
        """Wait for the lock, and return whether this program has it. `timeout` replaces the lock's `wait`."""
        seconds = self._wait if timeout is None or timeout < 0 else timeout
        try:
            self._take(seconds if blocking else 0)
        except WaitTimeout:
            return False
        return True

    def release(self) -> None:
        """Give the lock up, if this program has acquired it. It can then be acquired again."""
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
        """Whether this program still holds the lock: in an `if`, or as a condition of `transact`."""
        session = self._candidate.session
        return Held(self._candidate.is_there.message, self._candidate.check, lambda: session.is_known_to_be_gone)

    def __reduce__(self) -> tuple[type[PickledLock], tuple[bytes, int, int]]:
        return PickledLock, (self.key, self.revision, self.lease_id)

    @property
    def is_lost(self) -> bool:
        """Whether the lock was taken away, or may have expired. This asks nobody. Once true, it stays true."""
        return self._candidate.session.is_lost

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until the lock is lost, for at most `timeout` seconds or until the end of the block. Returns `is_lost`."""
        return self._candidate.session.wait_lost(timeout)

    def on_lost(self, callback: Callable[[], object]) -> None:
        """Call `callback` once, on another thread, if the lock is lost before the end of the block."""
        self._candidate.session.on_lost(callback)


class Leadership(Lock):
    """An election that this program has won. It is held and lost like a lock."""

    def proclaim(self, value: Text) -> None:
        """Change the value that the others see. Raises `SessionEnded` if this program is no longer the leader."""
        self._candidate.proclaim(as_bytes(value, "value"))
