"""Reads snapshots and data directories for lab grading, regardless of which tool created them. The files are not modified."""

import hashlib
from pathlib import Path

from backstay.errors import BackstayError
from backstay.errors.findings import Severity
from backstay.runtime import file_status
from backstay.snapshot.opened import open_store
from backstay.snapshot.verification_level import Level
from backstay.snapshot.verify import verify
from backstay.sources import Selection, open_direct


def values_of(path: Path) -> dict[str, str]:
    """Return a mapping from each key under `/registry/` to the SHA-256 of its value, in the same format as
    `scene.digests`. Read errors are propagated.
    """
    with open_direct(str(path)) as source:
        return {
            item.key.decode("utf-8", "surrogateescape"): hashlib.sha256(item.value).hexdigest()
            for item in source.items(Selection(b"/registry/"))
        }


def value_in(path: Path, key: str) -> bytes | None:
    """Return the value of `key` in a snapshot or data directory, or None if the key does not exist or the file cannot be read."""
    try:
        with open_direct(str(path)) as source:
            item = source.get(key.encode())
            return item.value if item is not None else None
    except BackstayError, OSError:
        return None


def problem_of(path: Path) -> str:
    """Verify a snapshot file and return the reason for any failure, or an empty string if it is valid."""
    try:
        with open_store(path) as store:
            report = verify(store)
    except (BackstayError, OSError) as problem:
        return str(problem)
    wrong = [finding for finding in report.findings if finding.severity is not Severity.NOTE]
    return "" if report.reached is Level.COHERENT else str(wrong[0]) if wrong else "it failed verification"


def is_untouched(directory: Path) -> bool:
    """Check whether a data directory still contains its database and WAL files."""
    return file_status.is_file(directory / "member/snap/db") and any(
        file_status.glob(directory / "member/wal", "*.wal")
    )
