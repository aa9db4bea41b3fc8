"""Progress display for listings and searches whose total size is unknown.

* `watched` shows how much data has been read.
* `awaited` shows progress only while the next item is slow to arrive.
"""

import itertools
import threading
from collections.abc import Iterable, Iterator

from backstay.cli.output.reporter import WAIT_SECONDS, Reporting
lazy from backstay.kube.values import KubernetesObject
lazy from backstay.telemetry.progress import Progress

_STEP = 1 << 20
_BEGINS_AT = 8 << 20
"""The number of bytes to read before showing the progress bar. Smaller reads finish too quickly to need one."""


def watched(every: Iterable[KubernetesObject], reporting: Reporting, phase: str) -> Iterator[KubernetesObject]:
    """Yield the given objects, showing a progress bar while they are read."""
    progress: Progress | None = None
    done = 0
    every = iter(every)
    with reporting.waiting(phase):  # Reading the first object from a large file can take a long time.
        first = list(itertools.islice(every, 1))
    try:
        for obj in itertools.chain(first, every):
            done += obj.size
            if progress is None and done >= _BEGINS_AT:
                progress = reporting.watch()
                progress.begin(phase, None)
            if progress is not None and done >= _STEP:
                progress.advance(done)
                done = 0
            yield obj
    finally:
        if progress is not None:
            progress.finish()


def awaited[Item](found: Iterable[Item], reporting: Reporting, phase: str) -> Iterator[Item]:
    """Yield the items in `found`, showing a progress indicator for `phase` whenever the next item takes more than a second."""
    waiting = _Waiting(reporting, phase)
    try:
        for item in found:
            waiting.pause()
            yield item
            waiting.resume()
    finally:
        waiting.end()


class _Waiting:
    """Displays progress from a background thread while the main thread is busy."""

    def __init__(self, reporting: Reporting, phase: str) -> None:
        self._reporting, self._phase = reporting, phase
        self._lock = threading.Lock()
        self._ended = threading.Event()
        self._progress: Progress | None = None
        self._checks_left = 2
        """The number of polls remaining before progress is shown, or 0 while the display is paused."""
        self._thread = threading.Thread(target=self._check, daemon=True)
        self._thread.start()

    def pause(self) -> None:
        with self._lock:
            self._checks_left = 0
            self._clear()

    def resume(self) -> None:
        self._checks_left = 2

    def end(self) -> None:
        self._ended.set()
        self._thread.join()
        self._clear()

    def _check(self) -> None:
        while not self._ended.wait(WAIT_SECONDS / 2):
            with self._lock:
                if self._checks_left > 1:
                    self._checks_left -= 1
                elif self._checks_left and self._progress is None:
                    self._progress = self._reporting.watch()
                    self._progress.begin(self._phase, None)

    def _clear(self) -> None:
        if self._progress is not None:
            self._progress.finish()
            self._progress = None
