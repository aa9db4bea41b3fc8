"""A blob store driver for a local directory or mounted file system. Each blob is a file whose relative path is the
blob's name.

A blob is first written and synced to a hidden file named `.part-` plus a random token. With `create_only`, it is then
normally hard-linked to its final name, which fails if the name exists. Otherwise, it is renamed. Finally, the directory
is synced. A writer holds a lock on its hidden file. If the writer is killed, a later process that writes to that
directory deletes the file.

An object lock is stored as an expiry date in a hidden file named `.until-` plus the blob's name. The lock is advisory,
so a user with shell access can still delete the blob (docs/decisions/0051).

The driver never creates the root directory, because files would be written to the system disk if the backup disk were
not mounted. Symlinks are not treated as blobs, and listings do not follow them. Data is written through `durable.Disk`.
"""

import contextlib
import errno
import os
import stat
import threading
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from pathlib import Path

from backstay import errors
from backstay.blobs.interface import (
    CHUNK_BYTES,
    Answer,
    Blob,
    Chunks,
    Content,
    Features,
    check_name,
    check_range,
    exists,
    is_in_finished_folder,
    is_name,
    locked,
    may_contain,
    not_found,
    pieces,
    sorted_by_name,
)
from backstay.runtime import file_status
lazy from backstay.blobs.hints import missing_directory
lazy from backstay.durable import Disk, Held, LocalDisk, hold_file, remove_leftovers
lazy from backstay.durable.hints import step_for
lazy from backstay.durable.os_errors import RoomRefusedError
lazy from backstay.durable.pacing import freed_in_steps
lazy from backstay.durable.room import NOTE_BYTES, grant_room
lazy from backstay.runtime.out_of_memory import is_out_of_memory, memory_error

UNTIL = ".until-"
_MODE = 0o600
_BACKUP_DATA = "runs/"
"""The name prefix of backup data files. There is no limit on their number, so even small ones could fill the disk. Free
space is therefore checked before every blob with this prefix is written.
"""
_WRITE_BACK_BYTES = 16 << 20
_FULL = (errno.ENOSPC, errno.EDQUOT)
_DENIED = (errno.EACCES, errno.EPERM, errno.EROFS)
_NOTHING_THERE = (errno.ENOENT, errno.ENOTDIR)


class LocalStore:
    """A blob store that keeps objects as files under `root`, readable only by their owner."""

    def __init__(self, root: Path, disk: Disk | None = None) -> None:
        self._root = root
        self._disk = disk or LocalDisk()
        self._swept: set[Path] = set()
        self._lock = threading.Lock()

    @property
    def location(self) -> str:
        return str(self._root)

    def features(self) -> Features:
        yes = Answer.YES
        return Features(
            lists_whole_folders=True,
            create_refuses_existing=yes,
            synced_on_return=yes,
            reads_ranges=yes,
            lists_at_once=yes,
            deletes=Answer.UNKNOWN,
            locks=yes,
        )

    def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
        final = self._path(name)
        with self._translated(name):
            if create_only and os.path.lexists(final):
                raise exists(self, name)
            self._make_parents(final.parent)
            if not file_status.is_dir(final.parent):
                raise exists(self, name, "a component of this path is a file, not a directory")
            self._sweep(final.parent)
            temporary, descriptor = hold_file(self._disk, final.parent, _MODE)
        try:
            size = 0
            try:
                for piece in pieces(content):
                    with self._translated(name):
                        if not size and name.startswith(_BACKUP_DATA):
                            grant_room(descriptor, NOTE_BYTES)
                        self._disk.write(descriptor, [piece])
                    size += len(piece)
                with self._translated(name):
                    self._disk.sync(descriptor)
                    self._publish(temporary, final, create_only=create_only)
            finally:
                os.close(descriptor)
        except BaseException:
            with contextlib.suppress(OSError):
                temporary.unlink()
            raise
        with self._translated(name):
            self._disk.sync_directory(final.parent)
        return size

    def stage(self) -> LocalBlob:
        """Start writing a blob whose name is not yet known."""
        with self._translated(""):
            self._require_root()
            self._sweep(self._root)
            grant_room(self._root, NOTE_BYTES)
            return LocalBlob(self, hold_file(self._disk, self._root, _MODE))

    def get(self, name: str, *, offset: int = 0, length: int | None = None) -> Chunks:
        check_range(offset, length)
        with self._translated(name), open(self._open(name), "rb", buffering=0) as file:
            size = os.fstat(file.fileno()).st_size
            end = size if length is None else min(size, offset + length)
            while offset < end:
                chunk = os.pread(file.fileno(), min(CHUNK_BYTES, end - offset), offset)
                if not chunk:
                    why = f"the file was truncated from {size} to {offset} bytes while it was being read"
                    raise errors.StorageBrokenOff(f"cannot read `{name}`", where=self.location, why=why)
                offset += len(chunk)
                yield chunk

    def stat(self, name: str) -> Blob:
        with self._translated(name):
            status = os.lstat(self._path(name))
        if not stat.S_ISREG(status.st_mode):
            raise not_found(self, name)
        return _blob(name, status)

    def list(self, prefix: str = "") -> Sequence[Blob]:
        return self.list_after(prefix, "")

    def list_after(self, prefix: str, after: str) -> Sequence[Blob]:
        with self._translated(""):
            self._require_root()
            return sorted_by_name(self._walk(str(self._root), "", prefix, after))

    def delete(self, name: str) -> None:
        path = self._path(name)
        with self._translated(name):
            self._require_root()
            until = self._lock_of(path)
            if until is not None and datetime.now(UTC) < until and file_status.is_file(path):
                raise locked(self, name, until)
            try:
                blob = _blob(name, path.lstat())
                with freed_in_steps(path):
                    path.unlink()
                self._sidecar(path).unlink(missing_ok=True)
            except OSError as problem:
                if problem.errno not in _NOTHING_THERE and not file_status.is_dir(path):
                    raise
                return
            with contextlib.suppress(FileNotFoundError):  # Another process may have removed the directory.
                self._disk.sync_directory(path.parent)
        if is_in_finished_folder(blob):
            with contextlib.suppress(OSError):  # The directory may not be empty.
                path.parent.rmdir()

    def lock(self, name: str, until: datetime) -> None:
        path = self._path(name)
        self.stat(name)
        with self._translated(name):
            before = self._lock_of(path)
            if before is not None and before >= until:
                return
            temporary, descriptor = hold_file(self._disk, path.parent, _MODE)
            try:
                self._disk.write(descriptor, [f"{until.astimezone(UTC).isoformat()}\n".encode()])
                self._disk.sync(descriptor)
                os.replace(temporary, self._sidecar(path))
            finally:
                os.close(descriptor)
            self._disk.sync_directory(path.parent)

    def locked_until(self, name: str) -> datetime | None:
        self.stat(name)
        with self._translated(name):
            return self._lock_of(self._path(name))

    def _lock_of(self, path: Path) -> datetime | None:
        """Return the lock expiry from a blob's sidecar file, or None if there is no such file. If the date cannot be
        parsed, the blob is locked indefinitely.
        """
        try:
            return datetime.fromisoformat(self._sidecar(path).read_text(encoding="ascii").strip())
        except ValueError:
            return datetime.max.replace(tzinfo=UTC)
        except OSError as problem:
            if problem.errno not in _NOTHING_THERE:
                raise
            return None

    def _sidecar(self, path: Path) -> Path:
        return path.with_name(f"{UNTIL}{path.name}")

    def close(self) -> None:
        """Do nothing, because this driver does not hold any resources between calls."""

    def _path(self, name: str) -> Path:
        return self._root / check_name(name)

    def _missing_root(self) -> errors.BackstayError:
        return missing_directory(self._root)

    def _require_root(self) -> None:
        if not file_status.is_dir(self._root):
            raise self._missing_root()

    def _make_parents(self, directory: Path) -> None:
        self._require_root()
        if directory == self._root or file_status.is_dir(directory):
            return
        self._make_parents(directory.parent)
        with contextlib.suppress(FileExistsError):  # Another writer may have just created the directory.
            self._disk.make_directory(directory, 0o700)
        self._disk.sync_directory(directory.parent)

    def _publish(self, temporary: Path, final: Path, *, create_only: bool) -> None:
        if create_only:
            self._disk.publish(temporary, final)
        else:
            os.replace(temporary, final)

    def _sweep(self, directory: Path) -> None:
        """Remove temporary files left by writers that have exited. Each directory is cleaned only once."""
        with self._lock:
            if directory in self._swept:
                return
            self._swept.add(directory)
        remove_leftovers(directory)

    def _open(self, name: str) -> int:
        # Without O_NONBLOCK, opening the path would block forever if it is a FIFO.
        flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
        # Avoid `Path` here because constructing one costs more than the read itself.
        descriptor = os.open(f"{self._root}/{check_name(name)}", flags)
        if not stat.S_ISREG(os.fstat(descriptor).st_mode):
            os.close(descriptor)
            raise not_found(self, name)
        return descriptor

    def _walk(self, directory: str, above: str, prefix: str, after: str) -> Iterator[Blob]:
        with os.scandir(directory) as entries:
            for entry in entries:
                name = above + entry.name
                if entry.is_dir(follow_symlinks=False):
                    below = f"{name}/"
                    if may_contain(below, prefix, after) and is_name(name):
                        try:
                            yield from self._walk(entry.path, below, prefix, after)
                        except FileNotFoundError:
                            # An empty directory was removed concurrently. This is an error only if the root directory
                            # is also missing.
                            self._require_root()
                elif (
                    name > after and name.startswith(prefix) and is_name(name) and entry.is_file(follow_symlinks=False)
                ):
                    # The file may have been deleted since the directory was read.
                    with contextlib.suppress(FileNotFoundError):
                        yield _blob(name, entry.stat(follow_symlinks=False))

    @contextlib.contextmanager
    def _translated(self, name: str) -> Iterator[None]:
        try:
            yield
        except OSError as problem:
            raise self._error(problem, name) from problem

    def _error(self, problem: OSError, name: str) -> errors.BackstayError:
        if is_out_of_memory(problem):
            return memory_error()
        why, where = problem.strerror or str(problem), self.location
        what = f"cannot read or write `{name}`" if name else "cannot list the directory"
        step = step_for(problem.errno)
        if isinstance(problem, RoomRefusedError):
            step = (
                "free up space on this disk, or move the backups to another disk and update `location` in backstay.toml"
            )
            return errors.StorageFull(f"not enough free space in `{where}`", where=where, why=why, next_step=step)
        if problem.errno in _FULL:
            return errors.StorageFull(what, where=where, why=why)
        if problem.errno in _DENIED:
            step = step or "run the command with sudo, or as a user with read and write access to this directory"
            return errors.StorageDenied(what, where=where, why=why, next_step=step)
        if problem.errno in (errno.EEXIST, errno.EISDIR):
            return exists(self, name)
        if problem.errno in (*_NOTHING_THERE, errno.ELOOP):
            if not file_status.is_dir(self._root):
                return self._missing_root()
            return not_found(self, name)
        return errors.StorageFailed(what, where=where, why=why, next_step=step)


class LocalBlob:
    """A staged blob in a local directory, which has a hidden temporary name until it is published."""

    def __init__(self, store: LocalStore, held: Held) -> None:
        self._store, self._held = store, held
        self._is_open = True
        self._waiting = self._size = 0

    def write(self, data: bytes, /) -> int:
        with self._store._translated(self._held.path.name):
            self._store._disk.write(self._held.descriptor, [data])
        self._waiting += len(data)
        self._size += len(data)
        if self._waiting >= _WRITE_BACK_BYTES and hasattr(os, "posix_fadvise"):
            # Start writeback now so that the final fsync is fast.
            start = self._size - self._waiting
            os.posix_fadvise(self._held.descriptor, start, self._waiting, os.POSIX_FADV_DONTNEED)
            self._waiting = 0
        return len(data)

    def publish(self, name: str) -> None:
        store, final = self._store, self._store._path(name)
        with store._translated(name):
            store._disk.sync(self._held.descriptor)
            store._make_parents(final.parent)
            store._publish(self._held.path, final, create_only=True)
            store._disk.sync_directory(final.parent)

    def close(self) -> None:
        if self._is_open:
            self._is_open = False
            with contextlib.suppress(OSError):
                self._held.path.unlink()  # The blob has either been published under its final name or been abandoned.
            os.close(self._held.descriptor)


def _blob(name: str, status: os.stat_result) -> Blob:
    return Blob(name, status.st_size, datetime.fromtimestamp(status.st_mtime, UTC))
