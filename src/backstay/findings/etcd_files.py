"""Findings about etcd's on-disk files: the bbolt database, the WAL and Raft snapshots."""

from backstay.errors.findings import FindingKind, Severity

_OTHER_COPY = "use an intact copy of this file, or a different backup"
META_INVALID = FindingKind(
    "bbolt-meta-invalid",
    Severity.WARNING,
    "One of the two meta pages at the start of the database is corrupt. etcd and backstay fall back to the other "
    "one, which may describe a slightly older version of the database.",
    "use an intact copy of the file if you have one; however, this problem alone does not prevent a restore",
)
FILE_TRUNCATED = FindingKind(
    "bbolt-truncated",
    Severity.ERROR,
    "The file is shorter than the size recorded in its header. etcd and its tools can crash with SIGBUS on a truncated file.",
    "if this file is a copy, copy it again from the original; if the original is also truncated, use a different backup",
)
PAGE_DAMAGED = FindingKind(
    "bbolt-page-damaged",
    Severity.ERROR,
    "A database page cannot be decoded because its ID, type, size or list of entries is invalid.",
    _OTHER_COPY,
)
PAGE_UNPACKED = FindingKind(
    "bbolt-page-unpacked",
    Severity.WARNING,
    "A database page has unexpected free space between its entries and is probably corrupt. Some entries may be missing.",
    _OTHER_COPY,
)
PAGE_SHARED = FindingKind(
    "bbolt-page-shared",
    Severity.ERROR,
    "A database page is referenced twice, or is both in use and listed as free. If etcd starts from this file, its "
    "next write can destroy data.",
    _OTHER_COPY,
)
KEY_ORDER = FindingKind(
    "bbolt-key-order",
    Severity.ERROR,
    "Keys in the database are out of order, so etcd cannot find some of them. Newer etcd releases panic on this file.",
    _OTHER_COPY,
)
KEY_SIZE = FindingKind(
    "bbolt-key-size",
    Severity.ERROR,
    "The database contains a key that is empty or longer than 32,768 bytes. etcd never writes such keys.",
    _OTHER_COPY,
)
SINGLE_CHILD = FindingKind(
    "bbolt-single-child",
    Severity.WARNING,
    "A branch page in the database has fewer than two children. `bbolt check` does not report this as an error, but "
    "etcd can panic when it deletes a key under that page.",
    "rebuild the database from this file with `backstay snapshot restore FILE --data-dir DIR`. If the file is a copy "
    "of `member/snap/db`, add --skip-hash-check",
)
FREELIST_DAMAGED = FindingKind(
    "bbolt-freelist-damaged",
    Severity.ERROR,
    "The database freelist is corrupt: it cannot be decoded, lists a page twice, or lists a page that does not exist.",
    "rebuild the database from this file with `backstay snapshot restore FILE --data-dir DIR`. If the file is a copy "
    "of `member/snap/db`, add --skip-hash-check",
)
PAGE_LOST = FindingKind(
    "bbolt-page-lost",
    Severity.ERROR,
    "A database page is neither in use nor in the freelist, so its space is wasted.",
    "rebuild the database from this file with `backstay snapshot restore FILE --data-dir DIR`. If the file is a copy "
    "of `member/snap/db`, add --skip-hash-check",
)
BUCKET_DAMAGED = FindingKind(
    "bbolt-bucket-damaged",
    Severity.ERROR,
    "The header of a bucket (a table in the etcd database) cannot be decoded, so the keys in that bucket cannot be read.",
    _OTHER_COPY,
)
MORE = FindingKind(
    "bbolt-more",
    Severity.ERROR,
    "The file has additional problems that are not listed in this report.",
    _OTHER_COPY,
)

DIRECTORY_NO_MEMBER = FindingKind(
    "directory-no-member",
    Severity.ERROR,
    "The directory does not contain a `member` subdirectory. Either the path is not an etcd data directory, or etcd "
    "has never been started there.",
    "specify the directory that contains `member`",
)
DIRECTORY_NO_LOG = FindingKind(
    "directory-no-log",
    Severity.ERROR,
    "The WAL in `member/wal` is missing, along with the most recent writes. If you start etcd from this directory, "
    "it may never become ready, or it may accept new writes and then lose them.",
    "do not start etcd from this directory. (1) If a majority of members are still healthy, run `sudo backstay "
    "recover --join URL` with the client URL of a healthy member. (2) If a multi-member cluster has permanently lost "
    "quorum, create a new cluster from the best surviving copy of the data; see `backstay recover --help` for a "
    "three-host example. (3) If this is a single-member cluster, restore its database into a new directory with "
    "`sudo backstay snapshot restore DIR/member/snap/db --skip-hash-check --data-dir NEW`. Add this member's --name, "
    "--initial-cluster and --initial-advertise-peer-urls to the command. Then start etcd with NEW as its data "
    "directory",
)
DIRECTORY_NO_DATABASE = FindingKind(
    "directory-no-database",
    Severity.WARNING,
    "The database `member/snap/db` is missing, but the WAL contains all the data. Because the directory does not "
    "contain any Raft snapshots (.snap files), etcd will rebuild the database from the WAL the next time it starts.",
    "start etcd as usual; if you did not delete the database, find out who did",
)
DIRECTORY_DATABASE_LOST = FindingKind(
    "directory-database-lost",
    Severity.ERROR,
    "The database `member/snap/db` is missing and the WAL contains only part of the data, so etcd will refuse to start.",
    "if a majority of members are still healthy, run `sudo backstay recover --join URL` with the client URL of a "
    "healthy member. Otherwise, restore the most recent snapshot that passes `backstay snapshot verify BACKUP`",
)
DIRECTORY_PROXY = FindingKind(
    "directory-proxy",
    Severity.ERROR,
    "The data directory contains both `member` and `proxy` subdirectories, so etcd will refuse to start.",
    "if this host is a cluster member, move `proxy/` out of the data directory; otherwise move `member/` out",
)
DIRECTORY_MODE_WRONG = FindingKind(
    "directory-mode",
    Severity.WARNING,
    "Other users can access the data directory, which contains all of the cluster's secrets. etcd 3.4.10 to 3.4.12 "
    "refuse to start with these permissions.",
    "set the directory permissions to 0700; `sudo backstay doctor --fix` does this for the etcd on this host",
)
DIRECTORY_RECEIVED_DATABASE = FindingKind(
    "directory-received-database",
    Severity.WARNING,
    "The member was stopped while receiving a new database from the leader, so its `db` file is out of date.",
    "start etcd from this directory so that it switches to the new database, or point backstay at another member's "
    "data directory instead",
)
DIRECTORY_REPAIRED = FindingKind(
    "directory-repaired",
    Severity.NOTE,
    "During a previous startup, etcd renamed or copied a corrupt file that it found in this directory.",
    "no action is needed; if this happens again, check the etcd log",
)
DIRECTORY_LEFTOVER = FindingKind(
    "directory-leftover",
    Severity.NOTE,
    "The directory contains temporary files left over from an interrupted operation. etcd deletes or ignores them.",
    "no action is needed",
)
DIRECTORY_UNKNOWN_NAME = FindingKind(
    "directory-unknown-name",
    Severity.NOTE,
    "The data directory contains files that do not belong to etcd. etcd ignores them.",
    "move these files to another directory",
)

RAFT_SNAPSHOT_DAMAGED = FindingKind(
    "raft-snapshot-damaged",
    Severity.WARNING,
    "A Raft snapshot (.snap file) is corrupt. etcd 3.6 and earlier rename the file and fall back to an older "
    "snapshot or the full WAL; etcd 3.7 does not read .snap files.",
    "no action is needed if etcd starts. If it does not start and a majority of members are still healthy, run `sudo "
    "backstay recover --join URL` with the client URL of a healthy member. If no members are running, create a new "
    "cluster from this directory with `backstay snapshot restore DIR --data-dir NEW`",
)
RAFT_SNAPSHOT_MISSING = FindingKind(
    "raft-snapshot-missing",
    Severity.WARNING,
    "The WAL refers to Raft snapshots, but all of their .snap files are missing or corrupt. Without these files, "
    "etcd 3.6 and earlier can start only if the WAL is complete from the first entry onwards. etcd 3.7 does not need "
    ".snap files.",
    "no action is needed if etcd starts. If it does not start and a majority of members are still healthy, run `sudo "
    "backstay recover --join URL` with the client URL of a healthy member. If no members are running, create a new "
    "cluster from this directory with `backstay snapshot restore DIR --data-dir NEW`",
)

_OTHER_SNAPSHOT = "do not restore this file; use an older snapshot, or save a new one from a healthy member"
REVISION_KEY_INVALID = FindingKind(
    "revision-key-invalid",
    Severity.ERROR,
    "The database contains a record without a valid revision. etcd either panics on the record or skips it.",
    _OTHER_SNAPSHOT,
)
RECORD_INVALID = FindingKind(
    "record-invalid",
    Severity.ERROR,
    "A record in the database cannot be decoded, so etcd will refuse to start from this file.",
    _OTHER_SNAPSHOT,
)
RECORD_INCONSISTENT = FindingKind(
    "record-inconsistent",
    Severity.ERROR,
    "A record was modified after etcd wrote it. For example, the record may be stored under the wrong revision, or "
    "its version may be inconsistent with earlier records for the same key.",
    _OTHER_SNAPSHOT,
)
REVISION_GAP = FindingKind(
    "revision-gap",
    Severity.ERROR,
    "Some writes have been lost because revisions are missing from the database. This can happen if the database "
    "file is copied while etcd is running.",
    _OTHER_SNAPSHOT,
)
VERSION_GAP = FindingKind(
    "version-gap",
    Severity.WARNING,
    "The version numbers stored for a key are not consecutive. No keys or values have been lost. However, if etcd "
    "starts from this file, the next write to that key gets an incorrect version or create revision, which can cause "
    "members to diverge. `backstay serve` 0.5.0 and earlier wrote such files after a compaction.",
    "do not use this file with etcd or etcdutl; restore it with `backstay snapshot restore FILE --data-dir NEW`, "
    "which corrects the version numbers",
)
RECORD_UNUSUAL = FindingKind(
    "record-unusual",
    Severity.WARNING,
    "A record is readable, but does not use the standard etcd encoding. It may be corrupt or may have been written "
    "by another tool.",
    "if possible, use a backup that passes `backstay snapshot verify BACKUP` without this warning. If the file is "
    "very recent, you can compare it with a healthy member instead. First run `backstay hashkv FILE --as 3.5.21`, "
    "replacing 3.5.21 with the member's etcd version. Then run `etcdctl endpoint hashkv --rev N` on the member, "
    "where N is the file's revision. If the hashes match, the file contains the same data as the member. This "
    "comparison is only possible until the member's next compaction, which Kubernetes triggers every five minutes by "
    "default",
)
TOMBSTONE_STRAY = FindingKind(
    "tombstone-stray",
    Severity.WARNING,
    "A record deletes a key that did not exist. The record is harmless in itself, but etcd does not write such "
    "records, so the file may be corrupt.",
    "if possible, use a backup that passes `backstay snapshot verify BACKUP` without this warning. If the file is "
    "very recent, you can compare it with a healthy member instead. First run `backstay hashkv FILE --as 3.5.21`, "
    "replacing 3.5.21 with the member's etcd version. Then run `etcdctl endpoint hashkv --rev N` on the member, "
    "where N is the file's revision. If the hashes match, the file contains the same data as the member. This "
    "comparison is only possible until the member's next compaction, which Kubernetes triggers every five minutes by "
    "default",
)

DATABASE_BEHIND_SNAPSHOT = FindingKind(
    "database-behind-snapshot",
    Severity.ERROR,
    "The database is missing writes that precede the latest Raft snapshot. This can be caused by a power failure or "
    "by replacing the database with an older copy. etcd replays only the WAL entries after that snapshot, so it "
    "cannot recover the earlier writes and panics on every start (`failed to recover v3 backend from snapshot`). The "
    "missing writes may still be in the WAL.",
    "if a majority of members are still healthy, run `sudo backstay recover --join URL` with the client URL of a "
    "healthy member. If this is the only member, run `sudo backstay recover --from DIR`, which replays the writes "
    "from the WAL into the database. If several members have failed, see `backstay recover --help`. To write the "
    "repaired data to a new directory without running a recovery, use `sudo backstay snapshot restore DIR --data-dir "
    "NEW`",
)

_RESTORE_SNAPSHOT = (
    "do not delete the directory. If a majority of members are still healthy, run `sudo backstay recover --join URL` "
    "with the client URL of a healthy member. Otherwise, restore the most recent valid snapshot into a new "
    "directory; you can check a snapshot with `backstay snapshot verify BACKUP`"
)
LOG_TORN_TAIL = FindingKind(
    "log-torn-tail",
    Severity.WARNING,
    "The last WAL record is incomplete, usually because the machine or etcd stopped in the middle of a write. etcd "
    "removes the record at the next startup. If the other members committed this write, they will replicate it to "
    "this member again.",
    "no action is normally needed. If the file was copied or modified manually, use an intact copy instead",
)
LOG_DAMAGED = FindingKind(
    "log-damaged",
    Severity.ERROR,
    "A WAL record is corrupt, so etcd will refuse to start. This is not usually caused by a crash. The entries "
    "before this record are intact.",
    _RESTORE_SNAPSHOT,
)
LOG_GAP = FindingKind(
    "log-gap",
    Severity.ERROR,
    "Entries are missing from the middle of the WAL, so etcd will refuse to start.",
    _RESTORE_SNAPSHOT,
)
LOG_ENDS_EARLY = FindingKind(
    "log-ends-early",
    Severity.ERROR,
    "The end of the WAL is missing entries that the cluster had already committed. If you start etcd from this "
    "directory, it may panic, never become ready, or lose writes that it has accepted.",
    "do not start etcd from this directory. (1) If a majority of members are still healthy, run `sudo backstay "
    "recover --join URL` with the client URL of a healthy member. (2) If a multi-member cluster has permanently lost "
    "quorum, create a new cluster from the best surviving copy of the data; see `backstay recover --help` for a "
    "three-host example. (3) If this is a single-member cluster, restore its database into a new directory with "
    "`sudo backstay snapshot restore DIR/member/snap/db --skip-hash-check --data-dir NEW`. Add this member's --name, "
    "--initial-cluster and --initial-advertise-peer-urls to the command. Then start etcd with NEW as its data "
    "directory",
)
LOG_METADATA_MISMATCH = FindingKind(
    "log-metadata-mismatch",
    Severity.ERROR,
    "The WAL segments (.wal files) belong to different members or clusters, which means that files from two data "
    "directories were mixed.",
    "move each .wal file back to the data directory that it came from",
)
LOG_METADATA_MISSING = FindingKind(
    "log-metadata-missing",
    Severity.ERROR,
    "The WAL does not contain the member ID and cluster ID, which etcd requires.",
    _RESTORE_SNAPSHOT,
)
LOG_STATE_MISSING = FindingKind(
    "log-state-missing",
    Severity.WARNING,
    "The WAL does not contain the Raft hard state, which records which entries were committed. No entries are "
    "missing, but etcd 3.6 and earlier never become ready with this WAL.",
    "if a majority of the other members are healthy, rejoin this member with `sudo backstay recover --join URL`. "
    "Otherwise, create a new single-member cluster from this directory with `sudo backstay snapshot restore DIR "
    "--data-dir NEW`. If the old cluster had several members, add --adopt-log to keep the most recent writes, even "
    "though the cluster may not have committed them",
)
LOG_SEGMENT_MISSING = FindingKind(
    "log-segment-missing",
    Severity.ERROR,
    "A WAL segment (.wal file) is missing, so etcd will refuse to start.",
    "put the missing file back. If it is lost and a majority of members are still healthy, run `sudo backstay "
    "recover --join URL` with the client URL of a healthy member. Otherwise, restore the most recent snapshot that "
    "passes `backstay snapshot verify BACKUP`",
)
LOG_SEGMENT_NAME = FindingKind(
    "log-segment-name",
    Severity.WARNING,
    "A .wal file does not follow the etcd naming scheme, so etcd and backstay ignore it. If the file is in a data "
    "directory, backstay reports this problem as `directory-unknown-name`.",
    "rename the file back to its original name, or move it out of the directory",
)

GAPS_LEFT = FindingKind(
    "version-gap-left",
    Severity.WARNING,
    "The version numbers stored for a key are not consecutive, and `backstay serve` has not corrected them. "
    "`backstay serve` still returns the correct data. However, etcd would store incorrect version numbers if you "
    "started it from this directory or from a snapshot of this data.",
    "before migrating to etcd, compact the database at its current revision and then run `backstay ctl defrag`",
)
