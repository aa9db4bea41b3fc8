"""Restore control-plane files into a new directory, preserving their paths, modes and, where possible, ownership.

The operator, or `recover` on a new host, then moves them to their original locations. The directory is created
atomically and existing files are not modified. Symlinks are restored as symlinks, and files are never written through
them.
"""

import os
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.crypto.key_slots import AgeIdentity
from backstay.durable import Disk, durable_directory, durable_file, refuse_occupied, translated
from backstay.repository.points.companions import Companion, CompanionFile, companions_of, contents_of
from backstay.repository.points.reader import PointReader

_DIRECTORY_MODE = 0o700


@dataclass(frozen=True, slots=True)
class RestoredCompanions:
    """The result of restoring control-plane files. `owners_kept` is false if the restore did not run as root, in which
    case the current user owns the files.
    """

    directory: Path
    files: tuple[Companion, ...]
    owners_kept: bool


def require_companions(point: PointReader, directory: Path) -> tuple[Companion, ...]:
    """List the files that `restore_companions` would write. Raise `CompanionsMissing` if the backup has no
    control-plane files, or `TargetExists` if `directory` is in use.
    """
    refuse_occupied(directory)
    listing = companions_of(point)
    if listing is None:
        raise errors.CompanionsMissing(
            "this backup contains only etcd data and does not include the control-plane files",
            where=point.manifest.where,
        )
    return listing.files


def restore_companions(
    point: PointReader, directory: Path, identities: Sequence[AgeIdentity], *, disk: Disk, as_root: bool
) -> RestoredCompanions:
    """Write a backup's control-plane files under `directory`, restoring their ownership if `as_root` is set.

    May raise `CompanionsMissing`, `CompanionsSealed`, `ObjectDamaged`, `TargetExists` or a write error. No files are
    left behind on failure.
    """
    require_companions(point, directory)
    listing = companions_of(point)
    assert listing is not None
    return write_companions(contents_of(point, listing, identities), directory, disk=disk, as_root=as_root)


def write_companions(
    files: Iterable[CompanionFile], directory: Path, *, disk: Disk, as_root: bool
) -> RestoredCompanions:
    """Atomically create `directory` containing `files`. Raise `TargetExists` if it is already in use. Write errors are
    propagated.
    """
    written = []
    with durable_directory(disk, directory) as temporary, translated(directory):
        made = {temporary}
        for file in files:
            target = temporary / file.listed.path.lstrip("/")
            _make_parents(disk, temporary, target.parent, made)
            if file.listed.link:
                os.symlink(file.listed.link, target)
            else:
                with durable_file(disk, target, mode=0o600) as sink:
                    sink.write([file.content])
            if as_root:
                os.chown(target, file.listed.uid, file.listed.gid, follow_symlinks=False)
            if not file.listed.link:
                os.chmod(target, file.listed.mode & 0o777)  # Drop the setuid and setgid bits.
            written.append(file.listed)
        for folder in sorted(made, reverse=True):
            disk.sync_directory(folder)
    return RestoredCompanions(directory, tuple(written), as_root)


def _make_parents(disk: Disk, top: Path, parent: Path, made: set[Path]) -> None:
    """Create `parent` and its missing ancestors. Fail if the path passes through a symlink or file that has just been restored."""
    missing: list[Path] = []
    while parent not in made:
        missing.append(parent)
        parent = parent.parent
    for directory in reversed(missing):
        disk.make_directory(directory, _DIRECTORY_MODE)
        made.add(directory)
