"""Describes the candidate sources for a recovery. Discovering a candidate is cheap because its data is fetched only if
it is needed for comparison.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from enum import Enum
from pathlib import Path

from backstay.errors import BackstayError
from backstay.errors.suggest import OWN, Command, options, suggest
from backstay.history.fingerprint import Fingerprint
from backstay.history.last_backups import LastBackup
from backstay.recover.sources.unread_backup import UnreadBackup
from backstay.repository.points.companions import CompanionFile
from backstay.runtime import file_status
from backstay.runtime.clock import SystemClock
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot import roll_forward
from backstay.snapshot.opened import OpenedStore, Unpacking
from backstay.sources import Source
from backstay.telemetry import Progress
from backstay.text.times import moment_text
from backstay.verdict.source_options import SourceOptions


class Kind(Enum):
    """The type of a recovery source. The values are the labels shown in the plan."""

    DIRECTORY = "data directory"
    FILE = "snapshot file"
    BACKUP = "backup"
    ARCHIVE = "archive"
    LOCATION = "location"
    """A repository or directory that cannot be listed."""


@dataclass(frozen=True, slots=True)
class MemberFiles:
    """The paths of a data directory, its `member` subdirectory and its WAL directory."""

    directory: Path
    member: Path
    log: Path

    @classmethod
    def of(cls, directory: Path, log: Path | None = None) -> MemberFiles:
        """Return the paths for `directory`, which is a data directory or a renamed `member` directory. Pass `log` if
        the WAL is stored elsewhere.
        """
        is_member = not file_status.is_dir(directory / "member") and file_status.is_dir(directory / "snap")
        member = directory if is_member else directory / "member"
        return cls(directory, member, log or member / "wal")

    @property
    def database(self) -> Path:
        """The path of the database, which may not exist."""
        return self.member / "snap" / "db"

    def open_log(self, progress: Progress) -> roll_forward.MemberLog:
        """Open the WAL for rolling backups forward. The files are not locked because a failing etcd may still hold the locks."""
        return roll_forward.open_log(self.directory, wal_directory=self.log, refuse_in_use=False, progress=progress)


@dataclass(frozen=True, slots=True)
class LocalSource:
    """A snapshot file or data directory on this host, with the options needed to read it.

    * `log`: the WAL directory, if it is not `member/wal`
    * `rolled_with`: the member whose WAL is replayed on top of the snapshot
    * `fetched`: the temporary directory for fetched or staged files, or None if there is none
    * `is_read_back`: whether this process wrote the file and computed its SHA-256 by reading it back
    """

    path: Path
    skip_hash_check: bool = False
    log: Path | None = None
    rolled_with: MemberFiles | None = None
    fetched: Path | None = None
    is_read_back: bool = False

    @property
    def files(self) -> MemberFiles | None:
        """The files of the member that provides the WAL, or None for a standalone snapshot. Uncommitted WAL entries are
        used too, because without a quorum there is no way to find out whether they were committed.
        """
        is_directory = self.log is not None or file_status.is_dir(self.path / "member")
        return self.rolled_with or (MemberFiles.of(self.path, self.log) if is_directory else None)

    def reads_log_of(self, files: MemberFiles | None) -> bool:
        """Check whether this source includes the WAL of `files`."""
        return self.files is not None and files is not None and self.files.log.resolve() == files.log.resolve()

    def is_within(self, files: MemberFiles | None) -> bool:
        """Check whether an etcd running on `files` could still modify this source."""
        return files is not None and (self.path.resolve().is_relative_to(files.directory) or self.reads_log_of(files))

    def open(self, unpacking: Unpacking | None) -> OpenedStore:
        """Open `path` without rolling it forward. The caller must close the returned database. Raises the same errors
        as `open_source`.
        """
        is_directory = self.rolled_with is None and self.files is not None
        return snapshot_restore.open_source(
            self.path,
            skip_hash_check=self.skip_hash_check,
            wal_directory=self.log,
            unpacking=unpacking_for(unpacking, adopts_log=is_directory),
        )


def unpacking_for(given: Unpacking | None, *, adopts_log: bool) -> Unpacking | None:
    """Return the options for opening a source. If `adopts_log` is true, the options also apply the uncommitted entries
    in the source's WAL; `LocalSource.files` explains why.
    """
    return replace(given or Unpacking(), adopt_log=True) if adopts_log else given


NewDirectory = Callable[[], Path]
"""A function that creates an empty temporary directory for fetched data."""


@dataclass(slots=True, eq=False, kw_only=True)
class Candidate:
    """A possible source for a recovery. `options` are the `recover` options that select it, and `id` identifies it in a
    `RecoveryRecord`.

    `time` is mainly used for display and sorting. Numeric fields are None if they are unknown until the data is read.
    """

    name: str
    kind: Kind
    options: SourceOptions
    fetch: Callable[[NewDirectory], LocalSource]
    id: str = ""
    time: datetime | None = None
    revision: int | None = None
    keys: int | None = None
    problem: str = ""
    """The reason why this source cannot be used for the recovery. It is set only if that is known without reading the source."""
    files: MemberFiles | None = None
    """The member's files, set only if the source is a data directory."""
    backup: Candidate | None = None
    """The underlying backup, if this source is a point in time in the change archive or in a backup's revision history.
    It is needed because a WAL can be replayed only onto the backup itself.
    """
    successor: Candidate | None = None
    """The next backup in the same series."""
    remembered: LastBackup | None = None
    """This host's local record of the backup. It is set if this host took the backup from its own etcd and still has
    its fingerprint (the revisions and hashes of its data).
    """
    is_held: bool = False
    """Whether the backup has a retention hold because etcd appears to have lost data after it was taken (a history break)."""
    is_suspected: bool = False
    """Whether the data loss behind the hold is only suspected or largely repaired."""
    is_before_gap: bool = False
    """Whether later backups were taken without being compared with this one, so that a data loss in between could have
    gone unnoticed.
    """
    is_released: bool = False
    """Whether an operator has acknowledged a later data loss or allowed this backup to expire."""
    is_before_deletion: bool = False
    is_set_aside: bool = False
    """Whether this directory was moved aside by a recovery or a join."""
    is_last_resort: bool = False
    """Whether to use this source only if no other source is usable. Examples are abandoned data, old imports, backups
    with a different cluster name, and backups from a spare (non-production) host.
    """
    history: Callable[[], Source] | None = None
    """For a candidate in a change archive, a function that opens the archive with its full revision history. The file
    that is fetched for the restore does not contain that history.
    """
    at_revision: Callable[[int], Candidate] | None = None
    """A function that returns the candidate for an earlier revision. Set only for sources in a repository."""
    open_unread: Callable[[Fingerprint], UnreadBackup | None] | None = None
    """A function that opens the source for planning without reading its key-value records. It takes the stored summary
    (fingerprint) of the backup's data. Set only for a backup in a repository or the change archive that follows it.
    """
    is_served: bool = False
    """Whether an etcd running on this data directory was seen responding to requests."""
    keeps_database: bool = False
    """Whether to offer the member's database as a recovery source even if it conflicts with the member's WAL or a
    backup. The operator can then choose between members whose data has diverged.
    """
    companions: Callable[[], Sequence[CompanionFile]] = tuple
    """A function that reads the certificates and configuration files stored with the backup."""
    may_have_deletion: bool = False
    """Whether this is an unscheduled backup that may still contain the keys removed by a mass deletion. It becomes
    false once the operator has acknowledged the deletion.
    """
    is_incomplete: bool = False
    """Whether a control-plane file is missing from the backup, according to the host that took the backup."""
    extra_backup_warning: Callable[[], str] = str
    """A function that returns a warning if this is an extra backup. Such a backup is taken outside the schedule after
    an incident, so it may contain the incident's effects.
    """
    deletion_notices: Callable[[], Iterable[str]] = tuple
    """A function that returns notices about the namespaces and CustomResourceDefinitions that were deleted before this
    restore point.
    """

    def command_for_companions(self, directory: str) -> Command:
        """Return the command that extracts this backup's control-plane files into a new `directory`."""
        backup = (self.backup or self).options
        at = options("--at", [backup.at] if backup.at else [])
        return suggest(OWN, "sudo backstay restore {}{} --companions {}", backup.text, at, directory)

    @property
    def title(self) -> str:
        """The display name. Sources in a repository are described by their time, because an ID is not meaningful to the
        operator.
        """
        if self.kind not in (Kind.BACKUP, Kind.ARCHIVE) or not self.options.at:
            return self.name
        repository = self.options.text
        if self.time is not None:
            what = "backup" if self.backup is None and self.kind is Kind.BACKUP else "state"
            title = f"the {what} of {moment_text(self.time, SystemClock().now(), seconds=True)} UTC ({repository})"
        elif self.backup is not None:
            title = f"revision {self.revision} in {self.backup.title}"
        else:
            return self.name
        return f"{title}, before many keys were deleted" if self.is_before_deletion else title

    @property
    def is_before_proven_break(self) -> bool:
        """Whether the backup has a retention hold for a proven data loss that has not been largely repaired."""
        return self.is_held and not self.is_suspected

    @property
    def is_whole_backup(self) -> bool:
        """Whether this is a stored backup, as opposed to a point in time within a backup's revision history or change archive."""
        return bool(self.id) and self.kind in (Kind.BACKUP, Kind.FILE) and self.backup is None

    @property
    def lineage(self) -> str:
        """The ID of the backup lineage, or "" if the source is not in a repository."""
        return self.id.rpartition("-")[0]

    @property
    def shared_name(self) -> str:
        """A name for this source that is the same on every host, or "" if there is no such name, for example for a data
        directory.
        """
        return f"{self.kind.value} {self.id}" if self.id and self.files is None and not self.is_before_deletion else ""

    @property
    def newest(self) -> Candidate:
        """The most recent backup in the same series."""
        return self.successor.newest if self.successor else self

    @property
    def depth(self) -> int:
        """The number of later backups in the same series."""
        return self.successor.depth + 1 if self.successor else 0


def unreachable(name: str, problem: BackstayError) -> Candidate:
    """Return a placeholder candidate for the backups at a location that cannot be listed."""

    def fetch(_: NewDirectory) -> LocalSource:
        raise problem

    return Candidate(name=name, kind=Kind.LOCATION, options=SourceOptions(), fetch=fetch)


def changed(path: Path) -> datetime | None:
    """Return a file's modification time, or None if the file does not exist."""
    try:
        return datetime.fromtimestamp(path.stat().st_mtime, UTC)
    except OSError:
        return None
