"""Protect a backup from deletion while it is being read, using a pin that is renewed as the reader reports progress."""

from collections.abc import Iterator
from contextlib import contextmanager

from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import Entropy, Repository
from backstay.repository.retention.pins import Pin, pinned
from backstay.runtime.clock import Clock
from backstay.telemetry import Progress


@contextmanager
def kept_from_deletion(
    repository: Repository, manifest: Manifest, *, clock: Clock, entropy: Entropy, progress: Progress, since: int = 0
) -> Iterator[Progress]:
    """Pin a backup so that it is not pruned. The caller must report to the yielded `Progress`, which renews the pin.

    Raise `PointNotFound` if the backup has already been pruned. Both the pin and this check require writable storage.
    """
    with pinned(repository, manifest, clock=clock, entropy=entropy, since=since) as pin:
        yield _Renewing(progress, pin)


class _Renewing:
    """A `Progress` wrapper that keeps a backup from being pruned while it is read. It forwards each update and, when
    necessary, renews the marker (pin) that protects the backup.
    """

    def __init__(self, progress: Progress, pin: Pin) -> None:
        self._progress, self._pin = progress, pin

    def begin(self, phase: str, total_bytes: int | None) -> None:
        self._pin.renew()
        self._progress.begin(phase, total_bytes)

    def advance(self, done_bytes: int) -> None:
        self._pin.renew()
        self._progress.advance(done_bytes)

    def finish(self) -> None:
        self._progress.finish()
