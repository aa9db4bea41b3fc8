"""Notices that the data of a member has changed since a plan was made.

The answer to a question covers the data that the plan has shown. A colleague may mount the right disk meanwhile, or put the old
directory back: then the plan would replace data that nobody has looked at.
"""

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.history.fingerprint import fingerprint_of
from backstay.host.control_plane import is_locked
from backstay.recover.bootstrap.old_cluster import stored_in
from backstay.recover.bootstrap.survivors import end_of_log
from backstay.recover.sources.candidate import MemberFiles
from backstay.snapshot.opened import OpenedStore, open_directory, open_file
from backstay.verdict.state import FIRST_REVISION


class DataStamp(NamedTuple):
    """Identifies the database file of a member. It stays the same while etcd writes to the file. Zeros stand for no file."""

    device: int = 0
    inode: int = 0


def stamp_of(data_directory: Path) -> DataStamp:
    """The stamp of the database in `data_directory`."""
    with suppress(OSError):
        status = _database(data_directory).stat()
        return DataStamp(status.st_dev, status.st_ino)
    return DataStamp()


@dataclass(frozen=True, slots=True)
class DataPosition:
    """The last entry of a member's log, and the revision of its database. Unlike a stamp, it is the same after a reboot."""

    term: int = 0
    index: int = 0
    revision: int = FIRST_REVISION


def position_of(files: MemberFiles) -> DataPosition:
    """The position of these files. Those that are missing or unreadable count as new."""
    last = end_of_log(files.log).last
    return DataPosition(last.term, last.index, max(stored_in(files.database).revision, FIRST_REVISION))


def newest_revision(data_directory: Path, log_directory: Path | None = None) -> int:
    """The revision of a member's newest state; 0 if it cannot be read."""
    with suppress(errors.BackstayError), _open_newest(data_directory, log_directory) as store:
        return store.revision
    return 0


def is_empty_cluster(files: MemberFiles) -> bool:
    """Whether a member's newest state is known to have no keys of users."""
    with suppress(errors.BackstayError), _open_newest(files.directory, files.log) as store:
        return fingerprint_of(store).is_empty
    return False


def _open_newest(data_directory: Path, log_directory: Path | None) -> OpenedStore:
    """A member's data with the writes in its log; its database alone if it runs, or if the log is unusable.

    The database is not enough: `backstay serve` has its recent writes only in the log, even after a clean stop.
    """
    database = _database(data_directory)
    with suppress(errors.BackstayError, OSError):
        if not is_locked(database):
            return open_directory(data_directory, wal_directory=log_directory, adopt_log=True)
    return open_file(database)


def has_other_data(data_directory: Path, earlier: DataStamp, *, was_empty: bool) -> bool:
    """Whether the member has data that a plan has not seen: another database with writes, or its first keys of users.

    A new database without a write does not count, because an etcd that fails at each start creates one.
    """
    database = _database(data_directory)
    if stamp_of(data_directory) != earlier:
        return newest_revision(data_directory) > FIRST_REVISION
    if stored_in(database).revision <= FIRST_REVISION:
        return False
    with suppress(errors.BackstayError):
        if was_empty:
            with open_file(database) as store:
                return not fingerprint_of(store).is_empty
    return False


def data_has_changed(names: str) -> errors.BackstayError:
    """The error for the members with these `names`."""
    return errors.RecoveryOvertaken(
        f"the data on {names} no longer matches the plan, so nothing was changed",
        next_step="rerun the command",
    )


def _database(data_directory: Path) -> Path:
    return data_directory / "member" / "snap" / "db"
