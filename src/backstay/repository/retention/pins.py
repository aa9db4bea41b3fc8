"""Pins, which mark a backup as in use so that it is not pruned while a command is reading it.

    pins/5d1c9f3a77e2b014-42-0c5be1f2a9d34e71        backup 5d1c9f3a77e2b014-42 is in use

A pin is valid for `TTL` after the storage receives it, and a long restore renews its pin before it expires. Pins are
unsigned because a restore has no signing key and a forged pin can delay a deletion by only 15 minutes.

Pruning commits first, then checks for pins, and then deletes. A restore creates its pin first and then checks for prune
commits. At least one of the two therefore detects the other.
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
    """A marker that protects one backup from pruning while it is being read.

    If the pin cannot be written, the restore continues, because a failing disk is often still readable.
    """

    def __init__(self, store: BlobStore, point: str, clock: Clock, entropy: Entropy) -> None:
        self._store, self._point, self._clock, self._entropy = store, point, clock, entropy
        self._name = ""
        self._put_at = clock.now()
        self._put()

    @property
    def is_put(self) -> bool:
        """Whether the pin was written to storage."""
        return bool(self._name)

    def renew(self) -> None:
        """Replace the pin if it is due for renewal. Call this regularly during long operations.

        If the new pin cannot be written, the old pin remains valid until it expires, and a later call retries.
        """
        now = self._clock.now()
        if now - self._put_at >= RENEWED_AFTER or now < self._put_at:
            before = self._name
            self._put()
            if before and before != self._name:
                self._delete(before)

    def remove(self) -> None:
        """Delete the pin when the backup is no longer in use."""
        if self._name:
            self._delete(self._name)

    def _put(self) -> None:
        name = f"{PREFIX}{self._point}-{self._entropy(8).hex()}"
        self._put_at = self._clock.now()
        with contextlib.suppress(errors.BackstayError):  # A restore must also work from read-only storage.
            self._store.put(name, f"{self._put_at.isoformat()}\n".encode())
            self._name = name

    def _delete(self, name: str) -> None:
        with contextlib.suppress(errors.BackstayError):  # The pin expires automatically if it cannot be deleted.
            self._store.delete(name)


@contextlib.contextmanager
def pinned(
    repository: Repository, manifest: Manifest, *, clock: Clock, entropy: Entropy, since: int = 0
) -> Iterator[Pin]:
    """Pin a backup so that it is not pruned while the context is active.

    Once the pin has been written, check that the backup was not pruned after the caller selected it, and raise
    `PointNotFound` if it was. The check is skipped if the pin cannot be written. Pass the sequence number of the newest
    manifest already read as `since`, so that only later manifests are checked.
    """
    pin = Pin(repository.pin_store, manifest.id, clock, entropy)
    try:
        if pin.is_put:
            _require_there(repository, manifest, max(since, manifest.sequence))
        yield pin
    finally:
        pin.remove()


@contextlib.contextmanager
def reserved(
    repository: Repository, manifest: Manifest, since: int = 0, *, clock: Clock | None = None
) -> Iterator[None]:
    """Protect a backup from pruning as `pinned` does, but renew the protection (the pin) in a background thread. Use
    this if the reader does not report progress, or if it waits for user input.
    """
    is_over = threading.Event()
    with pinned(repository, manifest, clock=clock or SystemClock(), entropy=os.urandom, since=since) as pin:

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
    """Convert `ObjectMissing` to `SweptMeanwhile` if the missing file was pruned while it was being read.

    `ObjectMissing` would wrongly suggest corruption. This can happen during a dry run or with read-only access, because
    the backup is then not pinned.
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
    """Return the IDs of the backups that are pinned as in use. Pins dated in the future are included."""
    matches = ((_NAME.fullmatch(blob.name), blob) for blob in store.list(PREFIX))
    return frozenset(match[1] for match, blob in matches if match is not None and now < blob.modified + TTL)


def remove_stale_pins(store: BlobStore, now: datetime) -> int:
    """Delete the pins (markers that a backup is in use) that killed processes left behind and that expired long ago.
    Return the number deleted.
    """
    count = 0
    for blob in store.list(PREFIX):
        if _NAME.fullmatch(blob.name) and blob.modified + 4 * TTL < now:
            with contextlib.suppress(errors.BackstayError):
                store.delete(blob.name)
                count += 1
    return count


def _require_there(repository: Repository, manifest: Manifest, since: int) -> None:
    """Raise `PointNotFound` if the manifests after sequence number `since` show that the backup has been pruned and was
    not reinstated afterwards.
    """
    is_swept = False
    try:
        for later in read_following(repository, manifest.lineage, since):
            if isinstance(later.change, Sweep | Recall) and manifest.sequence in later.change.points:
                is_swept = isinstance(later.change, Sweep)
    except OvertakenError:
        # Some of the later manifests are unavailable, so they cannot show whether the backup was pruned. Look for it in
        # the full list of backups instead.
        is_swept = all(point.id != manifest.id for point in read_catalogue(repository).points)
    except DAMAGE:
        pass
        # Ignore the corruption, because a broken chain of manifests does not mean that the backup was pruned. It was
        # already reported when the user selected the backup.
    if is_swept:
        raise errors.PointNotFound(
            f"backup {manifest.id} had expired and was pruned while this command was running",
            where=repository.store.location,
        )


def _is_swept(repository: Repository, what: str) -> bool:
    """Check whether the error message `what` refers to a data file that was pruned."""
    changes = (manifest.change for lineage in read_catalogue(repository).lineages for manifest in lineage.manifests)
    return any(f"`{name}`" in what for change in changes if isinstance(change, Sweep) for name in change.deleted)
