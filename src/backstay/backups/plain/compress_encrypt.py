"""Compresses and encrypts a verified snapshot in one pass, with bounded memory. `zstd`, `age` and `gpg` open the result."""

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
    """Whether to compress a snapshot, and for whom to encrypt it."""

    compress: bool = False
    recipients: Recipients | None = None

    @property
    def is_plain(self) -> bool:
        """Whether the snapshot is stored unchanged."""
        return not self.compress and self.recipients is None

    @property
    def encryption(self) -> str:
        """The file suffix of the encryption; empty without encryption."""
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
        """Read at most `size` bytes. The result is empty only at the end of the stream."""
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
    """Compress and encrypt `source` into `target`. Raises `EncryptionFailed`, `TargetFull`, `InputOutput`."""
    compressor = _zstd() if sealing.compress else None
    with translated(target.directory), _Stream(source, progress, compressor) as stream:
        progress.begin("sealing", source.stat().st_size)
        if sealing.recipients is not None:
            sealing.recipients.encrypt(stream, target)
        else:
            shutil.copyfileobj(stream, target, _CHUNK_BYTES)


def digest_of(path: Path) -> tuple[int, str]:
    """The size and the SHA-256 of a file."""
    digest, size = hashlib.sha256(), 0
    with translated(path), path.open("rb") as file:
        while chunk := file.read(_CHUNK_BYTES):
            digest.update(chunk)
            size += len(chunk)
    return size, digest.hexdigest()


def _zstd() -> _Compressor:
    # The checksum lets `zstd -t` find damage without backstay.
    compressor: _Compressor = zstd.ZstdCompressor(options={zstd.CompressionParameter.checksum_flag: 1})
    return compressor
