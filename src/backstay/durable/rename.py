"""Durable renames within a file system. An existing target is not replaced, and both directories are synced.

`recover` uses this to move manifests and data directories.
"""

import os
from pathlib import Path

from backstay import errors
from backstay.durable import Disk, LocalDisk, translated


def move(source: Path, target: Path, disk: Disk | None = None) -> None:
    """Rename `source` to `target`. Raise `TargetExists` if `target` exists, and convert OS errors to backstay errors.

    The caller must ensure that no other process creates `target` concurrently, because the rename would overwrite it.
    """
    disk = disk or LocalDisk()
    if os.path.lexists(target):
        raise errors.TargetExists(
            f"cannot move `{source}` to `{target}` because the target already exists",
            where=str(target),
            next_step=f"rename the existing `{target}`",
        )
    with translated(target):
        os.rename(source, target)
        disk.sync_directory(target.parent)
        if source.parent != target.parent:
            disk.sync_directory(source.parent)
