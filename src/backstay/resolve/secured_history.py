"""The snapshots in which `kube restore` secures etcd's history. They have every Secret, so their key never reaches a disk.

STATE/kube-restore/etcd-<time>.db.age
/dev/shm/backstay-<uid>/history.key       in memory: after a restart of the host, nobody can read the snapshots
"""

from __future__ import annotations

import os
import stat
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from backstay import errors
from backstay.durable import LocalDisk, make_directories, require_room, translated, write_durable
from backstay.durable.state_directory import KUBE_RESTORE
from backstay.runtime import machine
from backstay.snapshot.opened import Unpacking

KEPT_FOR = timedelta(days=7)
_PATTERN = "etcd-*.db.age"


def store_secured(snapshot: Path, directory: Path, time: datetime) -> Path:
    """Encrypt `snapshot` into `directory`, and return the new file. Raises the errors of writing."""
    from backstay.crypto.key_slots import AgeIdentity
    from backstay.crypto.recipients import read_recipients
    from backstay.durable import durable_file

    recipients = read_recipients([AgeIdentity(_secret()).public], {})
    assert recipients is not None
    file, disk = directory / f"etcd-{time:%Y%m%dT%H%M%S.%fZ}.db.age", LocalDisk()
    with translated(directory):
        make_directories(disk, directory, 0o700)
    step = "make room on this disk, or choose a state directory on another one with --state-dir"
    require_room(directory, snapshot.stat().st_size, "a snapshot of etcd's history", next_step=step)
    with durable_file(disk, file) as written, snapshot.open("rb") as plain, written.path.open("wb") as target:
        recipients.encrypt(plain, target)
    return file


def with_secured_key(unpacking: Unpacking, file: Path) -> Unpacking:
    """`unpacking` for `file`, with our key if it is a secured snapshot."""

    def identities() -> Sequence[Any]:
        from backstay.crypto.identity_files import read_age_identities

        return read_age_identities([(str(machine.shared_memory()), _secret())])

    return replace(unpacking, identities=identities) if file.match(f"{KUBE_RESTORE}/{_PATTERN}") else unpacking


def secured_files(directory: Path) -> list[Path]:
    """The secured snapshots, newest first."""
    with suppress(OSError):
        return sorted(directory.glob(_PATTERN), reverse=True)
    return []


def remove_expired(directory: Path, needed: Collection[str] = ()) -> None:
    """Remove the snapshots that are older than `KEPT_FOR`, except the `needed` ones."""
    with suppress(OSError):
        for file in secured_files(directory):
            if str(file) not in needed and datetime.now(UTC) - modification_time(file) > KEPT_FOR:
                file.unlink()


def modification_time(file: Path) -> datetime:
    """When a snapshot was written. Raises `OSError`."""
    return datetime.fromtimestamp(file.stat().st_mtime, UTC)


def _secret() -> str:
    """The key of this user, which is created on first use. Everybody may write to /dev/shm, so the directory is checked."""
    from backstay.crypto.key_slots import identity_of

    file = machine.shared_memory() / f"backstay-{os.geteuid()}" / "history.key"
    with translated(file):
        file.parent.mkdir(mode=0o700, exist_ok=True)
        found = file.parent.lstat()
        if (found.st_uid, found.st_mode & ~stat.S_ISGID) != (os.geteuid(), stat.S_IFDIR | 0o700):
            raise errors.TARGET_UNWRITABLE.error(f"`{file.parent}` is not a private directory of this user")
        with suppress(errors.TargetExists):
            write_durable(LocalDisk(), file, identity_of(os.urandom(32)).secret.encode())
        return file.read_text(encoding="ascii")
