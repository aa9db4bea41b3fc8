"""The directory for large temporary files: unpacked snapshots, rebuilt points, the directories of drills."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

_IN_MEMORY, _ON_DISK = Path("/tmp"), Path("/var/tmp")
"""The usual directory for temporary files, which is in memory on many systems; and the usual directory for large files."""


def scratch_place(environment: Mapping[str, str] = os.environ) -> Path:
    """TMPDIR, or else the system's directory for temporary files. If that is /tmp, returns /var/tmp, which is on a disk."""
    import tempfile  # most commands create no temporary files

    said = Path(environment.get("TMPDIR") or tempfile.gettempdir())
    is_better = said == _IN_MEMORY and os.access(_ON_DISK, os.W_OK | os.X_OK)
    return _ON_DISK if is_better else said
