"""Durable renames within one file system: they replace nothing, and both directories are synced.

recover uses it for manifests and data directories.
"""

import os
from pathlib import Path

from backstay import errors
from backstay.durable import Disk, LocalDisk, translated


def move(source: Path, target: Path, disk: Disk | None = None) -> None:
    """Rename `source` to `target`. Raises `TargetExists`, and a declared error for each error of the operating system.

    The caller makes sure that no other process creates `target` at the same time, because the rename would replace that file.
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
