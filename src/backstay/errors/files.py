"""Errors about files and formats, targets and restores."""

from __future__ import annotations

from collections.abc import Sequence

from backstay.errors.kinds import BackstayError, ExitStatus, Side, declare

# Files and formats.

FORMAT_INVALID = declare(
    "format-invalid",
    ExitStatus.VERIFICATION_FAILED,
    Side.STORAGE,
    "The file is damaged, cut short, or of another type than the command expects.",
    "use another copy of the file. If the file is a snapshot, `backstay snapshot verify FILE` shows the damage, and `backstay "
    "snapshot salvage FILE --to NEW` saves the readable part",
)
SNAPSHOT_INVALID = declare(
    "snapshot-invalid",
    ExitStatus.VERIFICATION_FAILED,
    Side.STORAGE,
    "The snapshot failed a check. backstay does not store such a snapshot as a backup, and does not restore it.",
    "save a new snapshot from a healthy member, or restore an older one that passes `backstay snapshot verify FILE`",
)
TRAILER_MISSING = declare(
    "trailer-missing",
    ExitStatus.VERIFICATION_FAILED,
    Side.YOU,
    "A snapshot ends with its SHA-256, but this file does not: it is a copy of `member/snap/db`, or it was cut short.",
    "if it is a complete copy of `member/snap/db` of a stopped member, restore it with `--skip-hash-check`; otherwise use "
    "another snapshot",
)
TRAILER_MISMATCH = declare(
    "trailer-mismatch",
    ExitStatus.VERIFICATION_FAILED,
    Side.STORAGE,
    "The SHA-256 at the end of the snapshot does not match the bytes before it: the file changed after it was saved.",
    "use another copy of this snapshot; `--skip-hash-check` would restore the damage too",
)
LOG_INVALID = declare(
    "log-invalid",
    ExitStatus.VERIFICATION_FAILED,
    Side.STORAGE,
    "The write-ahead log of the data directory is missing or damaged. A faulty disk can cause such damage; a crash usually does "
    "not.",
    "do not delete the directory. If most members still work, run `sudo backstay recover --join URL` with the client URL of "
    "one of them. Otherwise restore the newest undamaged snapshot into a new directory; `backstay snapshot verify FILE` shows "
    "whether a snapshot is damaged",
)
DIRECTORY_INCONSISTENT = declare(
    "directory-inconsistent",
    ExitStatus.VERIFICATION_FAILED,
    Side.STORAGE,
    "The database and the write-ahead log of the data directory do not match: for example, the database is newer than the log.",
    "there are three cases. (1) If most members still work, run `sudo backstay recover --join URL` with the client URL of one "
    "of them. (2) If a cluster of several members has lost its majority for good, create a new cluster from the best remaining "
    "data. `backstay recover --help` has an example with three hosts. (3) If the cluster has only this member, build a new data "
    "directory NEW from the database in the broken directory DIR: `sudo backstay snapshot restore DIR/member/snap/db "
    "--skip-hash-check --data-dir NEW`. Add this member's --name, --initial-cluster and --initial-advertise-peer-urls, and then "
    "start etcd on NEW",
)
ROLL_FORWARD_UNPROVEN = declare(
    "roll-forward-unproven",
    ExitStatus.VERIFICATION_FAILED,
    Side.STORAGE,
    "--roll-forward adds the later writes from etcd's write-ahead log to a backup. backstay cannot prove that this log "
    "continues this backup, so the result could mix the data of two clusters.",
    "try a newer backup, or restore the backup alone, without --roll-forward",
)
DIRECTORY_IN_USE = declare(
    "directory-in-use",
    ExitStatus.REFUSED,
    Side.YOU,
    "A running etcd uses this data directory, and changes its files while backstay reads them.",
    "stop etcd first; or save a snapshot with `backstay snapshot save FILE`, and use that file",
)
DIRECTORY_SEVERAL_MEMBERS = declare(
    "directory-several-members",
    ExitStatus.REFUSED,
    Side.YOU,
    "The data directory is from a cluster of several members, but `backstay serve` runs as a single member. So it cannot ask "
    "the other members which of the last entries in the write-ahead log were committed.",
    "start a real etcd on the directory. Or create a cluster of one member from a snapshot, with `backstay snapshot restore FILE "
    "--data-dir NEW`, and start `backstay serve` on NEW",
)
JOURNAL_STOPPED = declare(
    "journal-stopped",
    ExitStatus.STORAGE,
    Side.STORAGE,
    "`backstay serve` could not write to its write-ahead log. All writes that it confirmed to clients are safe. It confirms no "
    "more writes until you restart it, because a part of the failed write may be on the disk.",
    "make room on the disk, or replace the disk; then restart the server",
)
CHECKPOINT_FAILED = declare(
    "checkpoint-failed",
    ExitStatus.STORAGE,
    Side.STORAGE,
    "`backstay serve` could not copy the writes from its write-ahead log into a new database file. No data is lost: the server "
    "continues with the old database file and a longer log.",
    "make room on the disk, or check the disk for errors; the server tries again by itself",
    retryable=True,
)
REVISION_COMPACTED = declare(
    "revision-compacted",
    ExitStatus.NOT_RESTORABLE,
    Side.YOU,
    "The revision is lower than the compact revision: a compaction has deleted its data.",
    "specify the compact revision or a higher one, or use an older snapshot",
)
REVISION_FUTURE = declare(
    "revision-future",
    ExitStatus.NOT_RESTORABLE,
    Side.YOU,
    "The revision is higher than the newest one in the data.",
    "specify the newest revision or a lower one, or use a newer snapshot",
)
KEY_NOT_FOUND = declare(
    "key-not-found",
    ExitStatus.ERROR,
    Side.YOU,
    "The key does not exist at the requested revision.",
    "list the keys with `backstay keys SOURCE PREFIX`",
)
SOURCE_NOT_FOUND = declare(
    "source-not-found",
    ExitStatus.SOURCE_UNREACHABLE,
    Side.YOU,
    "The file or directory to read does not exist.",
    "check the path; commands such as `kube get` also take `live`, the running etcd; to get a file from a backup, run "
    "`backstay restore REPO --to FILE`",
)
SOURCE_UNREADABLE = declare(
    "source-unreadable",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "The file or directory exists, but this user has no permission to read it.",
    "run the command with sudo, or as a user who may read the file",
)
SOURCE_CHANGED = declare(
    "source-changed",
    ExitStatus.VERIFICATION_FAILED,
    Side.YOU,
    "Another program changed the file while backstay read it. The command stopped, because its result would have mixed old "
    "and new data.",
    "run the command again when no program writes to the file; if a script updates the file, let it write a temporary file "
    "and rename that to the final name",
    retryable=True,
)
SOURCE_UNKNOWN = declare(
    "source-unknown",
    ExitStatus.USAGE,
    Side.YOU,
    "This command cannot read this kind of source.",
    "specify a snapshot file, or a data directory (the one that contains `member/`)",
)


# Targets.

TARGET_EXISTS = declare(
    "target-exists",
    ExitStatus.REFUSED,
    Side.YOU,
    "The target already exists, and the command does not overwrite it.",
    "specify another target, or move the existing one away first",
)
TARGET_UNWRITABLE = declare(
    "target-unwritable",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "The target cannot be written: no permission, or a read-only file system.",
    "specify a target that this user can write to, or run the command as another user",
)
TARGET_FULL = declare(
    "target-full",
    ExitStatus.STORAGE,
    Side.STORAGE,
    "The file system of the target is full (space, inodes or quota).",
    "make room on this file system, or specify a target on another one; no incomplete file was left",
)
INPUT_OUTPUT = declare(
    "input-output",
    ExitStatus.STORAGE,
    Side.STORAGE,
    "The operating system reported an input/output error while it read or wrote a file.",
    "look for disk errors with `sudo dmesg` and `smartctl`; if there are any, use another disk",
)


# A restore.

MEMBERSHIP_INVALID = declare(
    "membership-invalid",
    ExitStatus.USAGE,
    Side.YOU,
    "The arguments do not describe a valid cluster: a name or a URL is missing, malformed or used twice.",
    "check that --initial-cluster contains NAME=URL, where NAME is the value of --name and URL is the value of "
    "--initial-advertise-peer-urls",
)
RESTORE_UNPROVEN = declare(
    "restore-unproven",
    ExitStatus.VERIFICATION_FAILED,
    Side.BACKSTAY,
    "The new database does not have the same data as its source, so it was not kept.",
    "check the disk and the memory of this machine, and restore on another machine; if the error happens there too, report a "
    "bug in backstay",
)


class FormatError(BackstayError):
    """The error for bytes that do not match their format. `offset` counts from the start of the buffer."""

    def __init__(self, what: str, *, offset: int, where: str = "", why: str = "") -> None:
        super().__init__(FORMAT_INVALID, what, where=where or f"offset {offset}", why=why)
        self.offset = offset


class OtherDatabase(FormatError):
    """A bbolt database that was not written by etcd."""

    def __init__(self, buckets: Sequence[str], *, where: str) -> None:
        why = f"its buckets are {', '.join(buckets)}" if buckets else "it has no bucket at all"
        super().__init__(
            "the bucket `key` is missing: this database was not written by etcd", offset=0, where=where, why=why
        )
        self.next_step = "specify a snapshot of etcd"


class NoSnapshot(BackstayError):
    """A file that is not a snapshot of etcd at all, so another copy of it does not help."""

    def __init__(self, what: str, *, where: str, why: str = "", next_step: str = "") -> None:
        super().__init__(
            FORMAT_INVALID, what, where=where, why=why, next_step=next_step or "specify a snapshot of etcd"
        )
