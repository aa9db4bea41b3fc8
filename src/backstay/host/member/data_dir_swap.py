"""Replaces the old data directory by the new one under the same path, so that no setting has to change.

    DATA                       the directory that etcd uses
    DATA.recover-ID            the restored directory, until it becomes DATA
    DATA.before-recover-ID     the old directory, which is kept
    DATA.recovered-ID          the restored directory, after a rollback
    DATA.before-recover-ID-boot   created by an etcd that started at boot, between two moves

The names show the progress: while `DATA.recover-ID` exists, the exchange is not done. Each move is one rename, so an interrupted
exchange can be finished or undone from any state.
"""

from __future__ import annotations

import os
import shutil
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.durable import Disk
from backstay.durable.rename import move
from backstay.errors.suggest import advice


class RestoredDataLost(errors.SourceNotFound):
    """Somebody has removed the new directory, so the exchange cannot be finished."""

    @classmethod
    def of(cls, exchange: DirectoryExchange) -> RestoredDataLost:
        """The error for `exchange`."""
        return cls(
            "the restored data has disappeared: it is neither in its temporary directory nor in etcd's data directory",
            where=f"{exchange.restored}, {exchange.live}",
            next_step=advice("undo this recovery with `backstay recover --rollback`, then begin a new one"),
        )


@dataclass(frozen=True, slots=True)
class DirectoryExchange:
    """The paths for replacing one directory, all on the same file system."""

    live: Path
    restored: Path
    kept: Path
    rejected: Path

    @classmethod
    def of(cls, live: Path, identifier: str, restored: Path | None = None) -> DirectoryExchange:
        """The paths for replacing `live`. If `restored` is None, the restored directory is beside `live`."""
        name = live.name
        return cls(
            live=live,
            restored=restored or live.with_name(f"{name}.recover-{identifier}"),
            kept=live.with_name(f"{name}.before-recover-{identifier}"),
            rejected=live.with_name(f"{name}.recovered-{identifier}"),
        )

    @property
    def is_done(self) -> bool:
        """Whether the restored directory is in place."""
        return not os.path.lexists(self.restored)

    @property
    def is_untouched(self) -> bool:
        """Whether the restored directory exists and nothing has moved yet."""
        return not self.is_done and not os.path.lexists(self.kept)


def put_in_place(exchange: DirectoryExchange, disk: Disk) -> None:
    """Move the old directory aside, if there is one. Then move the restored directory into its place."""
    if exchange.is_done:
        if not exchange.live.exists():
            raise RestoredDataLost.of(exchange)
        return
    _move_boot_directory_aside(exchange, disk)
    if os.path.lexists(exchange.live):
        move(exchange.live, exchange.kept, disk)
    move(exchange.restored, exchange.live, disk)


def take_out(exchange: DirectoryExchange, disk: Disk) -> None:
    """Move the restored directory aside, and move the old directory back.

    Call this only if one of the two directories may have moved. Nothing is deleted: if a rollback is killed, the names of the
    directories show the next attempt which moves are done.
    """
    if exchange.is_done and not os.path.lexists(exchange.rejected) and os.path.lexists(exchange.live):
        move(exchange.live, exchange.rejected, disk)
    _move_boot_directory_aside(exchange, disk)
    if os.path.lexists(exchange.kept):
        move(exchange.kept, exchange.live, disk)
    if not exchange.is_done:
        move(exchange.restored, exchange.rejected, disk)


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
