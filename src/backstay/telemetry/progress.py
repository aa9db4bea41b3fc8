"""The interface through which other code reports its progress; the command line draws it, tests record it."""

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
"""Sentences for phases whose names are too short to explain them. The names themselves appear in JSON, and must stay."""


def _in_plain_words(phase: str) -> str:
    verb, _, backup = phase.partition(" ")
    return _PLAIN_WORDS.get(phase) or _PLAIN_WORDS.get(f"{verb} BACKUP", phase).replace("BACKUP", backup)


class Progress(Protocol):
    """The progress of one long task, as named phases measured in bytes.

    A phase begins, advances any number of times and ends when the next begins or `finish` is called. Implementations
    must be cheap: `advance` is called once per chunk of about a megabyte, from one thread at a time.
    """

    def begin(self, phase: str, total_bytes: int | None) -> None:
        """A phase starts; `total_bytes` is None if the total is unknown."""
        ...

    def advance(self, done_bytes: int) -> None:
        """`done_bytes` more of the current phase are done."""
        ...

    def finish(self) -> None:
        """The whole task has ended, successfully or not."""
        ...


class SilentProgress:
    """Ignores all progress."""

    def begin(self, phase: str, total_bytes: int | None) -> None:
        """Does nothing."""

    def advance(self, done_bytes: int) -> None:
        """Does nothing."""

    def finish(self) -> None:
        """Does nothing."""


class LoggedProgress:
    """Passes progress on to `inner`, tells each phase as a detail, and logs how long it took."""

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
