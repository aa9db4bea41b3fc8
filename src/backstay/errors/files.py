"""Errors related to input files and their formats, output paths and restores."""

from collections.abc import Sequence

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side

# File and format errors.


class FormatInvalid(BackstayError):
    kind = ErrorKind(
        code="format-invalid",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.STORAGE,
        meaning="The file is corrupt, truncated, or not of the type that the command expects.",
        next_step="use a different copy of the file. If it is a snapshot, run `backstay snapshot verify FILE` to "
        "locate the corruption and `backstay snapshot salvage FILE --to NEW` to recover the readable data",
    )


class SnapshotInvalid(BackstayError):
    kind = ErrorKind(
        code="snapshot-invalid",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.STORAGE,
        meaning="The snapshot failed verification. backstay does not restore an invalid snapshot or store it as a backup.",
        next_step="save a new snapshot from a healthy member, or restore an older one that passes `backstay snapshot verify "
        "BACKUP`",
    )


class TrailerMissing(BackstayError):
    kind = ErrorKind(
        code="trailer-missing",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.YOU,
        meaning="The file does not end with the SHA-256 checksum that etcd appends to snapshots. It is either a copy "
        "of `member/snap/db` or a truncated snapshot.",
        next_step="if the file is a complete copy of `member/snap/db` from a stopped member, restore it with "
        "`--skip-hash-check`; otherwise use a different snapshot",
    )


class TrailerMismatch(BackstayError):
    kind = ErrorKind(
        code="trailer-mismatch",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.STORAGE,
        meaning="The SHA-256 checksum at the end of the snapshot does not match its contents, so the file was "
        "modified after it was saved.",
        next_step="use a different copy of this snapshot. Do not use `--skip-hash-check`, because it would restore "
        "the corrupt data",
    )


class LogInvalid(BackstayError):
    kind = ErrorKind(
        code="log-invalid",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.STORAGE,
        meaning="The write-ahead log (WAL) in the data directory is missing or corrupt. This can be caused by a "
        "faulty disk, but not usually by a crash.",
        next_step="do not delete the directory. If a majority of members are still healthy, run `sudo backstay "
        "recover --join URL` with the client URL of a healthy member. Otherwise, restore the most recent valid "
        "snapshot into a new directory; you can check a snapshot with `backstay snapshot verify BACKUP`",
    )


class DirectoryInconsistent(BackstayError):
    kind = ErrorKind(
        code="directory-inconsistent",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.STORAGE,
        meaning="The database and the WAL in the data directory are inconsistent. For example, the database is newer "
        "than the WAL.",
        next_step="choose the case that applies. (1) If a majority of members are still healthy, run `sudo backstay "
        "recover --join URL` with the client URL of a healthy member. (2) If a multi-member cluster has permanently "
        "lost quorum, create a new cluster from the best remaining data; see `backstay recover --help` for a "
        "three-host example. (3) If this is a single-member cluster, restore its database into a new data directory "
        "with `sudo backstay snapshot restore DIR/member/snap/db --skip-hash-check --data-dir NEW`, adding this "
        "member's --name, --initial-cluster and --initial-advertise-peer-urls. Then start etcd with NEW as its data "
        "directory",
    )


class RollForwardUnproven(BackstayError):
    kind = ErrorKind(
        code="roll-forward-unproven",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.STORAGE,
        meaning="backstay could not verify that the WAL continues from this backup. It did not replay the WAL on top "
        "of the backup (--roll-forward), because doing so could mix data from two clusters.",
        next_step="try a newer backup, or restore the backup without --roll-forward",
    )


class DirectoryInUse(BackstayError):
    kind = ErrorKind(
        code="directory-in-use",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="This data directory is in use by a running etcd, so its files can change while backstay is reading them.",
        next_step="stop etcd first, or save a snapshot with `backstay snapshot save FILE` and use that file instead",
    )


class DirectorySeveralMembers(BackstayError):
    kind = ErrorKind(
        code="directory-several-members",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The data directory belongs to a multi-member cluster. Only the other members can confirm which of "
        "its latest WAL entries were committed, and `backstay serve` cannot contact them because it runs as a single "
        "member.",
        next_step="run etcd itself on this data directory. Alternatively, create a single-member cluster from a "
        "snapshot with `backstay snapshot restore FILE --data-dir NEW`, then start `backstay serve` with NEW as its "
        "data directory",
    )


class JournalStopped(BackstayError):
    kind = ErrorKind(
        code="journal-stopped",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="`backstay serve` could not write to its WAL. All acknowledged writes are safe. The server will not "
        "acknowledge further writes until it is restarted, because the failed write may have been partially written "
        "to disk.",
        next_step="free up disk space or replace the disk, then restart the server",
    )


class CheckpointFailed(BackstayError):
    kind = ErrorKind(
        code="checkpoint-failed",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="`backstay serve` could not checkpoint its WAL into a new database file. No data was lost; the "
        "server continues to run with the old database file and a longer WAL.",
        next_step="free up disk space or check the disk for errors; the server will retry automatically",
        retryable=True,
    )


class RevisionCompacted(BackstayError):
    kind = ErrorKind(
        code="revision-compacted",
        exit_status=ExitStatus.NOT_RESTORABLE,
        side=Side.YOU,
        meaning="The requested revision has been compacted: it is lower than the compact revision, so its data is no "
        "longer available.",
        next_step="specify a revision at or above the compact revision, or use an older snapshot",
    )


class RevisionFuture(BackstayError):
    kind = ErrorKind(
        code="revision-future",
        exit_status=ExitStatus.NOT_RESTORABLE,
        side=Side.YOU,
        meaning="The requested revision is higher than the latest revision in the data.",
        next_step="specify a revision at or below the latest revision, or use a newer snapshot",
    )


class KeyNotFound(BackstayError):
    kind = ErrorKind(
        code="key-not-found",
        exit_status=ExitStatus.ERROR,
        side=Side.YOU,
        meaning="The key does not exist at the requested revision.",
        next_step="list the keys with `backstay keys SOURCE PREFIX`",
    )


class SourceNotFound(BackstayError):
    kind = ErrorKind(
        code="source-not-found",
        exit_status=ExitStatus.SOURCE_UNREACHABLE,
        side=Side.YOU,
        meaning="The source file or directory does not exist.",
        next_step="check the path. Commands such as `kube get` also accept `live` to read from the running etcd. To "
        "extract a snapshot file from a backup, run `backstay restore REPO --to FILE`",
    )


class SourceUnreadable(BackstayError):
    kind = ErrorKind(
        code="source-unreadable",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The file or directory exists, but the current user does not have permission to read it.",
        next_step="run the command with sudo, or as a user with permission to read the file",
    )


class SourceChanged(BackstayError):
    kind = ErrorKind(
        code="source-changed",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.YOU,
        meaning="Another process modified the file while backstay was reading it. The command was aborted because "
        "the result would have mixed old and new data.",
        next_step="run the command again when no other process is writing to the file. If a script updates the file, "
        "change the script to write a temporary file and then rename it",
        retryable=True,
    )


class SourceUnknown(BackstayError):
    kind = ErrorKind(
        code="source-unknown",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="This command does not support this type of source.",
        next_step="specify a snapshot file or a data directory (the directory that contains `member/`)",
    )


# Output path errors.


class TargetExists(BackstayError):
    kind = ErrorKind(
        code="target-exists",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The target already exists, and this command will not overwrite it.",
        next_step="specify a different target, or move the existing one out of the way first",
    )


class TargetUnwritable(BackstayError):
    kind = ErrorKind(
        code="target-unwritable",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The target is not writable, either because of insufficient permissions or because the file system "
        "is read-only.",
        next_step="specify a target that the current user can write to, or run the command as a different user",
    )


class TargetFull(BackstayError):
    kind = ErrorKind(
        code="target-full",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="The target file system has run out of disk space or inodes, or a quota has been exceeded.",
        next_step="free up space on this file system, or specify a target on a different one; no partial file was left behind",
    )


class InputOutput(BackstayError):
    kind = ErrorKind(
        code="input-output",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="The operating system reported an I/O error while reading or writing a file.",
        next_step="check for disk errors with `sudo dmesg` and `smartctl`; if there are any, use a different disk",
    )


# Restore errors.


class MembershipInvalid(BackstayError):
    kind = ErrorKind(
        code="membership-invalid",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The arguments do not describe a valid cluster: a member name or URL is missing, malformed or duplicated.",
        next_step="check that --initial-cluster contains NAME=URL, where NAME is the value of --name and URL is the value of "
        "--initial-advertise-peer-urls",
    )


class RestoreUnproven(BackstayError):
    kind = ErrorKind(
        code="restore-unproven",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.BACKSTAY,
        meaning="The restored database was discarded because its data does not match the source.",
        next_step="check this machine's disk and memory, and try restoring on another machine; if the error also "
        "occurs there, report it as a bug in backstay",
    )


class FormatError(FormatInvalid):
    """Data does not conform to the expected format. `offset` is the position of the error from the start of the buffer."""

    def __init__(self, what: str, *, offset: int, where: str = "", why: str = "") -> None:
        super().__init__(what, where=where or f"offset {offset}", why=why)
        self.offset = offset


class OtherDatabase(FormatError):
    """The file is a bbolt database that was not written by etcd."""

    def __init__(self, buckets: Sequence[str], *, where: str) -> None:
        why = f"its buckets are {', '.join(buckets)}" if buckets else "it does not contain any buckets"
        super().__init__(
            "the `key` bucket is missing, so this database was not written by etcd", offset=0, where=where, why=why
        )
        self.next_step = "specify an etcd snapshot"


class NoSnapshot(FormatInvalid):
    """The file is not an etcd snapshot at all, as opposed to a corrupt one, so fetching it again would not help."""

    def __init__(self, what: str, *, where: str, why: str = "", next_step: str = "") -> None:
        super().__init__(what, where=where, why=why, next_step=next_step or "specify an etcd snapshot")
