"""Compress and encrypt a verified snapshot in one pass with bounded memory. The result can be read with the standard
`zstd`, `age` and `gpg` tools.
"""

import hashlib
import shutil
import sys
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import BinaryIO, Protocol, Self
lazy from compression import zstd

from backstay.crypto import Recipients
from backstay.durable import translated
from backstay.telemetry import Progress
lazy from backstay.durable.nameless_file import NamelessFile

_CHUNK_BYTES = 1 << 20


@dataclass(frozen=True, slots=True)
class Sealing:
    """The compression setting and encryption recipients for a snapshot."""

    compress: bool = False
    recipients: Recipients | None = None

    @property
    def is_plain(self) -> bool:
        """Whether the snapshot is stored without compression or encryption."""
        return not self.compress and self.recipients is None

    @property
    def encryption(self) -> str:
        """The file suffix for the encryption format, or an empty string if the snapshot is not encrypted."""
        return self.recipients.suffix if self.recipients is not None else ""


class _Compressor(Protocol):
    def compress(self, data: bytes, /) -> bytes: ...
    def flush(self) -> bytes: ...


class _Stream:
    """Reads a file as a stream, reports to `progress`, and compresses the content if requested."""

    def __init__(self, path: Path, progress: Progress, compressor: _Compressor | None) -> None:
        self._file: BinaryIO = path.open("rb")
        self._progress = progress
        self._compressor = compressor
        self._ready = bytearray()
        self._ended = False

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._file.close()

    def read(self, size: int = -1, /) -> bytes:
        """Read at most `size` bytes. An empty result indicates the end of the stream."""
        wanted = size if size >= 0 else sys.maxsize
        while not self._ended and (not self._ready or size < 0):
            self._fill()
        taken = bytes(self._ready[:wanted])
        del self._ready[:wanted]
        return taken

    def _fill(self) -> None:
        chunk = self._file.read(_CHUNK_BYTES)
        self._progress.advance(len(chunk))
        if chunk:
            self._ready += chunk if self._compressor is None else self._compressor.compress(chunk)
        else:
            self._ended = True
            if self._compressor is not None:
                self._ready += self._compressor.flush()


def seal(source: Path, target: NamelessFile, sealing: Sealing, progress: Progress) -> None:
    """Compress and encrypt `source` into `target`. Raise `EncryptionFailed`, `TargetFull` or `InputOutput` on failure."""
    compressor = _zstd() if sealing.compress else None
    with translated(target.directory), _Stream(source, progress, compressor) as stream:
        progress.begin("sealing", source.stat().st_size)
        if sealing.recipients is not None:
            sealing.recipients.encrypt(stream, target)
        else:
            shutil.copyfileobj(stream, target, _CHUNK_BYTES)


def digest_of(path: Path) -> tuple[int, str]:
    """Return the size and SHA-256 hex digest of a file."""
    digest, size = hashlib.sha256(), 0
    with translated(path), path.open("rb") as file:
        while chunk := file.read(_CHUNK_BYTES):
            digest.update(chunk)
            size += len(chunk)
    return size, digest.hexdigest()


def _zstd() -> _Compressor:
    # The checksum allows `zstd -t` to detect corruption without backstay.
    compressor: _Compressor = zstd.ZstdCompressor(options={zstd.CompressionParameter.checksum_flag: 1})
    return compressor
