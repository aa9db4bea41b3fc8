"""Pins: a command that reads a point marks it as in use, so that no sweep deletes it meanwhile.

    pins/5d1c9f3a77e2b014-42-0c5be1f2a9d34e71        point 5d1c9f3a77e2b014-42 is in use

A pin is valid for `TTL` after the storage has received it. A long restore replaces its pin before the pin expires. Pins are not
signed, because a restore has no signing key, and a forged pin can only keep a point for a quarter of an hour. A sweep commits, then
checks for pins, then deletes. A restore creates its pin, then checks for sweeps. So either the sweep finds the pin, or the restore
finds the sweep.
"""

import contextlib
import os
import re
import threading
from collections.abc import Iterator
from datetime import datetime, timedelta

from backstay import errors
from backstay.blobs.interface import BlobStore
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import DAMAGE, read_catalogue
from backstay.repository.lineage.commit import OvertakenError, read_following
from backstay.repository.lineage.maintenance_changes import Recall, Sweep
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import Entropy, Repository
from backstay.runtime.clock import Clock, SystemClock

PREFIX = "pins/"
TTL = timedelta(minutes=15)
RENEWED_AFTER = timedelta(minutes=5)
_NAME = re.compile(rf"pins/({object_names.LINEAGE}-[0-9]{{1,16}})-[0-9a-f]{{16}}")


class Pin:
    """A pin on one point. If the storage refuses the pin, the restore continues, because a failing disk can often still be read."""

    def __init__(self, store: BlobStore, point: str, clock: Clock, entropy: Entropy) -> None:
        self._store, self._point, self._clock, self._entropy = store, point, clock, entropy
        self._name = ""
        self._put_at = clock.now()
        self._put()

    @property
    def is_put(self) -> bool:
        """Whether the storage has the pin."""
        return bool(self._name)

    def renew(self) -> None:
        """Replace the pin if it is some minutes old. Call this regularly during long work.

        If the storage refuses the new pin, the old pin stays valid until it expires, and a later call tries again.
        """
        now = self._clock.now()
        if now - self._put_at >= RENEWED_AFTER or now < self._put_at:
            before = self._name
            self._put()
            if before and before != self._name:
                self._delete(before)

    def remove(self) -> None:
        """Delete the pin, because the point is no longer in use."""
        if self._name:
            self._delete(self._name)

    def _put(self) -> None:
        name = f"{PREFIX}{self._point}-{self._entropy(8).hex()}"
        self._put_at = self._clock.now()
        with contextlib.suppress(errors.BackstayError):  # a restore must work from read-only storage too
            self._store.put(name, f"{self._put_at.isoformat()}\n".encode())
            self._name = name

    def _delete(self, name: str) -> None:
        with contextlib.suppress(errors.BackstayError):  # the pin expires by itself
            self._store.delete(name)


@contextlib.contextmanager
def pinned(
    repository: Repository, manifest: Manifest, *, clock: Clock, entropy: Entropy, since: int = 0
) -> Iterator[Pin]:
    """Pin a point while the block reads it. Raises `PointNotFound` if a sweep has deleted the point since it was chosen.

    `since` is the sequence of the newest manifest that the caller had read when it chose the point. Only later manifests are read.
    """
    pin = Pin(repository.pin_store, manifest.id, clock, entropy)
    try:
        if pin.is_put:
            _require_there(repository, manifest, max(since, manifest.sequence))
        yield pin
    finally:
        pin.remove()


@contextlib.contextmanager
def reserved(repository: Repository, manifest: Manifest, since: int = 0) -> Iterator[None]:
    """Like `pinned`, with a thread that renews the pin. For a reader that reports no progress, or waits for a person."""
    is_over = threading.Event()
    with pinned(repository, manifest, clock=SystemClock(), entropy=os.urandom, since=since) as pin:

        def renew() -> None:
            while not is_over.wait(RENEWED_AFTER.total_seconds() / 2):
                pin.renew()

        thread = threading.Thread(target=renew, name="backstay-pin", daemon=True)
        thread.start()
        try:
            yield
        finally:
            is_over.set()
            thread.join()


@contextlib.contextmanager
def explaining_sweeps(repository: Repository) -> Iterator[None]:
    """Raise `SweptMeanwhile` instead of `ObjectMissing` if a sweep deletes what the block reads.

    `ObjectMissing` would suggest damage. A dry run has no pin, and neither has a reader who may not write.
    """
    try:
        yield
    except errors.ObjectMissing as problem:
        if not _is_swept(repository, problem.what):
            raise
        raise errors.SweptMeanwhile(
            "a file that this command needed was deleted while expired backups were being pruned",
            where=repository.store.location,
            why=problem.what,
        ) from problem


def pinned_points(store: BlobStore, now: datetime) -> frozenset[str]:
    """The ids of the points that are in use. A pin with a time in the future counts too."""
    matches = ((_NAME.fullmatch(blob.name), blob) for blob in store.list(PREFIX))
    return frozenset(match[1] for match, blob in matches if match is not None and now < blob.modified + TTL)


def remove_stale_pins(store: BlobStore, now: datetime) -> int:
    """Delete pins that expired long ago, left by killed processes. Returns how many."""
    count = 0
    for blob in store.list(PREFIX):
        if _NAME.fullmatch(blob.name) and blob.modified + 4 * TTL < now:
            with contextlib.suppress(errors.BackstayError):
                store.delete(blob.name)
                count += 1
    return count


def _require_there(repository: Repository, manifest: Manifest, since: int) -> None:
    """Raise `PointNotFound` if a sweep after number `since` names the point and no recall followed."""
    is_swept = False
    try:
        for later in read_following(repository, manifest.lineage, since):
            if isinstance(later.change, Sweep | Recall) and manifest.sequence in later.change.points:
                is_swept = isinstance(later.change, Sweep)
    except OvertakenError:
        # The manifests after the point are incomplete. Only the whole catalogue shows whether the point still exists.
        is_swept = all(point.id != manifest.id for point in read_catalogue(repository).points)
    except DAMAGE:
        pass
        # A damaged chain does not prove a sweep. The damage was reported when the user chose the point.
    if is_swept:
        raise errors.PointNotFound(
            f"backup {manifest.id} had expired and was pruned while this command was running",
            where=repository.store.location,
        )


def _is_swept(repository: Repository, what: str) -> bool:
    """Whether `what` names a run that some sweep has removed."""
    changes = (manifest.change for lineage in read_catalogue(repository).lineages for manifest in lineage.manifests)
    return any(f"`{name}`" in what for change in changes if isinstance(change, Sweep) for name in change.deleted)
