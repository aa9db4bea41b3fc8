"""The room on a disk that the archive and extra backups must leave to the scheduled backups of all clusters there.

Another cluster's rules are unknown, so it is given the rules of this one. The free room of a bucket or an SFTP server is unknown,
and is not checked.
"""

import os
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path

from backstay.backups.plain.file_names import PREFIX, parse_name
from backstay.backups.room.neighbours import backup_folders_near
from backstay.crypto.object_encryption import ObjectClass
from backstay.durable import require_room
from backstay.durable.room import SCRATCH_PER_BYTE
from backstay.policy.backup_room import days_kept, room_for_backups, room_for_plain_backups
from backstay.policy.plain_retention import Retention
from backstay.policy.retention.policy import DAY, EXTRA_KEPT, Policy
from backstay.repository import object_names
from backstay.repository.repository import Repository
from backstay.runtime import file_status

_WHAT = "the next scheduled backups, which come first"
_STILL_SCHEDULED = timedelta(days=8)
"""Another cluster counts if it has stored a backup so recently. A weekly schedule does."""

File = tuple[datetime, int]


def require_spare_room(
    repository: Repository,
    lineage: str,
    policy: Policy | None,
    *,
    configured: Iterable[str] = (),
    scratch: Path | None = None,
    database_bytes: int = 0,
) -> None:
    """Raise `TargetFull` unless the scheduled backups have their room until what is stored now expires.

    `configured` are the locations of all copies in backstay.toml. `scratch` may be on the same disk. Without a `policy`, only the
    next backups count.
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
    """The same for an extra backup of `size` bytes among plain files. `extra` has the names of the earlier ones."""
    kept = max(
        retention.keep // DAY, retention.keep_last, 0 if retention.policy is None else days_kept(retention.policy)
    )
    scheduled = _plain_backups(directory, but=extra) or [(datetime.now(UTC), size)]
    needed = size + room_for_plain_backups(kept, scheduled, EXTRA_KEPT)
    needed += _room_for_others(directory, configured, kept, EXTRA_KEPT, directory)
    require_room(directory, needed, _WHAT, can_wait=True)


def _room_for_others(directory: Path, configured: Iterable[str], kept: int, within: timedelta, own: Path) -> int:
    """The room for all backups on the disk of `directory`, except those in `own`: a lineage, or a folder of plain files."""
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
    """Oldest first. The files are read directly, because the repository of another cluster cannot be opened."""
    paths = (Path(folder, name) for folder, _, names in os.walk(lineage / ObjectClass.BASE.label) for name in names)
    return list(_times_and_sizes(sorted(path for path in paths if not path.name.startswith("."))))


def _plain_backups(folder: Path, but: Collection[str] = ()) -> list[File]:
    names = (parse_name(path.name) for path in _entries(folder) if path.name.startswith(PREFIX))
    backups = (name for name in names if name is not None and not name.is_record and name.backup not in but)
    return [(name.saved, size) for name in backups for _, size in _times_and_sizes([folder / name.backup])]


def _times_and_sizes(paths: Iterable[Path]) -> Iterator[File]:
    for path in paths:
        with suppress(OSError):  # it was deleted meanwhile
            status = path.stat()
            yield datetime.fromtimestamp(status.st_mtime, UTC), status.st_size


def _entries(folder: Path) -> list[Path]:
    try:
        return list(folder.iterdir())
    except OSError:
        return []
