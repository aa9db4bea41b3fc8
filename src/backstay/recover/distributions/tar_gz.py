"""Writes gzip-compressed tar archives durably. Directory entries precede their files because k0s does not create
missing directories.
"""

import contextlib
import gzip
import io
import tarfile
import zlib
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import IO, BinaryIO, cast

from backstay.durable import Disk, DurableFile, durable_file
from backstay.repository.points.companions import CompanionFile

_FASTEST = 1


class Archive:
    """A tar archive that is being written. `skipped` is the number of top directory levels for which no entries are
    written, so that extracting the archive does not change the permissions of those directories.
    """

    def __init__(self, archive: tarfile.TarFile, directory_mode: int, skipped: int, time: int) -> None:
        self._archive = archive
        self._directory_mode = directory_mode
        self._skipped = skipped
        self._time = time
        self._directories: set[PurePosixPath] = set()

    def add(self, name: str, content: IO[bytes], size: int, mode: int = 0o600) -> None:
        """Add a file that is owned by root."""
        entry = self._entry(name, mode)
        entry.size = size
        self._archive.addfile(entry, content)

    def add_companion(self, name: str, file: CompanionFile) -> None:
        """Add a control-plane file or symlink, preserving its permissions and owner."""
        entry = self._entry(name, file.listed.mode & 0o777)
        entry.uid = file.listed.uid
        entry.gid = file.listed.gid
        entry.size = len(file.content)
        if file.listed.link:
            entry.type = tarfile.SYMTYPE
            entry.linkname = file.listed.link
        self._archive.addfile(entry, io.BytesIO(file.content))

    def _entry(self, name: str, mode: int) -> tarfile.TarInfo:
        for parent in reversed(PurePosixPath(name).parents):
            if len(parent.parts) > self._skipped and parent not in self._directories:
                self._directories.add(parent)
                directory = tarfile.TarInfo(str(parent))
                directory.type = tarfile.DIRTYPE
                directory.mode = self._directory_mode
                directory.mtime = self._time
                self._archive.addfile(directory)
        entry = tarfile.TarInfo(name)
        entry.mode = mode
        entry.mtime = self._time
        return entry


@contextlib.contextmanager
def new_archive(disk: Disk, target: Path, *, directory_mode: int, skipped: int = 0) -> Iterator[Archive]:
    """Create the archive `target` atomically."""
    with (
        durable_file(disk, target) as file,
        gzip.GzipFile("", "wb", _FASTEST, cast(BinaryIO, _Sink(file)), mtime=0) as compressed,
        tarfile.open(fileobj=compressed, mode="w|") as archive,
    ):
        yield Archive(archive, directory_mode, skipped, int(file.path.stat().st_mtime))


def names_in(path: Path) -> list[str] | None:
    """Return the member names of a gzip-compressed tar archive, or None if the file is corrupt or not in that format."""
    try:
        with tarfile.open(path, "r:gz") as archive:
            names = archive.getnames()
            while archive.fileobj.read(1 << 20):  # Read to the end of the file so that gzip verifies its checksum.
                pass
    except OSError, EOFError, tarfile.TarError, zlib.error:
        return None
    return names


class _Sink:
    def __init__(self, file: DurableFile) -> None:
        self._file = file

    def write(self, data: bytes) -> int:
        self._file.write([data])
        return len(data)
