"""Detects signs that etcd's data is intact but that etcd cannot access it. In these cases, restoring a backup would
either hide the intact data or run into the same problem.

For each of these signs, `doctor` advises against restoring and `recover` stops. The checks are read-only.
"""

import contextlib
from collections.abc import Iterator, Sequence
from pathlib import Path

from backstay import errors
from backstay.errors import BackstayError
from backstay.host import Host
from backstay.host.boot_mounts import absent_disk
from backstay.host.control_plane import is_locked
from backstay.host.discovery import Installation
from backstay.host.member.find import read_log_in_time
from backstay.host.member.interface import Obstacle
from backstay.host.silent_mounts import WITH_SERVER, Mount, is_below
from backstay.recover.bootstrap.survivors import end_of_log
from backstay.runtime import file_status
from backstay.snapshot.members import members_of
from backstay.snapshot.opened import open_file
from backstay.text.phrases import contains_phrase, normalized

UNSUPPORTED = ("no locks available", "errno 524", "sync / ... : invalid argument")
"""The messages that etcd logs on a file system that does not support locking or fsync."""
FAILED = (
    "bad file descriptor",
    "invalid argument",
    "no such device",
    "operation not supported",
    "function not implemented",
)
OWN_FILES = (" wal", "wal:", "open database")
"""Phrases that identify etcd's own files in a log message. Combined with an error in `FAILED`, they indicate an
unsupported file system.
"""
LOCKED = ("flocked by another process", "file already locked")
"""Lock errors in etcd's log. If the data is on a network file system, they indicate that the file system is unsupported."""


def refuse_intact_data(etcd: Installation, host: Host) -> None:
    """Raise `InstallationUnclear` if there is a sign that etcd's data is intact but inaccessible."""
    for where, (why, remedy) in _signs(etcd, host):
        raise errors.InstallationUnclear(
            "cannot check the etcd data, which may be intact even though etcd cannot access it",
            where=str(where),
            why=why,
            next_step=f"{remedy}, or add --skip-preflight",
        )


def unmounted_disk(host: Host, data_dir: Path, log_dir: Path | None) -> Path | None:
    """Check whether the data or WAL directory is on a disk that should be mounted at boot but is not currently mounted.
    Returns the mount point if so, otherwise None.
    """
    directories = (path for directory in filter(None, (data_dir, log_dir)) for path in (directory, directory.resolve()))
    return next(filter(None, (absent_disk(host, path) for path in directories)), None)


def has_operating_system(data_dir: Path) -> bool:
    """Check whether an operating system disk is mounted on the data directory, which can happen if device names change
    after a reboot.
    """
    return all(file_status.is_dir(data_dir / name) for name in ("bin", "etc", "usr"))


def newer_log(data_dir: Path, log_dir: Path | None, silent_mounts: Sequence[Mount]) -> Path | None:
    """Return another directory that contains a newer WAL for this member, if any. `--wal-dir` may previously have
    pointed to it.
    """
    used = log_dir or data_dir / "member" / "wal"
    others = _logs_near(data_dir, used, silent_mounts)
    if not others:
        return None
    own = end_of_log(used)
    ids = {own.owner.node_id, *_member_ids(data_dir)} - {0}
    for folder in others:
        found = end_of_log(folder)
        # Compare Raft indices instead of terms. A new, empty WAL has a later term and would look more recent, but its
        # indices start at 1.
        if found.owner.node_id in ids and found.last.index > own.last.index:
            return folder
    return None


def _signs(etcd: Installation, host: Host) -> Iterator[tuple[Path, Obstacle]]:
    data_dir = etcd.data_dir
    assert data_dir is not None
    if point := unmounted_disk(host, data_dir, etcd.wal_dir):
        mount = (
            "stop etcd, mount the disk and start etcd again; the data may be intact. If the disk is lost, remove its "
            "/etc/fstab entry or mount unit"
        )
        why = "/etc/fstab or a mount unit specifies a disk for this directory, but the disk is not mounted"
        yield point, Obstacle(why, mount)
    if has_operating_system(data_dir):
        yield (
            data_dir,
            Obstacle(
                "the disk that is mounted on this directory contains an operating system",
                "mount the etcd data disk instead",
            ),
        )
    if log := newer_log(data_dir, etcd.wal_dir, host.silent_mounts()):
        why = "another directory contains a newer WAL for this member"
        yield log, Obstacle(why, "set --wal-dir to that directory")
    if _has_unsuitable_file_system(etcd, data_dir, host):
        yield (
            data_dir,
            Obstacle(
                "the file system does not support the operations that etcd requires",
                "copy the data directory to a local disk",
            ),
        )


def _has_unsuitable_file_system(etcd: Installation, data_dir: Path, host: Host) -> bool:
    """Check whether etcd last exited because its file system does not support the required operations."""
    log = None if is_locked(data_dir / "member" / "snap" / "db") else read_log_in_time(host, etcd)
    if log is None:
        return False
    words = normalized(log.last_words)
    disk = host.disk(data_dir)
    has_server = disk is not None and WITH_SERVER.match(disk.file_system) is not None
    is_own_failure = contains_phrase(FAILED, words) and contains_phrase(OWN_FILES, words)
    return contains_phrase(UNSUPPORTED, words) or is_own_failure or (has_server and contains_phrase(LOCKED, words))


def _logs_near(data_dir: Path, used: Path, silent_mounts: Sequence[Mount]) -> list[Path]:
    folders = {data_dir / "member" / "wal"}
    for parent in {data_dir, data_dir.parent, used.parent}:
        with contextlib.suppress(OSError):
            children = (child for child in parent.iterdir() if not is_below(child, silent_mounts))
            folders.update(child for child in children if any(file_status.glob(child, "*.wal")))
    return sorted(folders - {used})


def _member_ids(data_dir: Path) -> set[int]:
    try:
        with open_file(data_dir / "member" / "snap" / "db") as store:
            return {member.id for member in members_of(store)}
    except BackstayError, OSError:
        return set()
