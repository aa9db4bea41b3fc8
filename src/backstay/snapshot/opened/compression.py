"""Streaming decompression of gzip, zstd, xz, bzip2 and zlib with bounded memory use.

The `unpack` module decompresses whole files, whereas the `folder` module decompresses only the start of each file.
"""

import bz2
import gzip
import lzma
import tarfile
import zipfile
import zlib
from collections.abc import Callable, Iterator, Mapping
from compression import zstd
from typing import Any, BinaryIO

from backstay import errors

PIECE_BYTES = 1 << 20
MOST_MEMORY_BYTES = 256 << 20
"""The memory limit for xz decompression. The highest compression level needs less than half of this, so only files with
an unusually large window exceed it.
"""

DAMAGE = (
    EOFError, OSError, ValueError, RuntimeError, zlib.error, lzma.LZMAError, zstd.ZstdError, zipfile.BadZipFile,
    tarfile.TarError,
)  # fmt: skip
"""The exceptions raised when decompressing a corrupt file. gzip and bzip2 raise `OSError`."""


def pieces(kind: str, source: BinaryIO, where: str) -> Iterator[bytes]:
    """Yield the decompressed content of `source` in chunks. Raises an exception from `DAMAGE` if the data is corrupt,
    or `FormatInvalid` if decompression would need too much memory.
    """
    try:
        yield from _READERS[kind](source)
    except (lzma.LZMAError, zstd.ZstdError) as problem:
        if "memory" not in str(problem).lower():
            raise
        tool = {"zstd": "zstd -d --long=31", "xz": "xz -d"}[kind]
        raise errors.FormatInvalid(
            "decompressing the file would exceed backstay's memory limit",
            where=where,
            why=str(problem),
            next_step=f"decompress the file with `{tool} < FILE > NEW-FILE` and specify the new file",
        ) from problem


def _through(opened: Any) -> Iterator[bytes]:
    with opened as reader:
        while piece := reader.read(PIECE_BYTES):
            yield piece


def _unzlib(source: BinaryIO) -> Iterator[bytes]:
    decompressor, data = zlib.decompressobj(), b""
    while not decompressor.eof:
        data = decompressor.unconsumed_tail or source.read(PIECE_BYTES)
        if not data:
            raise EOFError("the file is truncated")
        yield decompressor.decompress(data, PIECE_BYTES)


def _unxz(source: BinaryIO) -> Iterator[bytes]:
    """Decompress all xz streams in a file, skipping any zero padding between them."""
    data = source.read(PIECE_BYTES)
    while data:
        decompressor = lzma.LZMADecompressor(memlimit=MOST_MEMORY_BYTES)
        while not decompressor.eof:
            if decompressor.needs_input and not data and not (data := source.read(PIECE_BYTES)):
                raise EOFError("the file is truncated")
            yield decompressor.decompress(data, PIECE_BYTES)
            data = b""
        data = decompressor.unused_data
        while not (data := data.lstrip(b"\0")) and (more := source.read(PIECE_BYTES)):
            data = more


_READERS: Mapping[str, Callable[[BinaryIO], Iterator[bytes]]] = {
    "gzip": lambda source: _through(gzip.GzipFile(fileobj=source)),
    "bzip2": lambda source: _through(bz2.BZ2File(source)),
    "zstd": lambda source: _through(zstd.ZstdFile(source)),
    "xz": _unxz,
    "zlib": _unzlib,
}
