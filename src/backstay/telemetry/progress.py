"""Defines the interface for reporting progress. The CLI displays the progress, and tests record it."""

import logging
import time
from typing import Protocol

lazy from backstay.telemetry.details import log_detail

_log = logging.getLogger(__name__)

_PLAIN_WORDS = {
    "building the file": "building the database file",
    "checking": "checking the database",
    "computing the file": "computing the expected checksum of the restored data",
    "deleting": "deleting any expired backups",
    "hashing": "computing the checksums",
    "hashing BACKUP": "comparing the checksums of BACKUP",
    "merging BACKUP": "checking the keys and revisions of BACKUP",
    "opening BACKUP": "reading the contents of BACKUP",
    "proving": "comparing the result with the stored checksums",
    "reading runs": "reading the backup",
    "reading the tree": "reading the database structure",
    "receiving": "receiving the snapshot",
    "sealing": "encrypting",
}
"""Readable descriptions for terse phase names. The names themselves appear in JSON output and must not change."""


def _in_plain_words(phase: str) -> str:
    verb, _, backup = phase.partition(" ")
    return _PLAIN_WORDS.get(phase) or _PLAIN_WORDS.get(f"{verb} BACKUP", phase).replace("BACKUP", backup)


class Progress(Protocol):
    """Receives progress updates for a long-running task, which consists of named phases measured in bytes.

    A phase ends when the next one begins or when `finish` is called. Implementations must be fast, because `advance`
    may be called for every record. It is called from one thread at a time.
    """

    def begin(self, phase: str, total_bytes: int | None) -> None:
        """Start a new phase. `total_bytes` is None if the total is unknown."""
        ...

    def advance(self, done_bytes: int) -> None:
        """Report that another `done_bytes` bytes of the current phase have been processed."""
        ...

    def finish(self) -> None:
        """Report that the task has finished, whether or not it succeeded."""
        ...


class SilentProgress:
    """A `Progress` implementation that discards all updates."""

    def begin(self, phase: str, total_bytes: int | None) -> None:
        """Ignore the start of a phase."""

    def advance(self, done_bytes: int) -> None:
        """Ignore the progress update."""

    def finish(self) -> None:
        """Ignore the end of the task."""


class LoggedProgress:
    """A wrapper that forwards progress updates to `inner`, announces each phase in verbose output and logs its duration."""

    def __init__(self, inner: Progress) -> None:
        self._inner = inner
        self._phase = ""
        self._started = 0.0
        self._done_bytes = 0

    def begin(self, phase: str, total_bytes: int | None) -> None:
        if phase != self._phase:
            log_detail(f"{_in_plain_words(phase)} ...")
        self._end_phase()
        self._phase = phase
        self._started = time.monotonic()
        self._done_bytes = 0
        self._inner.begin(phase, total_bytes)

    def advance(self, done_bytes: int) -> None:
        self._done_bytes += done_bytes
        self._inner.advance(done_bytes)

    def finish(self) -> None:
        self._end_phase()
        self._inner.finish()

    def _end_phase(self) -> None:
        if self._phase:
            size = f", {self._done_bytes} bytes" if self._done_bytes else ""
            _log.info("%s: finished in %.3f s%s", self._phase, time.monotonic() - self._started, size)
        self._phase = ""
