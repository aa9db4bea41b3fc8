"""The directory for large temporary files: unpacked snapshots, rebuilt points, the directories of drills."""

import os
from collections.abc import Mapping
from pathlib import Path
lazy import tempfile

from backstay.runtime import machine

_IN_MEMORY = Path("/tmp")
"""The usual directory for temporary files, which is in memory on many systems."""


def scratch_place(environment: Mapping[str, str] = os.environ) -> Path:
    """TMPDIR, or else the system's directory for temporary files. If that is /tmp, returns /var/tmp, which is on a disk."""
    configured = Path(environment.get("TMPDIR") or temporary_directory())
    on_disk = machine.scratch_directory()
    is_better = configured == _IN_MEMORY and os.access(on_disk, os.W_OK | os.X_OK)
    return on_disk if is_better else configured


def temporary_directory() -> Path:
    """The system's directory for temporary files, even if it is full: most commands then go on in memory, or never write there."""
    try:
        return Path(tempfile.gettempdir())
    except FileNotFoundError:  # it has written a test file into each usual directory
        tempfile.tempdir = os.environ.get("TMPDIR") or str(_IN_MEMORY)
        return Path(tempfile.tempdir)
