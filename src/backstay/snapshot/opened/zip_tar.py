"""Extract the snapshot from a zip or tar archive, for use by the `unpack` module.

All other files are ignored, because RKE1 and many scripts add files such as certificates. An archive with several
snapshots is normally rejected.
"""

import tarfile
import zipfile
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import islice
from typing import IO, Any, BinaryIO, NamedTuple, cast

from backstay import errors
from backstay.snapshot.opened.compression import PIECE_BYTES
from backstay.snapshot.opened.file_type import HEAD_BYTES, ZIP, is_database, packing

DATABASE, LOG = "member/snap/db", "member/wal/"
MOST_ENTRIES = 10_000
LARGEST_INDEX = 16 << 20
"""The maximum size of a zip file's central directory or of all headers in a tar file. Python's readers keep this data
in memory.
"""
_MOST_GLOBAL_FIELDS = 100
_SPARSE_SEGMENT_BYTES = 64
_MOST_NAMED = 5
_ENCRYPTED = 0x1
"""The flag bit that marks a zip entry as password-protected."""


class _Entry(NamedTuple):
    name: str
    open: Callable[[], IO[bytes]]


class _IndexReader:
    """An archive file wrapper that raises an error if more than `LARGEST_INDEX` bytes are read before `end_index` is called."""

    def __init__(self, source: BinaryIO) -> None:
        self._source = source
        self._left: int | None = LARGEST_INDEX

    def __getattr__(self, name: str) -> Any:
        return getattr(self._source, name)

    def read(self, size: int = -1) -> bytes:
        if self._left is None:
            return self._source.read(size)
        data = self._source.read(size if 0 <= size <= self._left else self._left + 1)
        self.spend(len(data))
        return data

    def spend(self, size: int) -> None:
        assert self._left is not None
        self._left -= size
        if self._left < 0:
            raise _IndexTooLargeError(f"its file index is larger than {LARGEST_INDEX >> 20} MiB")

    def end_index(self) -> None:
        self._left = None


class _IndexTooLargeError(RuntimeError):
    """Raised if the index of a tar or zip archive is too large.

    This is a `RuntimeError` so that it passes through `tarfile` and `zipfile`, but is still handled like any other sign
    of a corrupt file (see `compression.DAMAGE`).
    """


def snapshot_pieces(kind: str, source: BinaryIO, where: str) -> Iterator[bytes]:
    """Yield the content of the snapshot in an archive, in chunks. If the archive contains just one file, that file is
    assumed to be the snapshot.

    Raises `NoSnapshot` if no single snapshot can be chosen or the archive contains a data directory. Raises
    `DecryptionFailed` for a password-protected zip file, and an exception from `compression.DAMAGE` if the archive is
    corrupt.
    """
    reader = _IndexReader(source)
    if kind == ZIP:
        with zipfile.ZipFile(cast(BinaryIO, reader)) as archive:
            reader.end_index()
            yield from _chosen(_zip_entries(archive, where), where)
        return
    with tarfile.open(fileobj=cast(BinaryIO, reader), mode="r:") as archive_of_files:
        entries = list(islice(_tar_entries(archive_of_files, reader), MOST_ENTRIES))
        reader.end_index()
        yield from _chosen(iter(entries), where)


def _zip_entries(archive: zipfile.ZipFile, where: str) -> Iterator[_Entry]:
    for member in archive.infolist():
        if zipfile.ZipInfo.is_dir(member):
            continue
        if member.flag_bits & _ENCRYPTED:
            raise errors.DecryptionFailed(
                "the zip file is password-protected",
                where=where,
                next_step=f"extract it with `7z x {where}`, which prompts for the password, and specify the extracted file",
            )
        # Python's zipfile cannot limit the memory used for LZMA decompression.
        if member.compress_type == zipfile.ZIP_LZMA:
            raise errors.FormatInvalid(
                "LZMA-compressed zip files are not supported",
                where=where,
                next_step=f"extract it with `7z x {where}` and specify the extracted file",
            )
        yield _Entry(member.filename, partial(archive.open, member))


def _tar_entries(archive: tarfile.TarFile, reader: _IndexReader) -> Iterator[_Entry]:
    def opened(member: tarfile.TarInfo) -> IO[bytes]:
        file = archive.extractfile(member)
        assert file is not None  # `extractfile` does not return None for a regular file.
        return file

    for entry in archive:
        if len(archive.pax_headers) > _MOST_GLOBAL_FIELDS:  # tarfile copies the global headers into every entry.
            raise _IndexTooLargeError(f"its global header has more than {_MOST_GLOBAL_FIELDS} fields")
        reader.spend(_SPARSE_SEGMENT_BYTES * len(entry.sparse or ()))
        if entry.isfile():
            yield _Entry(entry.name, partial(opened, entry))


def _chosen(entries: Iterator[_Entry], where: str) -> Iterator[bytes]:
    """Yield the content of the snapshot in the archive. If the archive contains only one file, use that file even if it
    does not look like a snapshot, so that a corrupt snapshot is reported as corrupt.
    """
    every = [entry for entry, _ in zip(entries, range(MOST_ENTRIES), strict=False)]
    heads = [_head(entry) for entry in every]
    databases = [entry for entry, head in zip(every, heads, strict=True) if is_database(head)]
    packed = [entry for entry, head in zip(every, heads, strict=True) if packing(head, entry.name)]
    if any(database.name.endswith(DATABASE) for database in databases) and any(LOG in entry.name for entry in every):
        raise errors.NoSnapshot(
            "the archive contains a data directory, whose latest writes may exist only in its WAL",
            where=where,
            next_step="extract the archive and specify the directory that contains `member`",
        )
    found = databases or packed or (every if len(every) == 1 else [])
    if len(found) != 1:
        raise _unclear(found, every, where)
    with found[0].open() as reader:
        while piece := reader.read(PIECE_BYTES):
            yield piece


def _head(entry: _Entry) -> bytes:
    with entry.open() as reader:
        return reader.read(HEAD_BYTES)


def _unclear(found: Sequence[_Entry], every: Sequence[_Entry], where: str) -> errors.BackstayError:
    if found:
        return errors.NoSnapshot(
            f"the archive contains {len(found)} snapshots",
            where=where,
            why=_named(found),
            next_step="extract the archive and specify one of the snapshots",
        )
    return errors.NoSnapshot(
        "the archive does not contain a snapshot", where=where, why=_named(every) if every else "the archive is empty"
    )


def _named(entries: Sequence[_Entry]) -> str:
    more = f" and {len(entries) - _MOST_NAMED} more" if len(entries) > _MOST_NAMED else ""
    return "the archive contains " + ", ".join(entry.name for entry in entries[:_MOST_NAMED]) + more
