"""Errors about files and formats, targets and restores."""

from collections.abc import Sequence

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side

# Files and formats.


class FormatInvalid(BackstayError):
    kind = ErrorKind(
        code="format-invalid",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.STORAGE,
        meaning="The file is damaged, cut short, or of another type than the command expects.",
        next_step="use another copy of the file. If the file is a snapshot, `backstay snapshot verify FILE` shows the damage, "
        "and `backstay snapshot salvage FILE --to NEW` saves the readable part",
    )


class SnapshotInvalid(BackstayError):
    kind = ErrorKind(
        code="snapshot-invalid",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.STORAGE,
        meaning="The snapshot failed a check. backstay does not store such a snapshot as a backup, and does not restore it.",
        next_step="save a new snapshot from a healthy member, or restore an older one that passes `backstay snapshot verify "
        "BACKUP`",
    )


class TrailerMissing(BackstayError):
    kind = ErrorKind(
        code="trailer-missing",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.YOU,
        meaning="A snapshot ends with its SHA-256, but this file does not: it is a copy of `member/snap/db`, or it was cut "
        "short.",
        next_step="if it is a complete copy of `member/snap/db` of a stopped member, restore it with `--skip-hash-check`; "
        "otherwise use another snapshot",
    )


class TrailerMismatch(BackstayError):
    kind = ErrorKind(
        code="trailer-mismatch",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.STORAGE,
        meaning="The SHA-256 at the end of the snapshot does not match the bytes before it: the file changed after it was "
        "saved.",
        next_step="use another copy of this snapshot; `--skip-hash-check` would restore the damage too",
    )


class LogInvalid(BackstayError):
    kind = ErrorKind(
        code="log-invalid",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.STORAGE,
        meaning="The write-ahead log of the data directory is missing or damaged. A faulty disk can cause such damage; a "
        "crash usually does not.",
        next_step="do not delete the directory. If most members still work, run `sudo backstay recover --join URL` with the "
        "client URL of one of them. Otherwise restore the newest undamaged snapshot into a new directory; `backstay "
        "snapshot verify BACKUP` shows whether a snapshot is damaged",
    )


class DirectoryInconsistent(BackstayError):
    kind = ErrorKind(
        code="directory-inconsistent",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.STORAGE,
        meaning="The database and the write-ahead log of the data directory do not match: for example, the database is newer "
        "than the log.",
        next_step="there are three cases. (1) If most members still work, run `sudo backstay recover --join URL` with the "
        "client URL of one of them. (2) If a cluster of several members has lost its majority for good, create a new "
        "cluster from the best remaining data. `backstay recover --help` has an example with three hosts. (3) If the "
        "cluster has only this member, build a new data directory NEW from the database in the broken directory: "
        "`sudo backstay snapshot restore DIR/member/snap/db --skip-hash-check --data-dir NEW`. Add this member's "
        "--name, --initial-cluster and --initial-advertise-peer-urls, and then start etcd on NEW",
    )


class RollForwardUnproven(BackstayError):
    kind = ErrorKind(
        code="roll-forward-unproven",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.STORAGE,
        meaning="--roll-forward adds the later writes from etcd's write-ahead log to a backup. backstay cannot prove that "
        "this log continues this backup, so the result could mix the data of two clusters.",
        next_step="try a newer backup, or restore the backup alone, without --roll-forward",
    )


class DirectoryInUse(BackstayError):
    kind = ErrorKind(
        code="directory-in-use",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="A running etcd uses this data directory, and changes its files while backstay reads them.",
        next_step="stop etcd first; or save a snapshot with `backstay snapshot save FILE`, and use that file",
    )


class DirectorySeveralMembers(BackstayError):
    kind = ErrorKind(
        code="directory-several-members",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The data directory is from a cluster of several members, but `backstay serve` runs as a single member. So it "
        "cannot ask the other members which of the last entries in the write-ahead log were committed.",
        next_step="start a real etcd on the directory. Or create a cluster of one member from a snapshot, with `backstay "
        "snapshot restore FILE --data-dir NEW`, and start `backstay serve` on NEW",
    )


class JournalStopped(BackstayError):
    kind = ErrorKind(
        code="journal-stopped",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="`backstay serve` could not write to its write-ahead log. All writes that it confirmed to clients are safe. "
        "It confirms no more writes until you restart it, because a part of the failed write may be on the disk.",
        next_step="make room on the disk, or replace the disk; then restart the server",
    )


class CheckpointFailed(BackstayError):
    kind = ErrorKind(
        code="checkpoint-failed",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="`backstay serve` could not copy the writes from its write-ahead log into a new database file. No data is "
        "lost: the server continues with the old database file and a longer log.",
        next_step="make room on the disk, or check the disk for errors; the server tries again by itself",
        retryable=True,
    )


class RevisionCompacted(BackstayError):
    kind = ErrorKind(
        code="revision-compacted",
        exit_status=ExitStatus.NOT_RESTORABLE,
        side=Side.YOU,
        meaning="The revision is lower than the compact revision: a compaction has deleted its data.",
        next_step="specify the compact revision or a higher one, or use an older snapshot",
    )


class RevisionFuture(BackstayError):
    kind = ErrorKind(
        code="revision-future",
        exit_status=ExitStatus.NOT_RESTORABLE,
        side=Side.YOU,
        meaning="The revision is higher than the newest one in the data.",
        next_step="specify the newest revision or a lower one, or use a newer snapshot",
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
        meaning="The file or directory to read does not exist.",
        next_step="check the path; commands such as `kube get` also take `live`, the running etcd; to get a file from a backup, "
        "run `backstay restore REPO --to FILE`",
    )


class SourceUnreadable(BackstayError):
    kind = ErrorKind(
        code="source-unreadable",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The file or directory exists, but this user has no permission to read it.",
        next_step="run the command with sudo, or as a user who may read the file",
    )


class SourceChanged(BackstayError):
    kind = ErrorKind(
        code="source-changed",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.YOU,
        meaning="Another program changed the file while backstay read it. The command stopped, because its result would have "
        "mixed old and new data.",
        next_step="run the command again when no program writes to the file; if a script updates the file, let it write a "
        "temporary file and rename that to the final name",
        retryable=True,
    )


class SourceUnknown(BackstayError):
    kind = ErrorKind(
        code="source-unknown",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="This command cannot read this kind of source.",
        next_step="specify a snapshot file, or a data directory (the one that contains `member/`)",
    )


# Targets.


class TargetExists(BackstayError):
    kind = ErrorKind(
        code="target-exists",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The target already exists, and the command does not overwrite it.",
        next_step="specify another target, or move the existing one away first",
    )


class TargetUnwritable(BackstayError):
    kind = ErrorKind(
        code="target-unwritable",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The target cannot be written: no permission, or a read-only file system.",
        next_step="specify a target that this user can write to, or run the command as another user",
    )


class TargetFull(BackstayError):
    kind = ErrorKind(
        code="target-full",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="The file system of the target is full (space, inodes or quota).",
        next_step="make room on this file system, or specify a target on another one; no incomplete file was left",
    )


class InputOutput(BackstayError):
    kind = ErrorKind(
        code="input-output",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="The operating system reported an input/output error while it read or wrote a file.",
        next_step="look for disk errors with `sudo dmesg` and `smartctl`; if there are any, use another disk",
    )


# A restore.


class MembershipInvalid(BackstayError):
    kind = ErrorKind(
        code="membership-invalid",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The arguments do not describe a valid cluster: a name or a URL is missing, malformed or used twice.",
        next_step="check that --initial-cluster contains NAME=URL, where NAME is the value of --name and URL is the value of "
        "--initial-advertise-peer-urls",
    )


class RestoreUnproven(BackstayError):
    kind = ErrorKind(
        code="restore-unproven",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.BACKSTAY,
        meaning="The new database does not have the same data as its source, so it was not kept.",
        next_step="check the disk and the memory of this machine, and restore on another machine; if the error happens there "
        "too, report a bug in backstay",
    )


class FormatError(FormatInvalid):
    """The error for bytes that do not match their format. `offset` counts from the start of the buffer."""

    def __init__(self, what: str, *, offset: int, where: str = "", why: str = "") -> None:
        super().__init__(what, where=where or f"offset {offset}", why=why)
        self.offset = offset


class OtherDatabase(FormatError):
    """A bbolt database that was not written by etcd."""

    def __init__(self, buckets: Sequence[str], *, where: str) -> None:
        why = f"its buckets are {', '.join(buckets)}" if buckets else "it has no bucket at all"
        super().__init__(
            "the bucket `key` is missing: this database was not written by etcd", offset=0, where=where, why=why
        )
        self.next_step = "specify a snapshot of etcd"


class NoSnapshot(FormatInvalid):
    """A file that is not a snapshot of etcd at all, so another copy of it does not help."""

    def __init__(self, what: str, *, where: str, why: str = "", next_step: str = "") -> None:
        super().__init__(what, where=where, why=why, next_step=next_step or "specify a snapshot of etcd")
