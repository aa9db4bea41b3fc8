"""Findings about the formats of etcd's files: the bbolt database, the WAL and raft snapshots."""

from backstay.errors.findings import FindingKind, Severity

_OTHER_COPY = "use another copy of this file, or another backup"
META_INVALID = FindingKind(
    "bbolt-meta-invalid",
    Severity.WARNING,
    "One of the two meta pages at the start of the database is damaged. etcd and backstay use the other one, which may describe a "
    "slightly older state of the database.",
    "use another copy of the file if you have one; this damage alone does not prevent a restore",
)
FILE_TRUNCATED = FindingKind(
    "bbolt-truncated",
    Severity.ERROR,
    "The file is shorter than its header says. etcd and its tools can crash on such a file with SIGBUS.",
    "if this file is a copy, copy the original again; if the original is incomplete too, use another backup",
)
PAGE_DAMAGED = FindingKind(
    "bbolt-page-damaged",
    Severity.ERROR,
    "A page of the database cannot be decoded: its number, type, size or list of entries is wrong.",
    _OTHER_COPY,
)
PAGE_UNPACKED = FindingKind(
    "bbolt-page-unpacked",
    Severity.WARNING,
    "A page of the database is probably damaged: it has gaps between its entries. Some entries may be missing.",
    _OTHER_COPY,
)
PAGE_SHARED = FindingKind(
    "bbolt-page-shared",
    Severity.ERROR,
    "A page of the database is used twice, or is in use although it is listed as free. If etcd starts on this file, its "
    "next write can destroy data.",
    _OTHER_COPY,
)
KEY_ORDER = FindingKind(
    "bbolt-key-order",
    Severity.ERROR,
    "Keys in the database are not sorted, so etcd does not find some of them; newer releases panic on such a file.",
    _OTHER_COPY,
)
KEY_SIZE = FindingKind(
    "bbolt-key-size",
    Severity.ERROR,
    "The database has a key that is empty or longer than 32,768 bytes. etcd never writes such keys.",
    _OTHER_COPY,
)
SINGLE_CHILD = FindingKind(
    "bbolt-single-child",
    Severity.WARNING,
    "An inner page of the database refers to fewer than two other pages. `bbolt check` accepts this, but etcd can panic "
    "when it deletes a key there.",
    "create a new database from this file: `backstay snapshot restore FILE --data-dir DIR`. If the file is a copy of "
    "`member/snap/db`, add --skip-hash-check",
)
FREELIST_DAMAGED = FindingKind(
    "bbolt-freelist-damaged",
    Severity.ERROR,
    "The database's list of free pages is damaged: it cannot be decoded, contains a page twice, or contains a page that does not "
    "exist.",
    "create a new database from this file: `backstay snapshot restore FILE --data-dir DIR`. If the file is a copy of "
    "`member/snap/db`, add --skip-hash-check",
)
PAGE_LOST = FindingKind(
    "bbolt-page-lost",
    Severity.ERROR,
    "A page of the database is neither in use nor in the list of free pages, so its space is wasted.",
    "create a new database from this file: `backstay snapshot restore FILE --data-dir DIR`. If the file is a copy of "
    "`member/snap/db`, add --skip-hash-check",
)
BUCKET_DAMAGED = FindingKind(
    "bbolt-bucket-damaged",
    Severity.ERROR,
    "The header of a bucket (a table in etcd's database) cannot be decoded, so the keys in this bucket cannot be read.",
    _OTHER_COPY,
)
MORE = FindingKind(
    "bbolt-more",
    Severity.ERROR,
    "The file has more problems than the report lists.",
    _OTHER_COPY,
)

DIRECTORY_NO_MEMBER = FindingKind(
    "directory-no-member",
    Severity.ERROR,
    "The directory has no subdirectory `member`: it is not etcd's data directory, or etcd was never started on it.",
    "specify the directory that contains `member`",
)
DIRECTORY_NO_LOG = FindingKind(
    "directory-no-log",
    Severity.ERROR,
    "The write-ahead log in `member/wal` is missing, and with it the newest writes. If etcd starts on this directory, it "
    "accepts new writes and loses them, or never becomes ready.",
    "do not start etcd on this directory. There are three cases. (1) If most members still work, run `sudo backstay recover "
    "--join URL` with the client URL of one of them. (2) If a cluster of several members has lost its majority for good, create "
    "a new cluster from the best remaining data. `backstay recover --help` has an example with three hosts. (3) If the cluster "
    "has only this member, build a new data directory NEW from the database in the broken directory: `sudo backstay "
    "snapshot restore DIR/member/snap/db --skip-hash-check --data-dir NEW`. Add this member's --name, --initial-cluster and "
    "--initial-advertise-peer-urls, and then start etcd on NEW",
)
DIRECTORY_NO_DATABASE = FindingKind(
    "directory-no-database",
    Severity.WARNING,
    "The database `member/snap/db` is missing, but the write-ahead log has all the data. Because the directory has no raft "
    "snapshots (.snap files), etcd rebuilds the database from the log at its next start.",
    "start etcd as usual; if you did not delete the database, find out who did",
)
DIRECTORY_DATABASE_LOST = FindingKind(
    "directory-database-lost",
    Severity.ERROR,
    "The database `member/snap/db` is missing, and the write-ahead log has only a part of the data; etcd refuses to start.",
    "if most members still work, run `sudo backstay recover --join URL` with the client URL of one of them. Otherwise "
    "restore the newest snapshot that passes `backstay snapshot verify BACKUP`",
)
DIRECTORY_PROXY = FindingKind(
    "directory-proxy",
    Severity.ERROR,
    "The directory has both a `member` and a `proxy` directory; etcd refuses to start.",
    "if this host is a member of the cluster, move the subdirectory `proxy/` out of the data directory; otherwise move the "
    "subdirectory `member/` out",
)
DIRECTORY_MODE_WRONG = FindingKind(
    "directory-mode",
    Severity.WARNING,
    "Other users have access to the data directory, which contains every secret of the cluster. etcd 3.4.10 to 3.4.12 refuse "
    "to start on such a directory.",
    "give the directory the mode 0700; `sudo backstay doctor --fix` does that for the etcd of this host",
)
DIRECTORY_RECEIVED_DATABASE = FindingKind(
    "directory-received-database",
    Severity.WARNING,
    "The member was stopped while it received a new database from the leader, so its own database `db` is old.",
    "start etcd on this directory, and etcd switches to the new database; or let backstay read the data directory of another "
    "member instead",
)
DIRECTORY_REPAIRED = FindingKind(
    "directory-repaired",
    Severity.NOTE,
    "etcd found a damaged file in this directory at an earlier start, and renamed or copied it.",
    "nothing to do; if it happens again, read etcd's log",
)
DIRECTORY_LEFTOVER = FindingKind(
    "directory-leftover",
    Severity.NOTE,
    "The directory has temporary files of an interrupted operation; etcd deletes or ignores them.",
    "nothing to do",
)
DIRECTORY_UNKNOWN_NAME = FindingKind(
    "directory-unknown-name",
    Severity.NOTE,
    "The data directory has files that do not belong to etcd; etcd ignores them.",
    "move these files to another directory",
)

RAFT_SNAPSHOT_DAMAGED = FindingKind(
    "raft-snapshot-damaged",
    Severity.WARNING,
    "A raft snapshot (a .snap file) is damaged. etcd up to 3.6 renames the file, and uses an older one or the whole "
    "write-ahead log; etcd 3.7 does not read .snap files.",
    "nothing to do if etcd starts. If etcd does not start and most members still work, run `sudo backstay recover --join URL` "
    "with the client URL of one of them. If no member runs, create a new cluster from this directory: `backstay snapshot "
    "restore DIR --data-dir NEW`",
)
RAFT_SNAPSHOT_MISSING = FindingKind(
    "raft-snapshot-missing",
    Severity.WARNING,
    "The write-ahead log refers to raft snapshots, but all their .snap files are missing or damaged. etcd up to 3.6 then "
    "starts only if the log is complete from its first entry; etcd 3.7 does not need the files.",
    "nothing to do if etcd starts. If etcd does not start and most members still work, run `sudo backstay recover --join URL` "
    "with the client URL of one of them. If no member runs, create a new cluster from this directory: `backstay snapshot "
    "restore DIR --data-dir NEW`",
)

_OTHER_SNAPSHOT = "do not restore this file; use an older snapshot, or save a new one from a healthy member"
REVISION_KEY_INVALID = FindingKind(
    "revision-key-invalid",
    Severity.ERROR,
    "The database has a record without a valid revision; etcd panics on such a record, or skips it.",
    _OTHER_SNAPSHOT,
)
RECORD_INVALID = FindingKind(
    "record-invalid",
    Severity.ERROR,
    "A record in the database cannot be decoded; etcd refuses to start on this file.",
    _OTHER_SNAPSHOT,
)
RECORD_INCONSISTENT = FindingKind(
    "record-inconsistent",
    Severity.ERROR,
    "A record was changed after etcd wrote it. For example, the revision inside the record differs from the revision under "
    "which it is stored. Or its version number does not follow from the earlier records of the same key.",
    _OTHER_SNAPSHOT,
)
REVISION_GAP = FindingKind(
    "revision-gap",
    Severity.ERROR,
    "Revisions are missing, so writes were lost. This can happen if the database file is copied while etcd is running.",
    _OTHER_SNAPSHOT,
)
VERSION_GAP = FindingKind(
    "version-gap",
    Severity.WARNING,
    "The records of a key skip versions. No key or value is lost, but an etcd that starts on this file gives the next put a wrong "
    "version or create revision, and its members can diverge. `backstay serve` up to 0.5.0 wrote such files after a compaction.",
    "do not give this file to etcd or etcdutl; restore it with `backstay snapshot restore FILE --data-dir NEW`, which closes the "
    "gaps",
)
RECORD_UNUSUAL = FindingKind(
    "record-unusual",
    Severity.WARNING,
    "A record can be read, but etcd would have encoded it differently. It may be damaged, or another program "
    "may have written it.",
    "prefer a backup that passes `backstay snapshot verify BACKUP` without this warning. If the file is very new, you can compare "
    "it with a healthy member instead. Run `backstay hashkv FILE --as 3.5.21`, with the member's version of etcd in place of "
    "3.5.21. On the member, run `etcdctl endpoint hashkv --rev N`, where N is the revision of the file. Equal hashes show that "
    "the file has the member's data. This comparison works only until the member next compacts its history; by default, "
    "Kubernetes compacts every five minutes",
)
TOMBSTONE_STRAY = FindingKind(
    "tombstone-stray",
    Severity.WARNING,
    "A record deletes a key that did not exist. The record itself does no harm. But etcd does not write such records, "
    "so the file may be damaged.",
    "prefer a backup that passes `backstay snapshot verify BACKUP` without this warning. If the file is very new, you can compare "
    "it with a healthy member instead. Run `backstay hashkv FILE --as 3.5.21`, with the member's version of etcd in place of "
    "3.5.21. On the member, run `etcdctl endpoint hashkv --rev N`, where N is the revision of the file. Equal hashes show that "
    "the file has the member's data. This comparison works only until the member next compacts its history; by default, "
    "Kubernetes compacts every five minutes",
)

DATABASE_BEHIND_SNAPSHOT = FindingKind(
    "database-behind-snapshot",
    Severity.ERROR,
    "The database lacks writes from before the newest raft snapshot. (A raft snapshot is the point from which etcd replays its "
    "write-ahead log.) The cause can be a power cut, or somebody has put back an older copy of the database. etcd panics at "
    "each start (`failed to recover v3 backend from snapshot`), but the write-ahead log may still have the missing writes.",
    "if most members still work, run `sudo backstay recover --join URL` with the client URL of one of them. If this is the only "
    "member, run `sudo backstay recover --from DIR`. That recovery adds the writes from the "
    "log to the database. If several members have failed, see `backstay recover --help`. To get the repaired data in a new "
    "directory without a recovery, run `sudo backstay snapshot restore DIR --data-dir NEW`",
)

_RESTORE_SNAPSHOT = (
    "do not delete the directory. If most members still work, run `sudo backstay recover --join URL` with the client URL of "
    "one of them. Otherwise restore the newest undamaged snapshot into a new directory; `backstay snapshot verify BACKUP` shows "
    "whether a snapshot is damaged"
)
LOG_TORN_TAIL = FindingKind(
    "log-torn-tail",
    Severity.WARNING,
    "The last record of the write-ahead log is incomplete, usually because the machine or etcd stopped while writing it. etcd "
    "removes the record at its next start. If other members have committed this write, etcd gets it from them again.",
    "nothing to do; but if the file was copied or changed by hand, use another copy",
)
LOG_DAMAGED = FindingKind(
    "log-damaged",
    Severity.ERROR,
    "A record of the write-ahead log is damaged, so etcd refuses to start. A crash does not usually cause such damage. The "
    "entries before this record are intact.",
    _RESTORE_SNAPSHOT,
)
LOG_GAP = FindingKind(
    "log-gap",
    Severity.ERROR,
    "Entries are missing in the middle of the write-ahead log; etcd refuses to start.",
    _RESTORE_SNAPSHOT,
)
LOG_ENDS_EARLY = FindingKind(
    "log-ends-early",
    Severity.ERROR,
    "The write-ahead log has lost its last entries, which the cluster had already committed. If etcd starts on this directory, it "
    "panics, never becomes ready, or accepts writes and loses them.",
    "do not start etcd on this directory. There are three cases. (1) If most members still work, run `sudo backstay recover "
    "--join URL` with the client URL of one of them. (2) If a cluster of several members has lost its majority for good, create "
    "a new cluster from the best remaining data. `backstay recover --help` has an example with three hosts. (3) If the cluster "
    "has only this member, build a new data directory NEW from the database in the broken directory: `sudo backstay "
    "snapshot restore DIR/member/snap/db --skip-hash-check --data-dir NEW`. Add this member's --name, --initial-cluster and "
    "--initial-advertise-peer-urls, and then start etcd on NEW",
)
LOG_METADATA_MISMATCH = FindingKind(
    "log-metadata-mismatch",
    Severity.ERROR,
    "The files of the write-ahead log (.wal) belong to different members or clusters: files of two data directories were mixed.",
    "move each .wal file back to the data directory that it came from",
)
LOG_METADATA_MISSING = FindingKind(
    "log-metadata-missing",
    Severity.ERROR,
    "The write-ahead log does not contain the ids of its member and cluster, which etcd needs.",
    _RESTORE_SNAPSHOT,
)
LOG_STATE_MISSING = FindingKind(
    "log-state-missing",
    Severity.WARNING,
    "The write-ahead log does not record which of its entries were committed (raft's hard state). No entry is missing, but etcd "
    "up to 3.6 never becomes ready on such a log.",
    "if most other members work, let this one join them again with `sudo backstay recover --join URL`. Otherwise create a new "
    "cluster of one member from this directory: `sudo backstay snapshot restore DIR --data-dir NEW`. If the old cluster had "
    "several members, add --adopt-log to keep the newest writes, which may never have been committed",
)
LOG_SEGMENT_MISSING = FindingKind(
    "log-segment-missing",
    Severity.ERROR,
    "A file of the write-ahead log (.wal) is missing; etcd refuses to start.",
    "put the missing file back. If the file is lost and most members still work, run `sudo backstay recover --join URL` with the "
    "client URL of one of them. Otherwise restore the newest snapshot that passes `backstay snapshot verify BACKUP`",
)
LOG_SEGMENT_NAME = FindingKind(
    "log-segment-name",
    Severity.WARNING,
    "The name of a .wal file is not one that etcd uses; etcd and backstay ignore the file. In a data "
    "directory, backstay reports it as `directory-unknown-name`.",
    "give the file its original name, or move it out of the directory",
)

GAPS_LEFT = FindingKind(
    "version-gap-left",
    Severity.WARNING,
    "The records of a key skip versions, and `backstay serve` has not closed these gaps. It serves the data correctly, but a real "
    "etcd on this directory or on its snapshots would store wrong versions.",
    "before real etcd takes over, compact the store at its current revision, and then run `backstay ctl defrag`",
)
