"""A lock or a leadership that a program holds. Both clients have the same methods; with `async`, those that wait are awaited."""

from __future__ import annotations

from collections.abc import Callable

from backstay.client.transactions import Held, PickledLock
from backstay.client.values import Text, as_bytes
from backstay.etcd.recipes.lock_and_election import Candidate


class Lock:
    """A lock that this program has acquired. Other clients see `key`; its create `revision` rises from holder to holder."""

    def __init__(self, candidate: Candidate) -> None:
        self.key, self.revision, self.lease_id = candidate.key, candidate.revision, candidate.session.lease_id
        self._candidate = candidate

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
        """Change the value that the others see. Raises `SESSION_ENDED` if this program is no longer the leader."""
        self._candidate.proclaim(as_bytes(value, "value"))
