"""Open a corrupt snapshot (optionally compressed or encrypted), bare `db` file or data directory for salvage.

Most commands reject a database that has no valid meta page or does not match its WAL, but salvage accepts it. The files
are mapped read-only and locked so that etcd cannot write to them.
"""

import hashlib
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.errors import FormatError
from backstay.formats.bbolt import Buffer, Database
from backstay.formats.bbolt.damaged_file import open_remains
from backstay.formats.wal import Segment
from backstay.formats.wal.damaged_log import LogRemains
from backstay.runtime import file_status
from backstay.snapshot.opened import TRAILER_SIZE, MappedFile, Unpacking
from backstay.snapshot.opened.data_directory import empty_database, is_data_directory, map_segments, member_directory
from backstay.snapshot.opened.downloads import shown
from backstay.snapshot.opened.file_type import HEAD_BYTES, described, packing
from backstay.snapshot.opened.mapped_files import trailer_of
from backstay.snapshot.opened.open import unpacked_file
from backstay.snapshot.restore.source_check import data_directory_of
from backstay.telemetry import Progress
from backstay.text.values import size_text


@dataclass(frozen=True, slots=True)
class DamagedStore:
    """The readable parts of a corrupt snapshot or data directory. `log` is empty if the source is a single file."""

    path: Path
    description: str
    database: Database
    log: LogRemains
    notes: tuple[str, ...]
    files: tuple[MappedFile, ...]

    def require_unchanged(self) -> None:
        """Raise `SourceChanged` if any file has been modified since it was opened."""
        for file in self.files:
            file.require_unchanged()


@contextmanager
def open_damaged(path: Path, unpacking: Unpacking) -> Iterator[DamagedStore]:
    """Open a possibly corrupt source for salvage. May raise `SourceNotFound`, `SourceUnreadable`, `DirectoryInUse`,
    `NoSnapshot` or an unpacking error.
    """
    with ExitStack() as opened:
        if file_status.is_dir(path) and is_data_directory(path):
            yield _directory(opened, path, unpacking)
            return
        file = MappedFile(path, refuse_in_use=True)
        opened.callback(file.close)
        head = bytes(file.buffer[:HEAD_BYTES])
        if packing(head, path.name):
            packed, file = file, unpacked_file(file, unpacking)
            opened.callback(file.close)
            packed.close()
            head = bytes(file.buffer[:HEAD_BYTES])
        try:
            database = open_remains(file.buffer)
        except FormatError as problem:
            what, next_step = described(head, path)
            raise errors.NoSnapshot(
                f"`{path.name}` does not contain any database pages" + (f": it is {what}" if what else ""),
                where=shown(path),
                why=problem.why or problem.what,
                next_step=next_step,
            ) from problem
        directory = data_directory_of(path)
        notes = [] if directory is None else [f"only the database was read: specify {directory} to use its WAL as well"]
        if not _is_as_saved(file.buffer, unpacking.progress):
            notes.append("SHA-256 mismatch: the file has changed since it was saved, so any value may be corrupt")
        description = f"{shown(path)} ({size_text(file.size)})"
        yield DamagedStore(path, description, database, LogRemains(()), tuple(notes), (file,))


def _is_as_saved(file: Buffer, progress: Progress) -> bool:
    """Check whether the file matches its SHA-256 trailer. A file without a trailer passes."""
    trailer = trailer_of(file)
    if trailer is None:
        return True
    progress.begin("verifying the SHA-256 checksum", None)
    with memoryview(file) as content, content[:-TRAILER_SIZE] as saved:
        return hashlib.sha256(saved).digest() == trailer


def _directory(opened: ExitStack, path: Path, unpacking: Unpacking) -> DamagedStore:
    member = member_directory(path)
    database_path, notes = member / "snap" / "db", list[str]()
    database, size, files = empty_database(), 0, list[MappedFile]()
    if file_status.exists(database_path):
        file = MappedFile(database_path, refuse_in_use=True)
        opened.callback(file.close)
        size = file.size
        files.append(file)
        try:
            database = open_remains(file.buffer)
        except FormatError as problem:
            notes.append(f"no part of the database can be read: {problem.why or problem.what}")
    else:
        notes.append("there is no database")
    segments = list(map_segments(opened, unpacking.log_of(path) or member / "wal"))
    log = LogRemains(Segment(segment.path.name, segment.buffer) for segment in segments)
    described_log = f"WAL {size_text(sum(segment.size for segment in segments))}" if segments else "no WAL"
    description = f"{path} (database {size_text(size)}, {described_log})"
    return DamagedStore(path, description, database, log, tuple(notes), (*files, *segments))
