"""Replaces etcd's old data by the new under the same path, so that no setting has to change.

    DATA                          the directory that etcd uses
    DATA.recover-ID               the restored data, until it is in DATA
    DATA.before-recover-ID        the old data, which is kept
    DATA.recovered-ID             the restored data, after a rollback

Only what etcd owns moves between these directories, usually `member`. People keep other files in DATA, even their backups, and
they are told to remove the old data later. If DATA is a mount point, the names are those of `member`, such as
`DATA/member.before-recover-ID`. What an etcd has created at boot, between two moves, is kept with the ending `-boot`.

The names show the progress: while the restored data has its own name, the exchange is not done. Each move is one rename, so an
interrupted exchange can be finished or undone from any state.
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
"""Bitnami's scripts describe the member in these files, and would harm another member by them."""
_PROXY = "proxy"
"""etcd 2 kept the data of a proxy in this directory, beside which no member starts. A file of that name is a `hold_file`."""
_MODE = 0o700


class RestoredDataLost(errors.SourceNotFound):
    """Somebody has removed the new directory, so the exchange cannot be finished."""

    @classmethod
    def of(cls, exchange: DirectoryExchange) -> RestoredDataLost:
        """The error for `exchange`."""
        return cls(
            "the restored data is missing from both its temporary directory and the etcd data directory",
            where=f"{exchange.restored}, {exchange.live}",
            next_step=advice("undo this recovery with `backstay recover --rollback`, then start a new one"),
        )


@dataclass(frozen=True, slots=True)
class DirectoryExchange:
    """The paths for replacing the content of one directory, all on the same file system.

    Only the `parts` of the directory are replaced, in their order. Without any, the directory itself is.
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
        """The paths for replacing `live`. If `restored` is None, the restored directory is beside `live`."""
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
        """An exchange for each directory that is renamed."""
        if not self.parts:
            return (self,)
        return tuple(
            DirectoryExchange(self.live / part, self.restored / part, self.kept / part, self.rejected / part)
            for part in self.parts
        )

    @property
    def is_occupied(self) -> bool:
        """Whether any data is in etcd's place."""
        return any(file_status.exists(one.live) for one in self.renames)

    @property
    def is_done(self) -> bool:
        """Whether the restored data is in place."""
        return not any(os.path.lexists(one.restored) for one in self.renames)

    @property
    def is_untouched(self) -> bool:
        """Whether the restored data exists and nothing has moved yet."""
        return all(os.path.lexists(one.restored) and not os.path.lexists(one.kept) for one in self.renames)


def put_in_place(exchange: DirectoryExchange, disk: Disk) -> None:
    """Move the old data aside, if there is any. Then move the restored data into its place."""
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
    """Move the restored data aside, and move the old data back; with `only`, for these of its renames.

    Call this only if the old or the restored data may have moved. Nothing is deleted: if a rollback is killed, the names of the
    directories show the next attempt which moves are done.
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
    """Rename `source`. A directory that is created for `target` gets the owner of the one that `source` leaves."""
    for parent in reversed(target.parents):
        if not file_status.exists(parent):
            with translated(parent):
                make_directories(disk, parent, _MODE)
                if os.geteuid() == 0:
                    status = source.parent.stat()
                    os.chown(parent, status.st_uid, status.st_gid)
    move(source, target, disk)


def _move_member_notes(source: Path, target: Path, disk: Disk) -> None:
    """Move the files that belong to a member, but lie beside its data. None is replaced."""
    for note in _member_notes(source):
        place = target / note.name
        while os.path.lexists(place):  # a script has written it again after an interruption
            place = place.with_name(f"{place.name}-again")
        _move(note, place, disk)


def _member_notes(directory: Path) -> Iterator[Path]:
    yield from (directory / name for name in _MEMBER_NOTES if file_status.is_file(directory / name))
    if file_status.is_dir(directory / _PROXY):
        yield directory / _PROXY


def _remove_emptied(directory: Path, parts: Collection[str]) -> None:
    """Remove a directory of the exchange if its `parts` have left it, and nothing else is there."""
    for part in parts:
        for parent in Path(part).parents:
            with contextlib.suppress(OSError):
                (directory / parent).rmdir()


def _move_boot_directory_aside(exchange: DirectoryExchange, disk: Disk) -> None:
    """If etcd has created a directory at the path `live` after the old directory was moved away, move the new one aside."""
    if not (os.path.lexists(exchange.kept) and os.path.lexists(exchange.live)):
        return
    aside = exchange.kept.with_name(f"{exchange.kept.name}-boot")
    while os.path.lexists(aside):
        aside = aside.with_name(f"{aside.name}-boot")
    move(exchange.live, aside, disk)


def remove_tree(directory: Path, disk: Disk) -> None:
    """Remove a directory that only backstay has used, if it exists."""
    if not os.path.lexists(directory):
        return
    shutil.rmtree(directory)
    disk.sync_directory(directory.parent)
