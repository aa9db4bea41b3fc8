"""A blob store driver for a directory on an SFTP server, built on asyncssh. It stores one file per blob, with the same
layout as the `local` driver.

A blob is first written to a hidden file (`.part-` plus a random token) and synced if the server supports
`fsync@openssh.com`. It then gets its final name through `hardlink@openssh.com` or a plain SFTP rename. Both should fail
if the name exists, and `capability_probe` detects servers that overwrite the file instead. Replacing a blob requires
`posix-rename@openssh.com`. SFTP cannot sync a directory. A lost connection may leave a hidden file behind, which is not
listed unless `has_foreign_names` is set.
"""

import builtins
import contextlib
import secrets
import stat
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from pathlib import PurePosixPath

import asyncssh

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
    may_contain,
    not_found,
    pieces,
    sorted_by_name,
    unlockable,
)
from backstay.blobs.sftp.connection import NOTHING_THERE, SftpConnection, SftpOptions

PART = ".part-"
WRITE_BYTES = 4 << 20
READS_AT_ONCE = 8


class SftpStore:
    """A blob store that keeps objects as files in a directory on an SFTP server."""

    def __init__(self, options: SftpOptions) -> None:
        self._connection = SftpConnection(options)
        self._root = PurePosixPath(options.directory)
        self.has_foreign_names = False

    @property
    def location(self) -> str:
        return self._connection.location

    def features(self) -> Features:
        return Features(
            reads_ranges=Answer.YES, lists_at_once=Answer.YES, reads_at_once=READS_AT_ONCE, lists_whole_folders=True
        )

    def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
        final = self._path(name)
        temporary = str(PurePosixPath(final).with_name(f"{PART}{secrets.token_hex(8)}"))
        file = self._connection.run(self._begin(name, final, temporary, create_only=create_only), name)
        size = 0
        try:
            for data in _gathered(content):
                self._connection.run(self._write(file, data), name)
                size += len(data)
            self._connection.run(self._publish(file, name, temporary, final, create_only=create_only), name)
        except BaseException:
            # Cleanup also fails if the connection was lost. The temporary file then remains, but readers ignore it.
            with contextlib.suppress(errors.BackstayError):
                self._connection.run(self._abandon(file, temporary), name)
            raise
        return size

    def get(self, name: str, *, offset: int = 0, length: int | None = None) -> Chunks:
        check_range(offset, length)
        path = self._path(name)
        size = self.stat(name).size
        end = size if length is None else min(size, offset + length)
        if offset >= end:
            return
        file = self._connection.run(self._open(path), name)
        try:
            while offset < end:
                chunk = self._connection.run(self._read(file, min(CHUNK_BYTES, end - offset), offset), name)
                if not chunk:
                    why = f"the file was truncated from {size} to {offset} bytes while it was being read"
                    raise errors.StorageBrokenOff(f"cannot read `{name}`", where=self.location, why=why)
                offset += len(chunk)
                yield chunk
        finally:
            with contextlib.suppress(errors.BackstayError):
                self._connection.run(file.close(), name)

    def stat(self, name: str) -> Blob:
        attributes = self._connection.run(self._lstat(self._path(name)), name)
        if not stat.S_ISREG(attributes.permissions or 0):
            raise not_found(self, name)
        return _blob(name, attributes)

    def list(self, prefix: str = "") -> Sequence[Blob]:
        return self.list_after(prefix, "")

    def list_after(self, prefix: str, after: str) -> Sequence[Blob]:
        return sorted_by_name(self._connection.run(self._walk(self._root, "", prefix, after), ""))

    def delete(self, name: str) -> None:
        self._connection.run(self._remove(name), name)

    def lock(self, name: str, until: datetime) -> None:
        raise unlockable(self)

    def locked_until(self, name: str) -> datetime | None:
        raise unlockable(self)

    def close(self) -> None:
        self._connection.close()

    # --- these functions run in the thread of the connection ---

    async def _begin(self, name: str, final: str, temporary: str, *, create_only: bool) -> asyncssh.SFTPClientFile:
        client = await self._connection.client()
        if create_only and await client.lexists(final):
            raise exists(self, name)
        parents = [PurePosixPath(final).parent]
        while parents[-1] != self._root:
            parents.append(parents[-1].parent)
        for directory in reversed(parents[:-1]):
            if not await client.lexists(str(directory)):
                try:
                    await client.mkdir(str(directory), asyncssh.SFTPAttrs(permissions=0o700))
                except asyncssh.SFTPFailure, asyncssh.SFTPFileAlreadyExists:
                    # If the directory exists now, another writer has just created it.
                    if not await client.lexists(str(directory)):
                        raise
            if not await client.isdir(str(directory)):
                raise exists(self, name, "a component of this path is a file, not a directory")
        return await client.open(temporary, "xb", asyncssh.SFTPAttrs(permissions=0o600), block_size=-1)

    async def _write(self, file: asyncssh.SFTPClientFile, data: bytes) -> None:
        await file.write(data)

    async def _publish(
        self, file: asyncssh.SFTPClientFile, name: str, temporary: str, final: str, *, create_only: bool
    ) -> None:
        client = await self._connection.client()
        with contextlib.suppress(asyncssh.SFTPOpUnsupported):
            await file.fsync()
        await file.close()
        if not create_only:
            await client.posix_rename(temporary, final)
            return
        try:
            try:
                await client.link(temporary, final)
            except asyncssh.SFTPOpUnsupported, asyncssh.SFTPPermissionDenied, asyncssh.SFTPFailure:
                # File systems without hard links (vfat, exFAT, some NAS devices) may report any of these errors. Fall
                # back to a plain rename, which also fails if the name exists.
                if await client.lexists(final):
                    raise
                await client.rename(temporary, final)
                return
        except asyncssh.SFTPError as problem:
            # SFTP version 3 has no error code for a file that already exists.
            if await client.lexists(final):
                raise exists(self, name) from problem
            raise
        # The blob has been published, so failing to remove the temporary file is harmless.
        with contextlib.suppress(asyncssh.SFTPError):
            await client.remove(temporary)

    async def _abandon(self, file: asyncssh.SFTPClientFile, temporary: str) -> None:
        client = await self._connection.client()
        with contextlib.suppress(asyncssh.SFTPError, ValueError):
            await file.close()
        with contextlib.suppress(asyncssh.SFTPError):
            await client.remove(temporary)

    async def _open(self, path: str) -> asyncssh.SFTPClientFile:
        client = await self._connection.client()
        return await client.open(path, "rb")

    async def _read(self, file: asyncssh.SFTPClientFile, size: int, offset: int) -> bytes:
        data = await file.read(size, offset)
        # `data` is always bytes because the file is open in binary mode.
        return data.encode() if isinstance(data, str) else data

    async def _lstat(self, path: str) -> asyncssh.SFTPAttrs:
        client = await self._connection.client()
        return await client.lstat(path)

    async def _remove(self, name: str) -> None:
        path, client = self._path(name), await self._connection.client()
        try:
            blob = _blob(name, await client.lstat(path))
            await client.remove(path)
        except NOTHING_THERE:
            return
        except asyncssh.SFTPFailure:
            if not await client.isdir(path):
                raise
            return
        if is_in_finished_folder(blob):
            with contextlib.suppress(asyncssh.SFTPError):  # The directory may not be empty.
                await client.rmdir(str(PurePosixPath(path).parent))

    async def _walk(self, directory: PurePosixPath, above: str, prefix: str, after: str) -> Sequence[Blob]:
        client = await self._connection.client()
        blobs: builtins.list[Blob] = []
        async for entry in client.scandir(str(directory)):
            name = above + (entry.filename if isinstance(entry.filename, str) else "")
            mode = entry.attrs.permissions or 0
            if not is_name(name, is_foreign=self.has_foreign_names):
                continue
            if stat.S_ISDIR(mode):
                below = f"{name}/"
                if may_contain(below, prefix, after):
                    try:
                        blobs += await self._walk(self._root / name, below, prefix, after)
                    except NOTHING_THERE:
                        # An empty directory was removed concurrently. This is an error only if the root directory is
                        # also missing.
                        await client.stat(str(self._root))
            elif name > after and name.startswith(prefix) and stat.S_ISREG(mode):
                blobs.append(_blob(name, entry.attrs))
        return blobs

    def _path(self, name: str) -> str:
        return str(self._root / check_name(name, is_foreign=self.has_foreign_names))


def _gathered(content: Content) -> Iterator[bytes]:
    """Yield `content` in chunks that are large enough for efficient SFTP writes."""
    waiting = bytearray()
    for piece in pieces(content):
        view = memoryview(piece)
        for start in range(0, len(view), WRITE_BYTES):
            waiting += view[start : start + WRITE_BYTES]
            if len(waiting) >= WRITE_BYTES:
                yield bytes(waiting)
                waiting.clear()
    if waiting:
        yield bytes(waiting)


def _blob(name: str, attributes: asyncssh.SFTPAttrs) -> Blob:
    return Blob(name, attributes.size or 0, datetime.fromtimestamp(attributes.mtime or 0, UTC))
