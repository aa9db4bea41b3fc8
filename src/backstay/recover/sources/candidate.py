"""A source that a recovery could use. Finding a candidate is cheap; its data is fetched only if the comparison needs it."""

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
    """The kinds of sources, as the plan names them."""

    DIRECTORY = "data directory"
    FILE = "snapshot file"
    BACKUP = "backup"
    ARCHIVE = "archive"
    LOCATION = "location"
    """A repository or directory that cannot be listed."""


@dataclass(frozen=True, slots=True)
class MemberFiles:
    """A data directory, the directory `member` in it, and the directory of its log."""

    directory: Path
    member: Path
    log: Path

    @classmethod
    def of(cls, directory: Path, log: Path | None = None) -> MemberFiles:
        """The files in `directory`, which may also be a renamed `member`. `log` is for a log outside of it."""
        is_member = not file_status.is_dir(directory / "member") and file_status.is_dir(directory / "snap")
        member = directory if is_member else directory / "member"
        return cls(directory, member, log or member / "wal")

    @property
    def database(self) -> Path:
        """The path of the database, which may not exist."""
        return self.member / "snap" / "db"

    def open_log(self, progress: Progress) -> roll_forward.MemberLog:
        """The log, for rolling backups forward. It is not locked, because a failing etcd may hold the locks."""
        return roll_forward.open_log(self.directory, wal_directory=self.log, refuse_in_use=False, progress=progress)


@dataclass(frozen=True, slots=True)
class LocalSource:
    """A snapshot file or a data directory on this host, and how to read it.

    `log` is the log of a data directory, if it is not inside. `rolled_with` is the member with whose log the file is rolled
    forward. `fetched` is the temporary directory into which `path` was written; None if `path` existed before.
    `is_read_back` is true if this process has written the file, and has computed its SHA-256 by reading it back.
    """

    path: Path
    skip_hash_check: bool = False
    log: Path | None = None
    rolled_with: MemberFiles | None = None
    fetched: Path | None = None
    is_read_back: bool = False

    @property
    def files(self) -> MemberFiles | None:
        """The member whose log is read; None for a file alone. All entries are used, because no majority can confirm them."""
        is_directory = self.log is not None or file_status.is_dir(self.path / "member")
        return self.rolled_with or (MemberFiles.of(self.path, self.log) if is_directory else None)

    def reads_log_of(self, files: MemberFiles | None) -> bool:
        """Whether the log of `files` is a part of this source."""
        return self.files is not None and files is not None and self.files.log.resolve() == files.log.resolve()

    def is_within(self, files: MemberFiles | None) -> bool:
        """Whether an etcd on `files` may still change this source."""
        return files is not None and (self.path.resolve().is_relative_to(files.directory) or self.reads_log_of(files))

    def open(self, unpacking: Unpacking | None) -> OpenedStore:
        """Open `path`, without rolling it forward; the caller closes the store. Raises the errors of `open_source`."""
        is_directory = self.rolled_with is None and self.files is not None
        return snapshot_restore.open_source(
            self.path,
            skip_hash_check=self.skip_hash_check,
            wal_directory=self.log,
            unpacking=unpacking_for(unpacking, adopts_log=is_directory),
        )


def unpacking_for(given: Unpacking | None, *, adopts_log: bool) -> Unpacking | None:
    """The options for opening a source; see `LocalSource.files`."""
    return replace(given or Unpacking(), adopt_log=True) if adopts_log else given


NewDirectory = Callable[[], Path]
"""Creates an empty temporary directory, for data that has to be fetched."""


@dataclass(slots=True, eq=False, kw_only=True)
class Candidate:
    """One source. `options` are the options of `recover` that choose it, and `id` names it in a `RecoveryRecord`.

    `time` is for people, and decides nothing. Numbers are None if they are unknown before the data is read.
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
    """Why the source is left out, if that is known without reading it."""
    files: MemberFiles | None = None
    """Only for a data directory."""
    backup: Candidate | None = None
    """For a moment of an archive or of a history: the source from which it is built. Only that one can be rolled forward."""
    successor: Candidate | None = None
    """The next backup of the same series."""
    remembered: LastBackup | None = None
    """Set if this host has made this backup of its own etcd, and still has the fingerprint."""
    is_held: bool = False
    """Whether it is held as a backup from before a break."""
    is_suspected: bool = False
    """Whether that hold rests only on the number of keys."""
    is_before_gap: bool = False
    """Whether the backups have gone on without a comparison with this one."""
    is_released: bool = False
    """Whether a person has accepted a break after this backup."""
    is_before_deletion: bool = False
    is_set_aside: bool = False
    """Whether a recovery or a join has moved this directory aside."""
    is_last_resort: bool = False
    """Whether it counts only if nothing else does: it was given up or imported, or has another name or a spare's lineage."""
    history: Callable[[], Source] | None = None
    """For an archive: opens it with all its revisions, which the fetched file lacks."""
    at_revision: Callable[[int], Candidate] | None = None
    """For a repository: the candidate of an earlier revision."""
    open_unread: Callable[[Fingerprint], UnreadBackup | None] | None = None
    """For a backup in a repository, or the archive after it: reads what a plan needs, besides the backup's fingerprint."""
    is_served: bool = False
    """For a data directory: whether an etcd was seen to answer on it."""
    keeps_database: bool = False
    """Whether its database counts even if its log or a backup contradicts it. A person chooses among what members serve."""
    companions: Callable[[], Sequence[CompanionFile]] = tuple
    """Reads the certificates and the configuration that were stored with the backup."""
    may_have_deletion: bool = False
    """Whether it is an extra backup whose history may have the state before a mass deletion that still awaits a decision."""
    is_incomplete: bool = False
    """Whether its host has found that it lacks a file of the control plane."""
    extra_backup_warning: Callable[[], str] = str
    """For an extra backup: says that it may have the result of an accident."""
    deletion_notices: Callable[[], Iterable[str]] = tuple
    """Names the namespaces and definitions that were deleted before this state."""

    def command_for_companions(self, directory: str) -> Command:
        """The command that writes the files of this backup into a new `directory`."""
        backup = (self.backup or self).options
        at = options("--at", [backup.at] if backup.at else [])
        return suggest(OWN, "sudo backstay restore {}{} --companions {}", backup.text, at, directory)

    @property
    def title(self) -> str:
        """Its name on a screen. A state in a repository is named by its time, because an id tells a person nothing."""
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
        """Whether it is held because etcd has left its history, or has lost everything."""
        return self.is_held and not self.is_suspected

    @property
    def is_whole_backup(self) -> bool:
        """Whether it is a stored backup, and not a moment in its history or its archive."""
        return bool(self.id) and self.kind in (Kind.BACKUP, Kind.FILE) and self.backup is None

    @property
    def lineage(self) -> str:
        """Empty unless the source is in a repository."""
        return self.id.rpartition("-")[0]

    @property
    def shared_name(self) -> str:
        """The name under which other hosts know this source; empty for a data directory."""
        return f"{self.kind.value} {self.id}" if self.id and self.files is None and not self.is_before_deletion else ""

    @property
    def newest(self) -> Candidate:
        """The last backup of its series."""
        return self.successor.newest if self.successor else self

    @property
    def depth(self) -> int:
        """How many backups of its series follow."""
        return self.successor.depth + 1 if self.successor else 0


def unreachable(name: str, problem: BackstayError) -> Candidate:
    """Stands for the backups at a location that cannot be listed."""

    def fetch(_: NewDirectory) -> LocalSource:
        raise problem

    return Candidate(name=name, kind=Kind.LOCATION, options=SourceOptions(), fetch=fetch)


def changed(path: Path) -> datetime | None:
    """The time of the last change of a file; None if it does not exist."""
    try:
        return datetime.fromtimestamp(path.stat().st_mtime, UTC)
    except OSError:
        return None
