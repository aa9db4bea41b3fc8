"""Small state files that record what a scheduled run observed and which alerts it sent. They can be written even when
the disk is full.

Without them, the next run would repeat alerts and could not tell how long etcd has been down. If a write to disk fails,
the file is stored in shared memory until a later write succeeds. These files must not contain secrets and must be safe
to lose in a reboot.
"""

import hashlib
import os
from contextlib import suppress
from pathlib import Path

from backstay import errors
from backstay.durable.disk import Disk
from backstay.durable.shared_memory import private_directory
lazy from backstay.durable.atomic_write import rewrite

_MODE = 0o600


def write_note(disk: Disk, path: Path, data: bytes) -> None:
    """Replace the state file at `path`, falling back to shared memory. If the fallback also fails, raise the original
    disk error.
    """
    try:
        rewrite(disk, path, data, mode=_MODE)
    except errors.BackstayError:
        substitute = _substitute_of(path, creates=True)
        if substitute is None or not _try_to_write(disk, substitute, data):
            raise
    else:
        _remove_substitute(path)


def read_note(path: Path) -> bytes:
    """Return the content last written for `path`, from shared memory or disk. Raises `OSError` if it cannot be read."""
    if (substitute := _substitute_of(path)) is not None:
        with suppress(FileNotFoundError):
            return substitute.read_bytes()
    return path.read_bytes()


def remove_note(path: Path) -> None:
    """Remove the state file from disk and shared memory, if it exists."""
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
    """Return the fallback path in shared memory for the state file at `path`.

    Old fallback files must not be reused if the state directory is deleted and recreated. The name therefore depends on
    the modification time of an ancestor directory as well as on `path`.
    """
    if (directory := private_directory(creates=creates)) is None:
        return None
    real = Path(os.path.realpath(path))
    changed = 0
    with suppress(OSError):
        changed = real.parent.parent.stat().st_mtime_ns
    digest = hashlib.sha256(os.fsencode(f"{real} {changed}")).hexdigest()
    return directory / f"note-{digest[:32]}"
