"""Detects whether a member's data has changed since a recovery plan was created.

The operator's confirmation applies only to the data that the plan showed. If someone mounts the correct disk or moves
the old directory back in the meantime, the plan would replace data that has not been reviewed.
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
    """The device and inode of a member's database file, which do not change when etcd writes to it. Both are 0 if the
    file does not exist.
    """

    device: int = 0
    inode: int = 0


def stamp_of(data_directory: Path) -> DataStamp:
    """Return the device and inode of the database file in `data_directory`."""
    with suppress(OSError):
        status = _database(data_directory).stat()
        return DataStamp(status.st_dev, status.st_ino)
    return DataStamp()


@dataclass(frozen=True, slots=True)
class DataPosition:
    """The last entry in a member's WAL and the revision of its database. Unlike the device and inode numbers in a
    `DataStamp`, these values are stable across reboots.
    """

    term: int = 0
    index: int = 0
    revision: int = FIRST_REVISION


def position_of(files: MemberFiles) -> DataPosition:
    """Return the last WAL entry and database revision of a member. If the files are missing or unreadable, the values
    for a new member are returned.
    """
    last = end_of_log(files.log).last
    return DataPosition(last.term, last.index, max(stored_in(files.database).revision, FIRST_REVISION))


def newest_revision(data_directory: Path, log_directory: Path | None = None) -> int:
    """Return a member's latest revision, or 0 if its data cannot be read."""
    with suppress(errors.BackstayError), _open_newest(data_directory, log_directory) as store:
        return store.revision
    return 0


def is_empty_cluster(files: MemberFiles) -> bool:
    """Check whether a member's current data is known to contain no user keys."""
    with suppress(errors.BackstayError), _open_newest(files.directory, files.log) as store:
        return fingerprint_of(store).is_empty
    return False


def _open_newest(data_directory: Path, log_directory: Path | None) -> OpenedStore:
    """Open a member's database with its WAL applied, or the database alone if etcd is running or the WAL is unusable.

    The WAL is needed because `backstay serve` keeps recent writes only there, even after a clean shutdown.
    """
    database = _database(data_directory)
    with suppress(errors.BackstayError, OSError):
        if not is_locked(database):
            return open_directory(data_directory, wal_directory=log_directory, adopt_log=True)
    return open_file(database)


def has_other_data(data_directory: Path, earlier: DataStamp, *, was_empty: bool) -> bool:
    """Check whether the member has gained data since the recovery was planned. There are two cases: the database file
    has been replaced by one that contains writes, or a previously empty database now contains user keys.

    A new database without any writes is ignored, because an etcd in a crash loop creates one.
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
    """Return the error to raise when the data on the named members has changed since planning."""
    return errors.RecoveryOvertaken(
        f"the data on {names} no longer matches the plan, so nothing was changed",
        next_step="rerun the command",
    )


def _database(data_directory: Path) -> Path:
    return data_directory / "member" / "snap" / "db"
