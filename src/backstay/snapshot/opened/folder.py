"""Find snapshots, compressed or not, in a backup directory by reading the start of each file.

This is used by `open_store` and the `import` command. kops, kubespray and OpenShift create directories that contain one
snapshot alongside other files.
"""

import itertools
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, NamedTuple, cast
lazy import tarfile

from backstay import errors
from backstay.errors.suggest import OWN, suggest
from backstay.repository import object_names
from backstay.runtime import file_status
from backstay.snapshot.opened.file_type import (
    ARCHIVES,
    ENCRYPTED,
    HEAD_BYTES,
    TAR,
    described,
    is_database,
    is_increment,
    is_unfinished,
    packing,
)  # fmt: skip
lazy from backstay.snapshot.opened import compression, zip_tar

_MOST_NAMED = 3
_MOST_UNPACKED_BYTES = 256 << 20
"""The number of decompressed bytes after which the search for a snapshot in a compressed tar archive is abandoned."""


class Glance(NamedTuple):
    """The file type detected from a file's first bytes. `packed` is the compression or encryption format, and
    `is_snapshot` is None if detection was inconclusive.
    """

    packed: str
    is_snapshot: bool | None
    what: str = ""
    """A description of the file type, if the file is not a snapshot and its type is known."""


def glance(path: Path) -> Glance:
    """Detect a file's type from its first bytes. Raises `OSError` if the file cannot be read."""
    with path.open("rb") as file:
        head = file.read(HEAD_BYTES)
        packed = packing(head, path.name)
        if is_increment(path.name) or not packed:
            return Glance(packed, *_judged(head, path.name))
        if packed in ENCRYPTED:
            return Glance(packed, None)
        file.seek(0)
        try:
            return Glance(packed, *_inside(packed, file, path))
        except errors.NoSnapshot:
            return Glance(packed, False, "an archive without a snapshot")
        except (*compression.DAMAGE, errors.BackstayError):
            return Glance(packed, None)


def is_repository(folder: Path) -> bool:
    """Check whether a directory is a backup repository, possibly an incomplete one. Raises `OSError` if it cannot be read."""
    has_backups = all(file_status.is_dir(folder / prefix) for prefix in (object_names.MANIFESTS, object_names.RUNS))
    return has_backups or file_status.is_file(folder / object_names.DESCRIPTION)


def snapshot_of(folder: Path) -> Path:
    """Return the only snapshot in a directory. Raises `SourceUnknown`, describing the directory's contents, unless
    there is exactly one, or `OSError` on a read error.
    """
    if is_repository(folder):
        raise errors.SourceUnknown(
            f"`{folder}` is a backup repository",
            where=str(folder),
            next_step=f"restore one of its backups to a file: `{suggest(OWN, 'backstay restore {} --to FILE', folder)}`",
        )
    folders, found = [], []
    for path in sorted(folder.iterdir()):
        if path.name.startswith("."):
            continue
        if file_status.is_dir(path):
            folders.append(path)
        elif file_status.is_file(path) and not is_unfinished(path.name):
            seen = glance(path)
            if seen.is_snapshot or (seen.is_snapshot is None and seen.packed):
                found.append(path)
    if len(found) == 1:
        return found[0]
    what, step = f"`{folder}` is not an etcd data directory", ""
    if found:
        why = f"the directory contains {len(found)} snapshots"
        step = f"specify one of the snapshots, such as `{found[-1]}`"
    else:
        why = "the directory does not contain a snapshot"
        if folders:
            why += f"; it has these subdirectories: {', '.join(child.name for child in folders[-_MOST_NAMED:])}"
            step = f"specify a subdirectory, such as `{folders[-1]}`, or a snapshot in it"
    raise errors.SourceUnknown(what, where=str(folder), why=why, next_step=step)


def _judged(head: bytes, name: str) -> tuple[bool | None, str]:
    if is_database(head):
        return True, ""
    what, _ = described(head, Path(name))
    return (False, what) if what else (None, "")


def _inside(packed: str, file: BinaryIO, path: Path) -> tuple[bool | None, str]:
    name = path.name.rpartition(".")[0]
    if packed in ARCHIVES:
        begun = next(zip_tar.snapshot_pieces(packed, file, str(path)), b"")
        return _judged(begun[:HEAD_BYTES], name)
    pieces = compression.pieces(packed, file, str(path))
    begun = next(pieces, b"")
    within = packing(begun[:HEAD_BYTES], name)
    if within == TAR:
        return _in_tar(itertools.chain((begun,), pieces))
    return (None, "") if within else _judged(begun[:HEAD_BYTES], name)


def _in_tar(pieces: Iterator[bytes]) -> tuple[bool | None, str]:
    """Check whether a tar archive contains a snapshot, reading the archive as a stream."""
    stream = _Stream(pieces)
    with tarfile.open(fileobj=cast(BinaryIO, stream), mode="r|") as archive:
        for member in archive:
            content = archive.extractfile(member)
            if content is not None and is_database(content.read(HEAD_BYTES)):
                return True, ""
            if stream.given > _MOST_UNPACKED_BYTES:
                return None, ""
    return False, "an archive without a snapshot"


class _Stream:
    """A non-seekable file-like wrapper around an iterator of byte chunks."""

    def __init__(self, pieces: Iterator[bytes]) -> None:
        self._pieces, self._ready, self.given = pieces, b"", 0

    def read(self, size: int) -> bytes:
        """Read `size` bytes, or fewer at the end of the stream."""
        while len(self._ready) < size and (piece := next(self._pieces, b"")):
            self._ready += piece
        taken, self._ready = self._ready[:size], self._ready[size:]
        self.given += len(taken)
        return taken
