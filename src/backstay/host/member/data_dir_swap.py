"""Replaces etcd's data with restored data at the same path, so that no configuration has to change.

    DATA                          the directory that etcd uses
    DATA.recover-ID               the restored data, until it is moved into DATA
    DATA.before-recover-ID        the old data, which is kept
    DATA.recovered-ID             the restored data, after a rollback

Only etcd's own files are moved, usually the `member` directory. Users may keep other files in DATA, even backups, and
these must not end up with the old data, which users are later advised to delete.

If DATA is a mount point, the names are derived from `member` instead, such as `DATA/member.before-recover-ID`. If the
host reboots between two moves and etcd creates a new directory, that directory is kept with the suffix `-boot`.

The directory names record the progress: the swap is incomplete as long as the restored data has its temporary name.
Each move is a single rename, so an interrupted swap can be completed or undone at any stage.
"""

import contextlib
import os
import shutil
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.durable import Disk, make_directories, translated
from backstay.durable.rename import move
from backstay.errors.suggest import advice
from backstay.host.member import removal_note
from backstay.runtime import file_status

_MEMBER_NOTES = ("member_id", removal_note.NAME)
"""Files in which Bitnami's scripts record information about the member, such as its ID. They must be moved together
with the member's data, or the scripts would apply them to a different member.
"""
_PROXY = "proxy"
"""etcd refuses to start as a member if its data directory contains an entry with this name, which etcd 2 used for a
directory of proxy data. backstay creates a regular file with this name to block startup deliberately (see `hold_file`).
"""
_MODE = 0o700


class RestoredDataLost(errors.SourceNotFound):
    """Raised if the restored data directory has been removed, so the swap cannot be completed."""

    @classmethod
    def of(cls, exchange: DirectoryExchange) -> RestoredDataLost:
        """Create the error for `exchange`."""
        return cls(
            "the restored data is missing from both its temporary directory and the etcd data directory",
            where=f"{exchange.restored}, {exchange.live}",
            next_step=advice("undo this recovery with `backstay recover --rollback`, then start a new one"),
        )


@dataclass(frozen=True, slots=True)
class DirectoryExchange:
    """The paths needed to swap a directory's contents for restored data. All of them are on the same file system.

    If `parts` lists entries of the directory, only those are swapped, in order. Otherwise, the whole directory is
    swapped.
    """

    live: Path
    restored: Path
    kept: Path
    rejected: Path
    parts: tuple[str, ...] = ()

    @classmethod
    def of(
        cls, live: Path, identifier: str, restored: Path | None = None, *, parts: tuple[str, ...] = ()
    ) -> DirectoryExchange:
        """Build the paths for replacing `live`. By default, the restored directory is next to `live`."""
        name = live.name
        return cls(
            live=live,
            restored=restored or live.with_name(f"{name}.recover-{identifier}"),
            kept=live.with_name(f"{name}.before-recover-{identifier}"),
            rejected=live.with_name(f"{name}.recovered-{identifier}"),
            parts=parts,
        )

    @property
    def renames(self) -> tuple[DirectoryExchange, ...]:
        """The individual swaps, one for each directory that is renamed."""
        if not self.parts:
            return (self,)
        return tuple(
            DirectoryExchange(self.live / part, self.restored / part, self.kept / part, self.rejected / part)
            for part in self.parts
        )

    @property
    def is_occupied(self) -> bool:
        """Whether any data exists at the paths that etcd uses."""
        return any(file_status.exists(one.live) for one in self.renames)

    @property
    def is_done(self) -> bool:
        """Whether the restored data has been moved into place."""
        return not any(os.path.lexists(one.restored) for one in self.renames)

    @property
    def is_untouched(self) -> bool:
        """Whether the swap has not started yet: the restored data is still in its temporary location, and the old data
        has not been moved aside.
        """
        return all(os.path.lexists(one.restored) and not os.path.lexists(one.kept) for one in self.renames)


def put_in_place(exchange: DirectoryExchange, disk: Disk) -> None:
    """Move any existing data aside, then move the restored data into its place."""
    if exchange.parts and not exchange.is_done:
        _move_member_notes(exchange.live, exchange.kept, disk)
    for one in exchange.renames:
        if one.is_done:
            if not file_status.exists(one.live):
                raise RestoredDataLost.of(one)
            continue
        _move_boot_directory_aside(one, disk)
        if os.path.lexists(one.live):
            _move(one.live, one.kept, disk)
        _move(one.restored, one.live, disk)
    _remove_emptied(exchange.restored, exchange.parts)


def take_out(exchange: DirectoryExchange, disk: Disk, *, only: Collection[DirectoryExchange] | None = None) -> None:
    """Undo a data directory swap by moving the restored data aside and the old data back. `only` limits this to the
    given renames. Do not call this function unless the swap may have started.

    No data is deleted. If a rollback is interrupted, the next attempt can therefore tell from the directory names which
    moves have completed.
    """
    renames = [one for one in reversed(exchange.renames) if only is None or one in only]
    if exchange.parts and exchange.renames[-1] in renames and _is_restored_in_place(exchange.renames[-1]):
        _move_member_notes(exchange.live, exchange.rejected, disk)
    for one in renames:
        if _is_restored_in_place(one):
            _move(one.live, one.rejected, disk)
        _move_boot_directory_aside(one, disk)
        if os.path.lexists(one.kept):
            _move(one.kept, one.live, disk)
        if not one.is_done:
            _move(one.restored, one.rejected, disk)
    if exchange.parts:
        _move_member_notes(exchange.kept, exchange.live, disk)
    _remove_emptied(exchange.kept, exchange.parts)
    _remove_emptied(exchange.restored, exchange.parts)


def _is_restored_in_place(rename: DirectoryExchange) -> bool:
    return rename.is_done and not os.path.lexists(rename.rejected) and os.path.lexists(rename.live)


def _move(source: Path, target: Path, disk: Disk) -> None:
    """Rename `source` to `target`, creating any missing parent directories. If backstay runs as root, the new
    directories get the same owner as the parent of `source`.
    """
    for parent in reversed(target.parents):
        if not file_status.exists(parent):
            with translated(parent):
                make_directories(disk, parent, _MODE)
                if os.geteuid() == 0:
                    status = source.parent.stat()
                    os.chown(parent, status.st_uid, status.st_gid)
    move(source, target, disk)


def _move_member_notes(source: Path, target: Path, disk: Disk) -> None:
    """Move the member-specific files that are stored next to etcd's data, without overwriting existing files."""
    for note in _member_notes(source):
        place = target / note.name
        while os.path.lexists(place):  # A script may have re-created the file after an interruption.
            place = place.with_name(f"{place.name}-again")
        _move(note, place, disk)


def _member_notes(directory: Path) -> Iterator[Path]:
    yield from (directory / name for name in _MEMBER_NOTES if file_status.is_file(directory / name))
    if file_status.is_dir(directory / _PROXY):
        yield directory / _PROXY


def _remove_emptied(directory: Path, parts: Collection[str]) -> None:
    """Remove the directories that a data directory swap has left empty. Only `directory` itself and the directories
    between it and the relative paths in `parts` are considered.
    """
    for part in parts:
        for parent in Path(part).parents:
            with contextlib.suppress(OSError):
                (directory / parent).rmdir()


def _move_boot_directory_aside(exchange: DirectoryExchange, disk: Disk) -> None:
    """Move aside any directory that etcd created at the `live` path after the old directory was moved away."""
    if not (os.path.lexists(exchange.kept) and os.path.lexists(exchange.live)):
        return
    aside = exchange.kept.with_name(f"{exchange.kept.name}-boot")
    while os.path.lexists(aside):
        aside = aside.with_name(f"{aside.name}-boot")
    move(exchange.live, aside, disk)


def remove_tree(directory: Path, disk: Disk) -> None:
    """Recursively remove a directory if it exists. Use this only for directories that are private to backstay."""
    if not os.path.lexists(directory):
        return
    shutil.rmtree(directory)
    disk.sync_directory(directory.parent)
