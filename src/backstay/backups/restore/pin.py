"""Keeps a point from deletion while it is read: pins it, and renews the pin whenever the reader reports progress."""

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
    """Pin a point, so that no sweep deletes it. The reader must report to the yielded progress, which renews the pin.

    Raises `PointNotFound` if a sweep has deleted the point since it was chosen. In a read-only storage nothing is pinned.
    """
    with pinned(repository, manifest, clock=clock, entropy=entropy, since=since) as pin:
        yield _Renewing(progress, pin)


class _Renewing:
    """Passes each report on to `progress`, and renews the pin when it is due."""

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
