"""Removes data that must not remain on a host: unencrypted files left by killed commands, and expired `kube restore` files."""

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
"""How long undo files are kept. They contain unencrypted Secrets, but may be the only copy, so the operator needs time
to notice an incorrect restore.
"""


def clean_host(access: Access, scratch: Path) -> None:
    """Remove leftover files from this host, as part of every scheduled run. This also cleans directories other than the
    run's own temporary directory (`scratch`), because a manual command may have been killed while using them.
    """
    restores = StateDirectory(access.state_directory).kube_restore
    for directory in dict.fromkeys((scratch, scratch_place(access.environment), restores)):
        remove_leftovers(directory)
    remove_old_restore_files(restores)


def remove_old_restore_files(directory: Path) -> None:
    """Remove undo files older than `UNDO_KEPT_FOR` and expired snapshots left by version 0.7.0."""
    remove_expired(directory)
    with suppress(OSError):
        for file in file_status.glob(directory, "[0-9]*T*Z.db"):
            if time.time() - file.stat().st_mtime > UNDO_KEPT_FOR.total_seconds():
                file.unlink()
