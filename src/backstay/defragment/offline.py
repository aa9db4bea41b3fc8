"""Defragment the database of a stopped member by rewriting it without its free pages, as `etcdutl defrag` does.

The new file is written next to the old one, verified against it and then renamed over it. The old file is locked with
the same lock that etcd uses, so the member cannot start in the meantime.
"""

import contextlib
import fcntl
import os
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from itertools import zip_longest
from pathlib import Path

from backstay import errors
from backstay.durable import (
    Disk,
    DurableFile,
    copy_access,
    hold_file,
    remove_leftovers,
    replaced_file,
    require_room,
    translated,
)
from backstay.formats.bbolt import Database, build, open_database
from backstay.runtime import file_status
from backstay.snapshot.opened import open_file
from backstay.snapshot.opened.mapped_files import MappedFile
from backstay.store.durable.create import Buckets
from backstay.store.durable.version_gaps import compacted_buckets, is_miscounted, last_version_gap

DATABASE = Path("member") / "snap" / "db"
_METAS = 2


@dataclass(frozen=True, slots=True)
class Rewritten:
    """The path of a defragmented database, and its size in bytes before and after."""

    path: Path
    before: int
    after: int


def database_of(directory: Path) -> Path:
    """Return the path of the database in a data directory. Raise `SourceNotFound` if it does not exist."""
    path = directory / DATABASE
    if not file_status.is_file(path):
        raise errors.SourceNotFound(
            f"`{directory}` is not an etcd data directory",
            where=str(path),
            why="the directory does not contain `member/snap/db`",
            next_step="set DIR to the path in etcd's --data-dir flag; to defragment running members, run `backstay "
            "defragment` without DIR",
        )
    return path


def defragment_directory(directory: Path, disk: Disk) -> Rewritten:
    """Defragment the database in a data directory.

    Raise `DirectoryInUse` if a member is running on it, or `TargetFull` if there is not enough disk space for the new
    file.
    """
    path = database_of(directory)
    with translated(path):
        path = replaced_file(path)
    with _locked(path) as old, open_file(path) as store, translated(path):
        step = "free up space on this disk; the database was not modified"
        require_room(path.parent, store.database.data_size, "a defragmented copy of the database", next_step=step)
        remove_leftovers(path.parent)
        held = hold_file(disk, path.parent, old.st_mode & 0o777, name=path.name)
        try:
            os.fchown(held.descriptor, old.st_uid, old.st_gid)
            copy_access(path, held.descriptor)
            content = _content(store.database)
            _write(content(), store.database.page_size, DurableFile(disk, held))
            _compare(content(), held.path)
            os.replace(held.path, path)
        except BaseException:
            held.path.unlink(missing_ok=True)
            raise
        finally:
            os.close(held.descriptor)
        disk.sync_directory(path.parent)
    return Rewritten(path, old.st_size, path.stat().st_size)


@contextlib.contextmanager
def _locked(path: Path) -> Iterator[os.stat_result]:
    """Hold the same exclusive file lock on `path` that etcd uses."""
    descriptor = os.open(path, os.O_RDWR | os.O_CLOEXEC)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as problem:
            raise errors.DirectoryInUse(
                f"`{path}` is in use",
                where=str(path),
                why="the file is locked by a running etcd or another process",
                next_step="stop etcd on this host first; to defragment running members, run `backstay defragment` without DIR",
            ) from problem
        found = os.fstat(descriptor)
        if not os.path.samestat(found, path.stat()):
            raise errors.DirectoryInUse(
                f"`{path}` was not defragmented because another process replaced it",
                where=str(path),
                next_step="make sure that no other process is using the directory, then try again",
            )
        yield found
    finally:
        os.close(descriptor)


def _content(database: Database) -> Callable[[], Buckets]:
    """Return a function that yields the buckets to copy to the new database.

    Normally, all records are copied. If there is a gap in a key's version numbers, the compacted records are omitted,
    because the gap would make etcd compute incorrect versions. This repair is skipped if etcd has already stored
    incorrect versions, because it would then delete revision history.
    """
    gap = last_version_gap(database)
    return partial(compacted_buckets if gap and not is_miscounted(database, gap) else _buckets, database)


def _write(buckets: Buckets, page_size: int, file: DurableFile) -> None:
    """Write all buckets and items to the new file. The meta pages are written last so that a partially written file
    cannot be opened.
    """
    file.write([bytes(_METAS * page_size)])
    built = build(buckets, file.write, page_size=page_size)
    file.sync()
    file.write_at(built.meta_pages, 0)
    file.sync()


def _buckets(database: Database) -> Buckets:
    for name in sorted(database.buckets()):
        bucket = database.bucket(name)
        assert bucket is not None
        yield name, bucket.items()


def _compare(buckets: Buckets, path: Path) -> None:
    """Raise `RestoreUnproven` unless the file at `path` contains exactly the given buckets and items."""
    with contextlib.closing(MappedFile(path, refuse_in_use=False)) as mapped:
        new = open_database(mapped.buffer)
        is_same = all(
            name == other_name and all(item == other for item, other in zip_longest(items, others))
            for (name, items), (other_name, others) in zip_longest(buckets, _buckets(new), fillvalue=(b"", ()))
        )
    if not is_same:
        raise errors.RestoreUnproven(
            "the defragmented copy of the database differs from the original; the original was not modified",
            where=str(path),
            next_step="check this host's disk and memory, then try again; if the error persists, report it as a backstay bug",
        )
