"""Opens a snapshot in any form: plain, compressed, encrypted, or in a folder with other files.

    open_store(path)     a file, a data directory, or a folder that contains one snapshot
    open_file(path)      a file

If the file is of another known kind, the error names that kind. Otherwise, users would think that their snapshot is damaged, and
search for a different copy.
"""

import os
from contextlib import ExitStack
from pathlib import Path

from backstay import errors
from backstay.errors import FormatError
from backstay.formats.bbolt import open_database
from backstay.runtime import file_status
from backstay.snapshot.opened.file_type import HEAD_BYTES, described, is_increment, packing
from backstay.snapshot.opened.mapped_files import MappedFile, source_error
from backstay.snapshot.opened.store import OpenedStore
lazy from backstay.formats import schema
lazy from backstay.snapshot.opened.data_directory import is_data_directory, open_directory
lazy from backstay.snapshot.opened.downloads import shown
lazy from backstay.snapshot.opened.folder import snapshot_of
lazy from backstay.snapshot.opened.unpack import Unpacking, unpacked


def open_store(
    path: Path, *, refuse_in_use: bool = True, wal_directory: Path | None = None, unpacking: Unpacking | None = None
) -> OpenedStore:
    """Open a snapshot file, a data directory (with its log in `wal_directory`, if that is given), or a folder with one snapshot.

    Raises the errors of `open_file` and `open_directory`, `Usage` if the log is to be adopted but `path` is only the database, and
    `SourceUnknown` for a folder with no snapshot or more than one.
    """
    adopt_log = unpacking is not None and unpacking.adopt_log
    if not file_status.is_dir(path):
        if adopt_log and lacks_its_log(path):
            raise errors.Usage(
                f"--adopt-log requires the WAL, but `{path}` is only the database file",
                where="--adopt-log",
                next_step=f"specify the data directory: {path.absolute().parents[2]}",
            )
        return open_file(path, refuse_in_use=refuse_in_use, unpacking=unpacking)
    if is_data_directory(path):
        if wal_directory is None and unpacking is not None:
            wal_directory = unpacking.log_of(path)
        store = open_directory(path, wal_directory=wal_directory, adopt_log=adopt_log)
        if store.tail is not None or store.database.bucket(schema.KEY) is not None:
            return store
        # kubespray stores the snapshot together with a data directory, which has only keys of the v2 API. So use the snapshot.
        store.close()
    try:
        inside = snapshot_of(path)
    except OSError as problem:
        raise source_error(problem, path) from problem
    return open_file(inside, refuse_in_use=refuse_in_use, unpacking=unpacking)


def lacks_its_log(path: Path) -> bool:
    """Whether `path` is the database inside a data directory, so that opening it alone would ignore newer entries in the log."""
    absolute = path.absolute()
    return (
        file_status.is_file(absolute)
        and absolute.parent.name == "snap"
        and file_status.is_dir(absolute.parents[1] / "wal")
    )


def open_file(path: Path, *, refuse_in_use: bool = False, unpacking: Unpacking | None = None) -> OpenedStore:
    """Open a snapshot file or a bare `db`. The file may be compressed or encrypted; `unpacking` has the settings for such files.

    With `refuse_in_use`, the file has a shared lock while it is open, and `DirectoryInUse` is raised if a running etcd uses it.
    Raises `SourceNotFound`, `SourceUnreadable`, `SourceUnknown`, `SourceChanged`, the errors of `unpacked`, `NoSnapshot` for a
    file of another known kind, and `FormatInvalid` (`FormatError`) for a file of an unknown kind.
    """
    with ExitStack() as opened:
        file = MappedFile(path, refuse_in_use=refuse_in_use)
        opened.callback(file.close)
        head = bytes(file.buffer[:HEAD_BYTES])
        if is_increment(path.name):
            raise _no_snapshot(path, head)
        if packing(head, path.name):
            packed, file = file, unpacked_file(file, unpacking or Unpacking())
            opened.callback(file.close)
            packed.close()
            head = bytes(file.buffer[:HEAD_BYTES])
        if not file.size:
            raise errors.FormatInvalid(
                f"`{shown(path)}` is empty",
                where=shown(path),
                next_step="the backup failed or the disk was full when this file was written; use the previous "
                "backup or another copy of the file",
            )
        try:
            store = OpenedStore(path, open_database(file.buffer), [file], place=Path(f"/dev/fd/{file.descriptor}"))
        except FormatError as problem:
            if described(head, path)[0]:
                raise _no_snapshot(path, head) from problem
            raise FormatError(problem.what, offset=problem.offset, where=shown(path), why=problem.why) from problem
        opened.pop_all()
        return store


def open_nameless(descriptor: int) -> OpenedStore:
    """Open the snapshot in a file without a name. The store has a descriptor of its own, so the caller may close `descriptor`."""
    file = MappedFile(Path(f"/dev/fd/{descriptor}"), refuse_in_use=False)
    try:
        return OpenedStore(Path(f"/dev/fd/{file.descriptor}"), open_database(file.buffer), [file])
    except BaseException:
        file.close()
        raise


def unpacked_file(file: MappedFile, unpacking: Unpacking) -> MappedFile:
    """The unpacked content of `file`, mapped. The file has no name."""
    with os.fdopen(os.dup(file.descriptor), "rb") as source, unpacked(source, file.path, unpacking) as inside:
        return MappedFile(Path(f"/dev/fd/{inside.fileno()}"), refuse_in_use=False)


def _no_snapshot(path: Path, head: bytes) -> errors.NoSnapshot:
    what, next_step = described(head, path)
    return errors.NoSnapshot(
        f"`{path.name}` is not a snapshot: it is {what}",
        where=shown(path),
        next_step=next_step,
    )
