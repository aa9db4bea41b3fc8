"""The maintenance lease, which a host must hold to merge data files or prune backups.

A lease consists of numbered objects that are never overwritten:

    gc/0000000000000007/00000000       lease 7, acquired by the host that created this object
    gc/0000000000000007/00000003       third renewal; the earlier objects are deleted
    gc/0000000000000007/released       released by its holder
    gc/0000000000000007/broken         revoked by `retention break-lease`

A lease expires `TTL` after its newest object was stored, according to the storage backend's clock. Another host may
then acquire the next number, so a crashed holder does not block maintenance. Before each batch of deletions, the holder
checks that its number is still the highest. The lease only avoids duplicate work: safety is ensured by the order of
commits and does not depend on clocks.
"""

import contextlib
import re
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta

from backstay import errors
from backstay.blobs.interface import Blob, BlobStore
from backstay.errors.suggest import OWN, suggest
from backstay.repository.lineage.commit import put_once
from backstay.repository.retention.reserved_space import with_room
from backstay.runtime.clock import Clock

PREFIX = "gc/"
TTL = timedelta(seconds=60)
RENEWED_AFTER = timedelta(seconds=20)
_OBJECT = re.compile(r"gc/([0-9]{16})/([0-9]{8}|released|broken)")
_ENDED = ("released", "broken")
_KEPT = 20
_KEPT_FOR = timedelta(days=30)


@dataclass(frozen=True, slots=True)
class LeaseState:
    """The state of the newest lease on the repository's maintenance lock. `number` is 0 if the repository has never had
    a lease, and `seen` is the time at which the lease was last acquired, renewed or ended.

    `ended` records how the lease was ended: either "released" or "broken". It is empty if the lease was not ended
    explicitly.
    """

    number: int
    ended: str
    seen: datetime | None

    def is_held(self, now: datetime) -> bool:
        """Check whether a host holds the lease at `now`."""
        return bool(self.number) and not self.ended and self.seen is not None and now < self.seen + TTL


class MaintenanceLease:
    """A maintenance lease held by this process. Use `maintaining` to acquire one."""

    def __init__(self, store: BlobStore, number: int, clock: Clock) -> None:
        self.number = number
        ahead = clock.now() - store.stat(_name(number, "00000000")).modified
        # Ignore small differences, because storage backends round timestamps to seconds and requests take time.
        self._ahead = ahead if ahead > TTL else timedelta(0)
        self._store, self._clock = store, clock
        self._beat = 0
        self._renewed = clock.now()

    def now(self) -> datetime:
        """Return the current time according to this host, or according to the storage backend if the host's clock is
        more than `TTL` ahead.

        Object timestamps come from the storage backend, so a host clock that is ahead would make objects appear older
        than they are.
        """
        return self._clock.now() - self._ahead

    def check(self) -> None:
        """Renew the lease if a renewal is due. Raises `LeaseLost` if this process no longer holds it."""
        state = lease_state(self._store)
        if state.number != self.number or state.ended:
            raise errors.LeaseLost(
                f"the command was aborted because this host lost its repository lock (maintenance lease {self.number})",
                where=self._store.location,
                why="the lock was removed with `backstay retention break-lease`"
                if state.ended == "broken"
                else f"another host acquired the lock (maintenance lease {state.number})",
            )
        now = self._clock.now()
        if now - self._renewed >= RENEWED_AFTER or now < self._renewed:
            self._beat += 1
            with_room(
                self._store, lambda: put_once(self._store, _name(self.number, f"{self._beat:08d}"), _content(now))
            )
            self._delete(_name(self.number, f"{self._beat - 1:08d}"))
            self._renewed = now

    def release(self) -> None:
        put_once(self._store, _name(self.number, "released"), _content(self._clock.now()))

    def _delete(self, name: str) -> None:
        with contextlib.suppress(errors.BackstayError):  # A leftover lease object is harmless.
            self._store.delete(name)


@contextlib.contextmanager
def maintaining(store: BlobStore, clock: Clock) -> Iterator[MaintenanceLease]:
    """Hold the maintenance lease while the context is active. Raises `LeaseHeld` if another host holds it."""
    state = lease_state(store)
    if state.is_held(clock.now()):
        raise _held(store, state.number)
    number = state.number + 1
    try:
        with_room(store, lambda: store.put(_name(number, "00000000"), _content(clock.now())))
    except errors.BlobExists as problem:
        raise _held(store, number) from problem
    lease = MaintenanceLease(store, number, clock)
    _forget(store, number, clock.now())
    try:
        yield lease
    finally:
        # Release the lease even after a failure so that the next host does not have to wait. If releasing fails, the
        # lease eventually expires.
        with contextlib.suppress(errors.BackstayError):
            lease.release()


def lease_state(store: BlobStore) -> LeaseState:
    """Return the state of the newest maintenance lease."""
    found = _objects(store)
    number = max((lease_number for lease_number, _, _ in found), default=0)
    own = [(word, blob) for lease_number, word, blob in found if lease_number == number]
    ended = next((word for word, _ in own if word in _ENDED), "")
    return LeaseState(number, ended, max((blob.modified for _, blob in own), default=None))


def break_lease(store: BlobStore, number: int, *, now: datetime) -> None:
    """Forcibly end another host's maintenance lease. Raises `LeaseLost` if lease `number` has already ended or is not
    the newest.
    """
    state = lease_state(store)
    if state.number != number or state.ended:
        why = (
            f"the most recent lock is number {state.number}"
            if state.number
            else "this repository has never been locked"
        )
        why += ", which has already been released" if state.ended else ""
        raise errors.LeaseLost(
            f"maintenance lock {number} is not held on this repository",
            where=store.location,
            why=why,
            next_step="no action is needed because the repository is not locked"
            if state.ended or not state.number
            else f"to remove the current lock, specify number {state.number}",
        )
    put_once(store, _name(number, "broken"), _content(now))


def _held(store: BlobStore, number: int) -> errors.BackstayError:
    end = suggest(OWN, "backstay retention break-lease {} {}", store.location, number)
    return errors.LeaseHeld(
        f"another process has locked the repository (maintenance lease {number}) to prune old backups or merge their "
        "data files",
        where=store.location,
        next_step=f"wait a minute and try again. If you cannot wait, remove the lock with `{end}`, which aborts the "
        "other process's work",
    )


def _objects(store: BlobStore) -> list[tuple[int, str, Blob]]:
    matches = ((_OBJECT.fullmatch(blob.name), blob) for blob in store.list(PREFIX))
    return [(int(match[1]), match[2], blob) for match, blob in matches if match is not None]


def _forget(store: BlobStore, number: int, now: datetime) -> None:
    """Delete the objects of old leases, always keeping the most recent leases."""
    for lease_number, _, blob in _objects(store):
        if lease_number < number - _KEPT and blob.modified < now - _KEPT_FOR:
            with contextlib.suppress(errors.BackstayError):
                store.delete(blob.name)


def _name(number: int, word: str) -> str:
    return f"{PREFIX}{number:016d}/{word}"


def _content(now: datetime) -> bytes:
    return f"{now.isoformat()}\n".encode()
