"""Restores companions below a new directory, each at its path, with its mode and where possible its owner.

A person, or `recover` on a new host, moves them to their original places from there. The directory is complete or does not
exist, and existing files do not change. Links are restored as links, but no file is written through a link.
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
    """The result. `owners_kept` is false if this was not run as root, so the files belong to the user."""

    directory: Path
    files: tuple[Companion, ...]
    owners_kept: bool


def require_companions(point: PointReader, directory: Path) -> tuple[Companion, ...]:
    """List the files that `restore_companions` would write. Raises `CompanionsMissing`, `TargetExists`."""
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
    """Write the companions of a point below `directory`, with their owners if `as_root`.

    Raises `CompanionsMissing`, `CompanionsSealed`, `ObjectDamaged`, `TargetExists`, and the errors of writing; then nothing
    is left behind.
    """
    require_companions(point, directory)
    listing = companions_of(point)
    assert listing is not None
    return write_companions(contents_of(point, listing, identities), directory, disk=disk, as_root=as_root)


def write_companions(
    files: Iterable[CompanionFile], directory: Path, *, disk: Disk, as_root: bool
) -> RestoredCompanions:
    """Write `files` below the new `directory`, all or none. Raises `TargetExists`, and the errors of writing."""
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
                os.chmod(target, file.listed.mode & 0o777)  # without setuid and setgid
            written.append(file.listed)
        for folder in sorted(made, reverse=True):
            disk.sync_directory(folder)
    return RestoredCompanions(directory, tuple(written), as_root)


def _make_parents(disk: Disk, top: Path, parent: Path, made: set[Path]) -> None:
    """Create the directories up to `parent`. Refuses a path through a link or a file that was just written."""
    missing: list[Path] = []
    while parent not in made:
        missing.append(parent)
        parent = parent.parent
    for directory in reversed(missing):
        disk.make_directory(directory, _DIRECTORY_MODE)
        made.add(directory)
