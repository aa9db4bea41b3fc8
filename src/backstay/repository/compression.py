"""zstd with a limit: `unpack` never returns more bytes than the caller allows."""

import io
from collections.abc import Iterable, Iterator
from compression import zstd
from typing import BinaryIO, cast

from backstay import errors
from backstay.crypto.object_encryption import damaged
from backstay.text.values import size_text

LEVEL = 3
BASE_LEVEL = 2
"""The level for base runs. It takes half the time of `LEVEL`, and the size differs little: from 0.4 % less to 4 % more."""
LARGEST_CONTENT = 64 << 20
"""The most bytes that one frame may have when it is unpacked."""


def pack(content: bytes, level: int = LEVEL) -> bytes:
    """One zstd frame with its size in the header. Raises `RecordTooLarge` if `unpack` would refuse it."""
    if len(content) > LARGEST_CONTENT:
        raise errors.RecordTooLarge(
            "an etcd value is too large to back up",
            why=f"the combined size of the key and value is {size_text(len(content))}; the limit is "
            f"{size_text(LARGEST_CONTENT)}",
        )
    return zstd.compress(content, level)


def pack_pieces(pieces: Iterable[bytes], level: int) -> Iterator[bytes]:
    """Compress `pieces` into one zstd frame, piece by piece, so that the whole content need not fit in memory."""
    compressor = zstd.ZstdCompressor(level)
    yield from filter(None, map(compressor.compress, pieces))
    yield compressor.flush()


def open_packed(packed: bytes | BinaryIO) -> BinaryIO:
    """Open `packed` for reading piece by piece. Reading raises `EOFError` or `PackedError` if it is damaged."""
    return cast("BinaryIO", zstd.open(io.BytesIO(packed) if isinstance(packed, bytes) else packed))


PackedError = zstd.ZstdError


def unpack(packed: bytes, where: str, *, largest: int = LARGEST_CONTENT) -> bytes:
    """The content of one zstd frame. Raises `ObjectDamaged` for anything else, and for more than `largest` bytes."""
    decompressor = zstd.ZstdDecompressor()
    try:
        content = decompressor.decompress(packed, largest + 1)
    except zstd.ZstdError as problem:
        raise damaged(where, f"its content cannot be decompressed ({problem})") from problem
    if not decompressor.eof or decompressor.unused_data or len(content) > largest:
        raise damaged(where, "its content is truncated, too large, or followed by trailing data")
    return content
