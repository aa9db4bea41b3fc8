"""Open a snapshot that may be uncompressed, compressed, encrypted or stored in a directory with other files.

    open_store(path)     a file, a data directory, or a directory that contains one snapshot
    open_file(path)      a file

If the file is of some other recognised type, the error names that type so that users do not assume that their snapshot
is corrupt and search for a replacement.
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
    """Open a snapshot file, a data directory or a directory that contains one snapshot. Pass `wal_directory` if the WAL
    is outside the data directory.

    Raises the errors of `open_file` and `open_directory`, and `Usage` if `--adopt-log` is set but `path` is only the
    database file. Raises `SourceUnknown` for a directory that is not a data directory and does not contain exactly one
    snapshot.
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
        # kubespray stores the snapshot alongside a data directory that contains only v2 keys, so use the snapshot
        # instead.
        store.close()
    try:
        inside = snapshot_of(path)
    except OSError as problem:
        raise source_error(problem, path) from problem
    return open_file(inside, refuse_in_use=refuse_in_use, unpacking=unpacking)


def lacks_its_log(path: Path) -> bool:
    """Check whether `path` is the database file of a data directory. Opening that file alone would ignore newer entries
    in the WAL.
    """
    absolute = path.absolute()
    return (
        file_status.is_file(absolute)
        and absolute.parent.name == "snap"
        and file_status.is_dir(absolute.parents[1] / "wal")
    )


def open_file(path: Path, *, refuse_in_use: bool = False, unpacking: Unpacking | None = None) -> OpenedStore:
    """Open a snapshot or a bare `db` file. Compressed and encrypted files are unpacked according to `unpacking`.

    With `refuse_in_use`, a shared lock is held while the file is open, and `DirectoryInUse` is raised if a running etcd
    is using the file. Raises `NoSnapshot` for a file of another recognised type and `FormatInvalid` (`FormatError`) for
    an unrecognised file. May also raise `SourceNotFound`, `SourceUnreadable`, `SourceUnknown`, `SourceChanged` or the
    errors of `unpacked`.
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
    """Open a snapshot stored in an anonymous file. The file is reopened, so the caller may close `descriptor`."""
    file = MappedFile(Path(f"/dev/fd/{descriptor}"), refuse_in_use=False)
    try:
        return OpenedStore(Path(f"/dev/fd/{file.descriptor}"), open_database(file.buffer), [file])
    except BaseException:
        file.close()
        raise


def unpacked_file(file: MappedFile, unpacking: Unpacking) -> MappedFile:
    """Unpack `file` into an anonymous temporary file, and return the result memory-mapped."""
    with os.fdopen(os.dup(file.descriptor), "rb") as source, unpacked(source, file.path, unpacking) as inside:
        return MappedFile(Path(f"/dev/fd/{inside.fileno()}"), refuse_in_use=False)


def _no_snapshot(path: Path, head: bytes) -> errors.NoSnapshot:
    what, next_step = described(head, path)
    return errors.NoSnapshot(
        f"`{path.name}` is not a snapshot: it is {what}",
        where=shown(path),
        next_step=next_step,
    )
