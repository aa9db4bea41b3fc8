"""Choose the directory for large temporary files, such as unpacked snapshots, rebuilt backups and the data directories
of restore tests.
"""

import os
from collections.abc import Mapping
from pathlib import Path
lazy import tempfile

from backstay.runtime import machine

_IN_MEMORY = Path("/tmp")
"""The default temporary directory, which is memory-backed on many systems."""


def scratch_place(environment: Mapping[str, str] = os.environ) -> Path:
    """Return `TMPDIR` or the system's temporary directory. If that is /tmp, prefer /var/tmp, which is on disk."""
    configured = Path(environment.get("TMPDIR") or temporary_directory())
    on_disk = machine.scratch_directory()
    is_better = configured == _IN_MEMORY and os.access(on_disk, os.W_OK | os.X_OK)
    return on_disk if is_better else configured


def temporary_directory() -> Path:
    """Return the system's temporary directory even if it is full, because most commands can fall back to memory or do
    not write there.
    """
    try:
        return Path(tempfile.gettempdir())
    except FileNotFoundError:  # `gettempdir` could not write a test file to any of the candidate directories.
        tempfile.tempdir = os.environ.get("TMPDIR") or str(_IN_MEMORY)
        return Path(tempfile.tempdir)
