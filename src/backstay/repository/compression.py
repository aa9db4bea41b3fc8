"""zstd compression with a limit on the decompressed size, which `unpack` enforces."""

import io
from collections.abc import Iterable, Iterator
from compression import zstd
from typing import BinaryIO, cast

from backstay import errors
from backstay.crypto.object_encryption import damaged
from backstay.text.values import size_text

LEVEL = 3
BASE_LEVEL = 2
"""The compression level for the base data files of a full backup. It takes half the time of `LEVEL`, with output
between 0.4% smaller and 4% larger.
"""
LARGEST_CONTENT = 64 << 20
"""The maximum decompressed size of one frame, in bytes."""


def pack(content: bytes, level: int = LEVEL) -> bytes:
    """Compress `content` into a single zstd frame with the size in its header. Raises `RecordTooLarge` if it exceeds
    the limit that `unpack` accepts.
    """
    if len(content) > LARGEST_CONTENT:
        raise errors.RecordTooLarge(
            "an etcd value is too large to back up",
            why=f"the combined size of the key and value is {size_text(len(content))}; the limit is "
            f"{size_text(LARGEST_CONTENT)}",
        )
    return zstd.compress(content, level)


def pack_pieces(pieces: Iterable[bytes], level: int) -> Iterator[bytes]:
    """Compress `pieces` into a single zstd frame as a stream, so that the content need not fit in memory."""
    compressor = zstd.ZstdCompressor(level)
    yield from filter(None, map(compressor.compress, pieces))
    yield compressor.flush()


def open_packed(packed: bytes | BinaryIO) -> BinaryIO:
    """Open `packed` for streaming decompression. Reading raises `EOFError` or `PackedError` if the data is corrupt."""
    return cast("BinaryIO", zstd.open(io.BytesIO(packed) if isinstance(packed, bytes) else packed))


PackedError = zstd.ZstdError


def unpack(packed: bytes, where: str, *, largest: int = LARGEST_CONTENT) -> bytes:
    """Decompress a single zstd frame. Raises `ObjectDamaged` if the input is not exactly one valid frame or
    decompresses to more than `largest` bytes.
    """
    decompressor = zstd.ZstdDecompressor()
    try:
        content = decompressor.decompress(packed, largest + 1)
    except zstd.ZstdError as problem:
        raise damaged(where, f"its content cannot be decompressed ({problem})") from problem
    if not decompressor.eof or decompressor.unused_data or len(content) > largest:
        raise damaged(where, "its content is truncated, too large, or followed by trailing data")
    return content
