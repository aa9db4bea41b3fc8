"""Keeps the list of repositories in a recovery kit file up to date, so that another operator can find every cluster."""

import os
from pathlib import Path

from backstay import errors
from backstay.backups.create.kit_text import kit_locations, recovery_line, with_location
from backstay.durable import LocalDisk, rewrite
from backstay.resolve.change_lock import locked_directory
from backstay.resolve.key_files import is_lasting
from backstay.resolve.kits import KitFile
from backstay.telemetry import Reporter


def add_to_kit(kit: KitFile, location: str, reporter: Reporter) -> None:
    """Add the recovery command for `location` to the recovery kit file, or print it if the file cannot be modified."""
    if location in kit.locations:
        return
    line = recovery_line(location, has_identity=bool(kit.keys.identities))
    if kit.locations and is_lasting(str(kit.path)) and _rewrite(kit.path.expanduser().resolve(), location, line):
        reporter.note(f"added this line to {kit.path}; also add it to your printed copy: {line}")
    else:
        reporter.note(f"add this line to the recovery kit: {line}")


def _rewrite(file: Path, location: str, line: str) -> bool:
    if not file.stat().st_mode & 0o200 or not os.access(file.parent, os.W_OK):
        return False
    try:
        with locked_directory(file.parent):  # Several clusters may be deployed concurrently.
            text = file.read_bytes().decode()
            if location not in kit_locations(text):
                rewrite(LocalDisk(), file, with_location(text, line).encode())
    except OSError, ValueError, errors.BackstayError:
        return False
    return True
