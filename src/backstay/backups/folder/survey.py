"""Verify the snapshot files in a directory and assign a `FileCondition` to each. A file remains `UNREAD` until it has
been checked.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from enum import Enum
from pathlib import Path

from backstay import errors
from backstay.backups.folder.clusters import Cluster, ClusterSorter
from backstay.backups.folder.scan import Candidate, FileRole, find_candidates, series_of
from backstay.backups.folder.timestamps import CLOCK_SKEW, TimeSource, UnclearDate, dated_locally, dated_path
from backstay.backups.plain.destination import assessment_beside, flaw_beside, is_extra_file
from backstay.crypto.age_gpg_decryption import lacks_key
from backstay.errors.findings import Finding, Severity
from backstay.snapshot.opened import Unpacking, open_store
from backstay.snapshot.verification_level import Level
from backstay.snapshot.verify import verify
from backstay.telemetry import SilentProgress
from backstay.text.plural import counted

DAMAGE = (errors.BackupUnpackable, errors.SourceUnsound, errors.SourceUnknown, errors.FormatInvalid)
"""The errors that indicate that a file is not a valid snapshot."""
NO_ACCESS = (
    errors.DecryptionFailed,
    errors.GpgMissing,
    errors.SourceUnreadable,
    errors.SourceNotFound,
    errors.SourceChanged,
    errors.DirectoryInUse,
)
"""The errors that indicate that a file could not be accessed and may still be valid."""

_NEWEST_OF_SERIES = 2
_SMALL_FOLDER_BYTES = 256 << 20


class FileCondition(Enum):
    """The verification status of a snapshot file."""

    GOOD = "good"
    USABLE = "usable"
    """Verification reported a warning but no errors."""
    DAMAGED = "damaged"
    UNFINISHED = "unfinished"
    UNREADABLE = "unreadable"
    """The file cannot be read, for example because permissions or a decryption key are missing."""
    UNREAD = "not read"


@dataclass(frozen=True, slots=True)
class SnapshotFile:
    """A snapshot file or a copy of a data directory. `why` explains its verification outcome."""

    path: Path
    size: int
    time: datetime
    time_source: TimeSource
    changed: datetime
    outcome: FileCondition = FileCondition.UNREAD
    why: str = ""
    revision: int | None = None
    keys: int | None = None
    findings: tuple[Finding, ...] = ()
    error: errors.BackstayError | None = None
    """The error that prevented the file from being opened, if it is unreadable."""
    is_stale: bool = False
    """Whether the file's metadata indicates that its data may be older than its timestamp."""
    is_extra: bool = False

    @property
    def is_usable(self) -> bool:
        """Whether the file was verified without errors."""
        return self.outcome in (FileCondition.GOOD, FileCondition.USABLE)

    @property
    def is_locked(self) -> bool:
        """Whether the file is encrypted and no decryption key is available."""
        return lacks_key(self.error)

    @property
    def is_dated(self) -> bool:
        """Whether the file's time comes from a file or directory name. The modification time is unreliable because `cp`
        resets it.
        """
        return self.time_source is not TimeSource.FILE


@dataclass(frozen=True, slots=True)
class Survey:
    """The result of verifying a snapshot directory. `files` is sorted oldest first, and `clusters` groups the usable
    files, largest cluster first.
    """

    files: tuple[SnapshotFile, ...]
    clusters: tuple[Cluster, ...]
    beside: tuple[Path, ...] = ()
    """The files that are not snapshots."""

    def cluster_of(self, file: SnapshotFile) -> Cluster | None:
        """Return the cluster that `file` belongs to, or None if the file is not usable."""
        return next((cluster for cluster in self.clusters if file.path in cluster.files), None)

    def files_of(self, cluster: Cluster) -> list[SnapshotFile]:
        """Return the files of `cluster`, oldest first."""
        paths = set(cluster.files)
        return [file for file in self.files if file.path in paths]

    def is_foreign(self, file: SnapshotFile) -> bool:
        """Check whether `file` belongs to a cluster other than the one with the most files."""
        return file.is_usable and file.path not in self.clusters[0].files


def survey(
    sources: Sequence[Path],
    unpacking: Unpacking,
    now: datetime,
    *,
    level: Level = Level.COHERENT,
    etcd_version: str = "",
    newest_before: datetime | None = None,
) -> Survey:
    """Verify the snapshots in `sources`, a list of files and directories. Errors from `find_candidates` are propagated.

    Reading a year of snapshots is too slow for a command that needs only one. If `newest_before` is set and the
    directory is large, only these files are verified:

    * All undated files.
    * For each file name pattern, the newest files until two valid regular backups are found. This is done separately
      before and after `newest_before`.
    * A sample of older files (the 4th, 8th, 16th and so on), in case the newest files belong to a new cluster.

    If these files belong to several clusters, all files are verified.
    """
    found = find_candidates(sources)
    listed = [_listed(candidate, now) for candidate in found if candidate.kind is not FileRole.BESIDE]
    listed.sort(key=lambda file: (file.time, file.path), reverse=True)
    total_bytes = sum(file.size for file in listed)
    reads_all = newest_before is None or total_bytes <= _SMALL_FOLDER_BYTES
    progress, sorter = unpacking.progress, ClusterSorter()
    progress.begin(f"verifying {counted(len(listed), 'file')}", total_bytes if reads_all else None)
    silent = replace(unpacking, progress=SilentProgress())
    usable: Counter[tuple[str, bool]] = Counter()
    seen: Counter[tuple[str, bool]] = Counter()
    files = []
    for file in listed:
        series = (series_of(file.path), newest_before is not None and file.time < newest_before)
        seen[series] += 1
        is_sample = seen[series].bit_count() == 1
        is_needed = reads_all or not file.is_dated or usable[series] < _NEWEST_OF_SERIES or is_sample
        if file.outcome is not FileCondition.UNREAD or not is_needed:
            files.append(file)
            continue
        files.append(_verified(file, sorter, silent, level, etcd_version))
        usable[series] += files[-1].is_usable and not file.is_extra
        progress.advance(file.size)
    progress.finish()
    if len(sorter.clusters()) > 1 and any(file.outcome is FileCondition.UNREAD for file in files):
        return survey(sources, unpacking, now, level=level, etcd_version=etcd_version)
    beside = tuple(candidate.path for candidate in found if candidate.kind is FileRole.BESIDE)
    return Survey(tuple(reversed(files)), sorter.clusters(), beside)


def with_hashes_compared(found: Survey) -> Survey:
    """Detect corruption in encrypted files for which no decryption key is available, by comparing each file with its
    metadata file. Return a copy of the survey in which mismatched files are marked as corrupt.
    """

    def compared(file: SnapshotFile) -> SnapshotFile:
        flaw = flaw_beside(file.path) if file.is_locked else ""
        return replace(file, outcome=FileCondition.DAMAGED, why=flaw, error=None) if flaw else file

    return replace(found, files=tuple(map(compared, found.files)))


_OUTCOME_OF_ROLE = {
    FileRole.BACKUP: FileCondition.UNREAD,
    FileRole.BAD: FileCondition.DAMAGED,
    FileRole.UNFINISHED: FileCondition.UNFINISHED,
    FileRole.UNREADABLE: FileCondition.UNREADABLE,
}


def _listed(candidate: Candidate, now: datetime) -> SnapshotFile:
    """Build the `SnapshotFile` for a candidate and determine its time. Ambiguous and far-future dates in names are
    ignored.

    A time without a time zone is treated as UTC, unless the modification time confirms that it is local time.
    """
    changed = datetime.fromtimestamp(candidate.changed, UTC).replace(microsecond=0)
    outcome = _OUTCOME_OF_ROLE[candidate.kind]
    file = SnapshotFile(candidate.path, candidate.size, changed, TimeSource.FILE, changed, outcome, candidate.why)
    file = replace(file, is_stale=assessment_beside(candidate.path).is_stale, is_extra=is_extra_file(candidate.path))
    try:
        time, source = dated_locally(candidate.path.absolute(), changed) or dated_path(
            candidate.path.absolute(), changed
        )
    except UnclearDate:
        return file
    return file if time > now + CLOCK_SKEW else replace(file, time=time, time_source=source)


def _verified(
    file: SnapshotFile, sorter: ClusterSorter, unpacking: Unpacking, level: Level, etcd_version: str
) -> SnapshotFile:
    try:
        with open_store(file.path, unpacking=unpacking) as store:
            verification = verify(store, level, etcd_version=etcd_version)
            file = replace(file, findings=verification.findings)
            worst = max(file.findings, key=lambda finding: finding.severity, default=None)
            if worst is not None and worst.severity is Severity.ERROR:
                return replace(file, outcome=FileCondition.DAMAGED, why=worst.evidence)
            sorter.add(file.path, store)
    except DAMAGE as problem:
        return replace(file, outcome=FileCondition.DAMAGED, why=problem.what)
    except NO_ACCESS as problem:
        return replace(file, outcome=FileCondition.UNREADABLE, why=problem.what, error=problem)
    inspection = verification.inspection
    file = replace(
        file, outcome=FileCondition.GOOD, revision=inspection.current_revision, keys=inspection.records.key_count
    )
    if worst is not None and worst.severity is Severity.WARNING:
        return replace(file, outcome=FileCondition.USABLE, why=worst.evidence)
    return file
