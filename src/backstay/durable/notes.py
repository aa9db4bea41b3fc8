"""The small files in which one run tells the next what it has seen and sent. They are kept even on a full disk.

A run that cannot note an alert would send it again, and could not count how long etcd is down. So a note that its disk refuses goes
to shared memory, until the disk accepts a later one. A note must have no secret, and losing it in a reboot must do no harm.
"""

import hashlib
import os
from contextlib import suppress
from pathlib import Path

from backstay import errors
from backstay.durable.atomic_write import rewrite
from backstay.durable.disk import Disk
from backstay.durable.shared_memory import private_directory

_MODE = 0o600


def write_note(disk: Disk, path: Path, data: bytes) -> None:
    """Replace the note at `path`. Raises the error of its disk if shared memory refuses it too."""
    try:
        rewrite(disk, path, data, mode=_MODE)
    except errors.BackstayError:
        substitute = _substitute_of(path, creates=True)
        if substitute is None or not _try_to_write(disk, substitute, data):
            raise
    else:
        _remove_substitute(path)


def read_note(path: Path) -> bytes:
    """The last note that was written for `path`. Raises `OSError`."""
    if (substitute := _substitute_of(path)) is not None:
        with suppress(FileNotFoundError):
            return substitute.read_bytes()
    return path.read_bytes()


def remove_note(path: Path) -> None:
    """Remove the note, if there is one."""
    _remove_substitute(path)
    with suppress(OSError):
        path.unlink()


def _try_to_write(disk: Disk, file: Path, data: bytes) -> bool:
    try:
        rewrite(disk, file, data, mode=_MODE)
    except errors.BackstayError:
        return False
    return True


def _remove_substitute(path: Path) -> None:
    if (substitute := _substitute_of(path)) is not None:
        with suppress(OSError):
            substitute.unlink()


def _substitute_of(path: Path, *, creates: bool = False) -> Path | None:
    """The file in shared memory. Its name has the time of an outer directory, so that a new state directory inherits no note."""
    if (directory := private_directory(creates=creates)) is None:
        return None
    real = Path(os.path.realpath(path))
    changed = 0
    with suppress(OSError):
        changed = real.parent.parent.stat().st_mtime_ns
    digest = hashlib.sha256(os.fsencode(f"{real} {changed}")).hexdigest()
    return directory / f"note-{digest[:32]}"
