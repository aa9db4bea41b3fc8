"""Compute the disk space that the change archive and extra backups must leave free for the scheduled backups of all
clusters on the same disk.

Other clusters' retention policies are unknown, so they are assumed to match this cluster's. Buckets and SFTP servers
are not checked because their free space is unknown.
"""

import os
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from itertools import islice
from pathlib import Path

from backstay.crypto.object_encryption import ObjectClass
from backstay.durable import require_room
from backstay.durable.mounts import mounted_devices
from backstay.durable.room import SCRATCH_PER_BYTE
from backstay.policy.backup_room import days_kept, room_for_backups, room_for_plain_backups
from backstay.policy.retention.policy import DAY, EXTRA_KEPT, Policy
from backstay.repository import object_names
from backstay.repository.repository import Repository
from backstay.runtime import file_status
lazy from backstay.backups.plain.file_names import PREFIX, parse_name
lazy from backstay.policy.plain_retention import Retention

_WHAT = "the upcoming scheduled backups, which take priority"
_STILL_SCHEDULED = timedelta(days=8)
"""Space is reserved for another cluster if it has stored a backup within this period, which is long enough for a weekly
schedule.
"""

File = tuple[datetime, int]
_LEVELS = 2
"""How far to search for other backups on the same disk, in directory levels. The search starts from this many parent
directories and descends this many levels into each, which covers layouts such as `nas/cluster/repository`.
"""
_MOST_FOLDERS = 200
_MOST_NAMES = 500
"""The maximum number of entries to read from each directory, because the disk may contain unrelated data and the search
runs every two minutes.
"""


def require_spare_room(
    repository: Repository,
    lineage: str,
    policy: Policy | None,
    *,
    configured: Iterable[str] = (),
    scratch: Path | None = None,
    database_bytes: int = 0,
) -> None:
    """Raise `TargetFull` unless the disk has enough free space for all scheduled backups that will be taken before the
    data being stored now expires.

    `configured` lists the locations of all destinations in backstay.toml. If the `scratch` directory is on the same
    disk, the temporary space needed there is included. If `policy` is None, only the upcoming backups are counted.
    """
    directory = Path(repository.store.location)
    if not file_status.is_dir(directory):
        return
    kept = 0 if policy is None else days_kept(policy)
    within = EXTRA_KEPT if policy is None else max(policy.all_within, EXTRA_KEPT)
    own = directory / object_names.RUNS / lineage
    needed = room_for_backups(kept, [size for _, size in _full_backups(own)], within)
    needed += _room_for_others(directory, configured, kept, within, own)
    with suppress(OSError):
        if scratch is not None and os.stat(scratch).st_dev == directory.stat().st_dev:
            needed += SCRATCH_PER_BYTE * database_bytes
    require_room(directory, needed, _WHAT, can_wait=True)


def require_spare_room_for_file(
    directory: Path, size: int, retention: Retention, *, extra: Collection[str], configured: Iterable[str]
) -> None:
    """Raise `TargetFull` if an extra plain backup of `size` bytes would not leave enough disk space for the scheduled
    backups. `extra` lists the names of the existing extra backups.
    """
    kept = max(
        retention.keep // DAY, retention.keep_last, 0 if retention.policy is None else days_kept(retention.policy)
    )
    scheduled = _plain_backups(directory, but=extra) or [(datetime.now(UTC), size)]
    needed = size + room_for_plain_backups(kept, scheduled, EXTRA_KEPT)
    needed += _room_for_others(directory, configured, kept, EXTRA_KEPT, directory)
    require_room(directory, needed, _WHAT, can_wait=True)


def _room_for_others(directory: Path, configured: Iterable[str], kept: int, within: timedelta, own: Path) -> int:
    """Return the space needed by the other scheduled backups on the same disk as `directory`. The backups in the
    directory `own` are not counted.
    """
    needed = 0
    for folder in backup_folders_near(directory, configured):
        for lineage in _entries(folder / object_names.RUNS):
            if lineage != own and _is_scheduled(bases := _full_backups(lineage)):
                needed += room_for_backups(kept, [size for _, size in bases], within)
        if folder != own and _is_scheduled(files := _plain_backups(folder)):
            needed += room_for_plain_backups(kept, files, within)
    return needed


def _is_scheduled(backups: list[File]) -> bool:
    return any(datetime.now(UTC) - time < _STILL_SCHEDULED for time, _ in backups)


def _full_backups(lineage: Path) -> list[File]:
    """Return the time and size of each full backup in a backup chain, sorted by day. `lineage` is the directory that
    contains the chain's data files.

    The files are inspected directly, because another cluster's repository cannot be opened.
    """
    paths = (Path(folder, name) for folder, _, names in os.walk(lineage / ObjectClass.BASE.label) for name in names)
    return list(_times_and_sizes(sorted(path for path in paths if not path.name.startswith("."))))


def _plain_backups(folder: Path, but: Collection[str] = ()) -> list[File]:
    names = (parse_name(path.name) for path in _entries(folder) if path.name.startswith(PREFIX))
    backups = (name for name in names if name is not None and not name.is_record and name.backup not in but)
    return [(name.saved, size) for name in backups for _, size in _times_and_sizes([folder / name.backup])]


def _times_and_sizes(paths: Iterable[Path]) -> Iterator[File]:
    for path in paths:
        with suppress(OSError):  # The file may have been deleted since it was listed.
            status = path.stat()
            yield datetime.fromtimestamp(status.st_mtime, UTC), status.st_size


def _entries(folder: Path) -> list[Path]:
    try:
        return list(folder.iterdir())
    except OSError:
        return []


def backup_folders_near(directory: Path, configured: Iterable[str]) -> list[Path]:
    """Return `directory` and the other backup directories on the same disk. These are the repositories and plain backup
    directories that are either nearby or listed in `configured`.

    Nearby directories are searched because other hosts may write to the same network share. Other file systems are not
    accessed because an unreachable share would block.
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
    for folder, levels in islice(waiting, _MOST_FOLDERS):  # The list grows during iteration.
        if folder in found or device_of(folder) != device:
            continue
        names = dict(_names_in(folder))
        if object_names.DESCRIPTION in names or any(name.startswith(PREFIX) for name in names):
            found[folder] = folder
        if levels and object_names.DESCRIPTION not in names:
            waiting += [(folder / name, levels - 1) for name, is_folder in names.items() if is_folder]
    return list(found.values())


def _has_link(path: Path) -> bool:
    """Check whether `path` contains a symlink. Components are checked from the root and the check stops at the first
    symlink, because it may lead to another file system.
    """
    return any(os.path.islink(part) for part in (*reversed(path.parents), path))


def _names_in(folder: Path) -> Iterator[tuple[str, bool]]:
    """Yield up to `_MOST_NAMES` names and whether each is a directory. Symlinks are not followed."""
    with suppress(OSError), os.scandir(folder) as entries:
        for entry in islice(entries, _MOST_NAMES):
            yield entry.name, entry.is_dir(follow_symlinks=False)
