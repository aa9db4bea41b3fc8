"""Decrypt and decompress a file one layer at a time until the database is reached.

`open_file` uses this module, so every command that reads a snapshot accepts compressed and encrypted files. The result
is written to an anonymous file, which disappears when this process exits for any reason. The output size is limited
because a small compressed file can expand to any size.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import IO, Any, BinaryIO, cast

from backstay import errors
from backstay.durable import scratch_place, translated
from backstay.telemetry import Progress, SilentProgress
from backstay.text.values import size_text
lazy from backstay.crypto.age_gpg_decryption import open_age, open_gpg
lazy from backstay.durable.nameless_file import NamelessFile
lazy from backstay.snapshot.opened import compression, zip_tar
lazy from backstay.snapshot.opened.downloads import shown
lazy from backstay.snapshot.opened.file_type import AGE, ARCHIVES, GPG, HEAD_BYTES, packing

LARGEST_BYTES = 16 << 30
"""The maximum number of bytes written while unpacking one file, summed over all layers."""
MOST_LAYERS = 4


def _no_identities() -> Sequence[Any]:
    return ()


def _log_inside(directory: Path) -> Path | None:
    return None


@dataclass(frozen=True, slots=True)
class Unpacking:
    """Options for decrypting and decompressing a source, including where to write the result. `environment` is passed
    to gpg.

    Two options apply only to data directories. `adopt_log` causes uncommitted WAL entries to be replayed too. `log_of`
    is a function that returns the WAL directory if it is outside the data directory.
    """

    identities: Callable[[], Sequence[Any]] = _no_identities
    """A function that returns the age identities. It is called only if a file is encrypted with age."""
    environment: Mapping[str, str] = field(default_factory=dict)
    scratch: Path | None = None
    largest_bytes: int = LARGEST_BYTES
    progress: Progress = field(default_factory=SilentProgress)
    adopt_log: bool = False
    log_of: Callable[[Path], Path | None] = _log_inside

    @property
    def directory(self) -> Path:
        """The directory for unpacked files."""
        return self.scratch or scratch_place(self.environment)


@contextmanager
def unpacked(source: BinaryIO, path: Path, unpacking: Unpacking) -> Iterator[BinaryIO]:
    """Yield the fully unpacked content of `source`, which was opened from `path`, or `source` itself if it is not
    compressed or encrypted.

    May raise `DecryptionFailed`, `GpgMissing`, `BackupUnpackable`, `NoSnapshot`, `FormatInvalid` or `TargetFull`.
    """
    with ExitStack() as files:
        current, name, room = source, path.name, _Room(unpacking, path)
        for _ in range(MOST_LAYERS):
            kind = packing(_peek(current), name)
            if not kind:
                break
            scratch = unpacking.directory
            with translated(scratch):
                target = NamelessFile(scratch)
            files.push(target)
            unpacking.progress.begin(f"opening {path.name}", None)
            _unwrap(kind, current, _Bounded(target, unpacking.progress, room), unpacking, path)
            if current is not source:
                current.close()  # Free the disk space used by the previous layer.
            current = cast(BinaryIO, target)
            name = name.rpartition(".")[0] or name
        if packing(_peek(current), name):
            raise errors.BackupUnpackable(
                f"the file has more than {MOST_LAYERS} layers of compression or encryption",
                where=shown(path),
                next_step="unpack the file with the tools that created it and specify the unpacked file",
            )
        yield current


def _peek(file: IO[bytes]) -> bytes:
    file.seek(0)
    head = file.read(HEAD_BYTES)
    file.seek(0)
    return head


def _unwrap(kind: str, source: BinaryIO, target: _Bounded, unpacking: Unpacking, path: Path) -> None:
    sink = cast(BinaryIO, target)
    if kind == AGE:
        open_age(source, sink, unpacking.identities(), shown(path))
        return
    if kind == GPG:
        open_gpg(source, sink, unpacking.environment, shown(path))
        return
    pieces = zip_tar.snapshot_pieces if kind in ARCHIVES else compression.pieces
    try:
        for piece in pieces(kind, source, shown(path)):
            target.write(piece)
    except compression.DAMAGE as problem:
        raise errors.BackupUnpackable(
            f"the file cannot be unpacked as {kind}", where=shown(path), why=str(problem)
        ) from problem


class _Room:
    """A counter that enforces the limit on the total number of bytes written while unpacking a file."""

    def __init__(self, unpacking: Unpacking, path: Path) -> None:
        self._unpacking = unpacking
        self._left = unpacking.largest_bytes
        self._path = path

    @cached_property
    def scratch(self) -> Path:
        """The directory for temporary files."""
        return self._unpacking.directory

    def take(self, size: int) -> None:
        """Charge `size` bytes against the limit, and raise `BackupUnpackable` if it is exceeded."""
        self._left -= size
        if self._left < 0:
            raise errors.BackupUnpackable(
                f"the unpacked file would be larger than {size_text(self._unpacking.largest_bytes)}",
                where=shown(self._path),
                next_step="if the snapshot really is that large, unpack it manually and specify the unpacked file",
            )


_ELSEWHERE = "set TMPDIR to a directory with enough free space for the unpacked file"


class _Bounded:
    """A file wrapper that checks the size limit before each write."""

    def __init__(self, file: IO[bytes], progress: Progress, room: _Room) -> None:
        self._file, self._progress, self._room = file, progress, room

    def write(self, data: bytes, /) -> int:
        self._room.take(len(data))
        self._progress.advance(len(data))
        try:
            with translated(self._room.scratch):
                return self._file.write(data)
        except errors.TargetFull as problem:
            problem.next_step = _ELSEWHERE
            raise

    def flush(self) -> None:
        self._file.flush()
