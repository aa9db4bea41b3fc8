"""Open the write-ahead log of a member whose database may be corrupt or missing."""

from contextlib import ExitStack, suppress
from functools import cached_property
from pathlib import Path

from backstay import errors
from backstay.errors import FormatError
from backstay.formats import raft_snapshot, wal
from backstay.formats.bbolt import Buffer
from backstay.formats.bbolt.damaged_file import open_remains
from backstay.formats.wal.stretches import Stretch, Stretches
from backstay.runtime import file_status
from backstay.runtime.closeable import Closing
from backstay.snapshot.opened import MappedFile, source_error
from backstay.snapshot.opened.data_directory import is_data_directory, member_directory, segment_paths
from backstay.snapshot.roll_forward.witnesses import DatabaseRemains
from backstay.store.durable.wal_replay import copied, unmap
from backstay.telemetry import Progress, SilentProgress


class MemberLog(Closing):
    """The WAL of the member in data directory `path`. Use it as a context manager. It can be reused for any number of backups."""

    def __init__(
        self,
        path: Path,
        member: Path,
        stretches: Stretches,
        database: Buffer,
        files: list[MappedFile],
        opened: ExitStack,
    ) -> None:
        self.path, self._member = path, member
        self.stretches = stretches
        self._database, self._files, self._opened = database, files, opened

    def reaches(self, index: int) -> bool:
        """Check whether the WAL contains entry `index`. If it does not, a backup with that consistent index cannot be
        rolled forward.
        """
        return self.stretch_with(index) is not None

    def stretch_with(self, index: int) -> Stretch | None:
        """Return the intact section of the WAL that contains entry `index`, or None."""
        return next((stretch for stretch in self.stretches if stretch.holds(index)), None)

    @cached_property
    def remains(self) -> DatabaseRemains | None:
        """The readable parts of the member's database, or None if it is completely unreadable."""
        try:
            return DatabaseRemains(open_remains(self._database))
        except FormatError:
            return None

    @cached_property
    def highest_index(self) -> int:
        """The highest entry index that the member's files refer to. The entry itself may be missing from the WAL."""
        names = (raft_snapshot.parse_name(file.name) for file in file_status.glob(self._member / "snap", "*.snap"))
        applied = self.remains.consistent_index if self.remains is not None else 0
        return max(self.stretches.highest_index, applied, *(name.index for name in names if name is not None))

    def require_unchanged(self) -> None:
        """Raise `SourceChanged` if a memory-mapped WAL file has been modified since it was opened."""
        for file in self._files:
            file.require_unchanged()

    def close(self) -> None:
        """Close all files. Raises the same errors as `MappedFile.close`."""
        self._opened.close()


def open_log(
    path: Path, wal_directory: Path | None = None, *, refuse_in_use: bool = True, progress: Progress | None = None
) -> MemberLog:
    """Open and check the WAL of data directory `path`. Pass `wal_directory` if the WAL is stored elsewhere. Corruption
    does not raise an error.

    If `refuse_in_use` is false, etcd may be running or may start on the directory, and the WAL is read in its current
    state. May raise `DirectoryInUse`, `SourceUnknown` or an error from `source_error`.
    """
    progress = progress or SilentProgress()
    # If the WAL is on a separate disk, it may have survived the loss of the data directory.
    is_lost = wal_directory is not None and not (file_status.is_dir(path) and is_data_directory(path))
    member = path / "member" if is_lost else member_directory(path)
    with ExitStack() as opened:
        database: Buffer = b""
        if file_status.exists(member / "snap" / "db"):
            file = MappedFile(member / "snap" / "db", refuse_in_use=refuse_in_use)
            opened.callback(_close_witness, file)
            database = file.buffer
        paths, files, segments = segment_paths(wal_directory or member / "wal"), list[MappedFile](), list[wal.Segment]()
        for segment in paths:
            if refuse_in_use or segment != paths[-1]:
                files.append(MappedFile(segment, refuse_in_use=refuse_in_use))
                opened.callback(files[-1].close)
                segments.append(wal.Segment(segment.name, files[-1].buffer))
                continue
            try:
                segments.append(wal.Segment(segment.name, copied(segment)))
            except OSError as problem:
                raise source_error(problem, segment) from problem
            opened.callback(unmap, segments[-1].data)
        progress.begin("reading the WAL", sum(len(segment.data) for segment in segments))
        return MemberLog(path, member, Stretches(segments, progress.advance), database, files, opened.pop_all())


def _close_witness(database: MappedFile) -> None:
    """Close the member's database, ignoring modification and read errors because the database is used only for cross-checking."""
    with suppress(errors.SourceChanged, errors.InputOutput):
        database.close()
