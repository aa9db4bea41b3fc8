"""Removes what must not stay on a host: plain data of killed commands, and the expired files of `kube restore`."""

import time
from contextlib import suppress
from datetime import timedelta
from pathlib import Path

from backstay.durable import remove_leftovers, scratch_place
from backstay.durable.state_directory import StateDirectory
from backstay.resolve.legacy_history import remove_expired
from backstay.resolve.repositories import Access
from backstay.runtime import file_status

UNDO_KEPT_FOR = timedelta(days=30)
"""An undo file has plain Secrets. But it may be their only copy, so a person gets time to notice a wrong restore."""


def clean_host(access: Access, scratch: Path) -> None:
    """The cleanup of every run. A killed command of a person may have used another directory than `scratch`."""
    restores = StateDirectory(access.state_directory).kube_restore
    for directory in dict.fromkeys((scratch, scratch_place(access.environment), restores)):
        remove_leftovers(directory)
    remove_old_restore_files(restores)


def remove_old_restore_files(directory: Path) -> None:
    """Remove the undo files that are older than `UNDO_KEPT_FOR`, and the expired snapshots of 0.7.0."""
    remove_expired(directory)
    with suppress(OSError):
        for file in file_status.glob(directory, "[0-9]*T*Z.db"):
            if time.time() - file.stat().st_mtime > UNDO_KEPT_FOR.total_seconds():
                file.unlink()
