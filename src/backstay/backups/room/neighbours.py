"""Finds the folders with backups that share the disk of a directory. Other hosts write to a share, so backstay.toml lacks some."""

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path

from backstay.backups.plain.file_names import PREFIX
from backstay.durable.mounts import mounted_devices
from backstay.repository import object_names

_LEVELS = 2
"""The search goes so many folders up, and from each as many down: `nas/cluster/repository`."""
_MOST_FOLDERS = 200
_MOST_NAMES = 500
"""Of each folder. A disk may have anything else, and a run looks every two minutes."""


def backup_folders_near(directory: Path, configured: Iterable[str]) -> list[Path]:
    """`directory`, and the repositories and folders of plain backups on its disk that are near it, or `configured`.

    No other file system is touched, because a dead share would not answer.
    """
    devices = mounted_devices()

    def device_of(path: Path) -> int | None:
        return next((devices[str(above)] for above in (path, *path.parents) if str(above) in devices), None)

    real = Path(os.path.realpath(directory))
    device = device_of(real)
    paths = (Path(os.path.normpath(location.removeprefix("file://"))) for location in configured)
    waiting = [(path, 0) for path in paths if path.is_absolute() and device_of(path) == device and not _has_link(path)]
    waiting += [(above, _LEVELS) for above in real.parents[:_LEVELS]]
    found = {real: directory}
    for folder, levels in islice(waiting, _MOST_FOLDERS):  # the list grows meanwhile
        if folder in found or device_of(folder) != device:
            continue
        names = dict(_names_in(folder))
        if object_names.DESCRIPTION in names or any(name.startswith(PREFIX) for name in names):
            found[folder] = folder
        if levels and object_names.DESCRIPTION not in names:
            waiting += [(folder / name, levels - 1) for name, is_folder in names.items() if is_folder]
    return list(found.values())


def _has_link(path: Path) -> bool:
    """A link may lead to another file system, so the search begins at the root, and ends at the first one."""
    return any(os.path.islink(part) for part in (*reversed(path.parents), path))


def _names_in(folder: Path) -> Iterator[tuple[str, bool]]:
    """Each name, and whether it is a folder. Links are not followed."""
    with suppress(OSError), os.scandir(folder) as entries:
        for entry in islice(entries, _MOST_NAMES):
            yield entry.name, entry.is_dir(follow_symlinks=False)
