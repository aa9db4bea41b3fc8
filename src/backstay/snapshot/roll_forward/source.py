"""Open a snapshot file together with a member's WAL as the source of a restore."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from backstay import errors
from backstay.runtime import file_status
from backstay.snapshot.opened import OpenedStore, Unpacking
from backstay.snapshot.opened.data_directory import is_data_directory
from backstay.snapshot.restore import SourceFacts, examine, open_source
from backstay.snapshot.roll_forward.member_log import open_log
from backstay.snapshot.roll_forward.report import RollForward
from backstay.snapshot.roll_forward.roll import open_rolled


@dataclass(frozen=True, slots=True)
class RolledSource:
    """A restore source that has been rolled forward. `store` is the result, and `backup` describes the original
    snapshot file that the user specified.
    """

    store: OpenedStore
    report: RollForward
    backup: SourceFacts
    directory: Path

    def described(self, facts: SourceFacts) -> SourceFacts:
        """Return `facts` with the name and checksum status of the original backup instead of the temporary file."""
        description = f"{self.backup.description} plus the WAL in {self.directory}"
        # Treat the source as a data directory, because the WAL supplies the writes that a bare `db` file would be
        # missing.
        return replace(facts, description=description, trailer=self.backup.trailer, is_directory=True)


@contextmanager
def open_rolled_source(
    path: Path, directory: Path, *, skip_hash_check: bool, unpacking: Unpacking
) -> Iterator[RolledSource]:
    """Verify the snapshot at `path`, and roll it forward into a temporary file using the WAL in the data directory
    `directory`.

    Raises `Usage` if `path` is a data directory, and the errors of `open_source`, `examine`, `open_log` and
    `open_rolled`.
    """
    if file_status.is_dir(path) and is_data_directory(path):
        raise errors.Usage(
            f"--roll-forward requires a backup, but `{path}` is a data directory",
            where="--roll-forward",
            next_step="specify the backup as SOURCE and the data directory as the value of --roll-forward",
        )
    progress = unpacking.progress
    with open_source(path, skip_hash_check=skip_hash_check, unpacking=replace(unpacking, adopt_log=False)) as backup:
        facts = examine(backup, skip_hash_check=skip_hash_check, progress=progress)
        with open_log(directory, unpacking.log_of(directory), progress=progress) as log:
            store, report = open_rolled(
                backup, log, unpacking.directory, adopt_log=unpacking.adopt_log, skip_hash_check=True, progress=progress
            )
    with store:
        yield RolledSource(store, report, facts, directory)
