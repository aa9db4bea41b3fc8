"""Findings about the contents and consistency of a snapshot, a data directory or a running etcd."""

from backstay.errors.findings import FindingKind, Severity

BUCKET_MISSING = FindingKind(
    "bucket-missing",
    Severity.WARNING,
    "The file lacks a bucket (a table in the database) that every etcd since 3.4 creates at its first start. etcd will create "
    "an empty one, but data may be missing.",
    "find out which program wrote this file, or use another copy of it",
)
NOT_ETCD = FindingKind(
    "not-an-etcd-store",
    Severity.ERROR,
    "The file is a bbolt database, but one of etcd's buckets (tables) `key` and `meta` is missing. The file is damaged, or etcd "
    "did not write it.",
    "specify a snapshot of etcd; if this file was one, use another copy of it",
)
BUCKET_UNKNOWN = FindingKind(
    "bucket-unknown",
    Severity.NOTE,
    "The file has a bucket (a table in the database) that no release of etcd uses. etcd ignores the bucket, and does not "
    "delete it.",
    "nothing to do if you know which program created the bucket; otherwise compare this file with another backup",
)
ROOT_STRAY = FindingKind(
    "root-stray",
    Severity.ERROR,
    "The top level of the database has entries that are not buckets (tables). This is typical for a file that was copied while "
    "etcd was writing to it.",
    "do not restore this file; save a new one with `backstay snapshot save FILE`, or copy the database while etcd is stopped",
)
HOT_COPY = FindingKind(
    "hot-copy-suspected",
    Severity.ERROR,
    "The file has no SHA-256, and its damage is typical for a database that was copied while etcd was writing to it.",
    "do not restore this file; save a new one with `backstay snapshot save FILE`, or copy the database while etcd is stopped",
)
REACHABLE_FEW = FindingKind(
    "reachable-few",
    Severity.WARNING,
    "Only a small part of the file is in use. This is normal after a compaction has removed many deleted or overwritten "
    "values. But it can also mean that the file was copied while etcd was writing to it.",
    "check with `backstay snapshot status FILE` that the revision and the number of keys are plausible. After a compaction, "
    "`backstay defragment` makes etcd's database smaller",
)
COMPACTION_MARKERS = FindingKind(
    "compaction-markers-inverted",
    Severity.ERROR,
    "According to the file, etcd finished a compaction that it had never scheduled. The file is damaged.",
    "use another copy of this file, or another backup",
)
COMPACTION_UNFINISHED = FindingKind(
    "compaction-unfinished",
    Severity.NOTE,
    "etcd was compacting the database when the file was saved. etcd finishes the compaction at its next start. Revisions "
    "below the compact revision cannot be read.",
    "nothing to do",
)
COMPACTION_AHEAD = FindingKind(
    "compaction-ahead",
    Severity.NOTE,
    "The compact revision is higher than the revision of the newest record. This happens if the newest changes were "
    "deletions: the compaction removed their records.",
    "usually nothing to do: etcd continues from the compact revision. If backstay also reports `compaction-unfinished`, start "
    "this data only with a current patch release of etcd (at least 3.4.32 in 3.4, and 3.5.14 in 3.5): older releases continue "
    "from a lower revision",
)
LEASE_MISSING = FindingKind(
    "lease-missing",
    Severity.WARNING,
    "Keys belong to a lease that does not exist, so these keys never expire.",
    "restore with `backstay snapshot restore FILE`, which creates the missing leases again; etcd's own tools do not",
)
CONF_STATE_STALE = FindingKind(
    "conf-state-stale",
    Severity.NOTE,
    "The file has two lists of members, one from etcd and one from raft. Raft's list is from an earlier cluster, which is normal "
    "after a restore with etcd's tools.",
    "nothing to do: etcd accepts this, and a restore with backstay writes new lists",
)
LEARNER_STALE = FindingKind(
    "learner-stale",
    Severity.WARNING,
    "The file lists a voting member as a learner, because etcd 3.5.1 to 3.5.19 did not store the promotion of "
    "learners. etcd 3.6 may refuse to start.",
    "nothing to do for a restore, which writes a new list of members; upgrade a running cluster to 3.5.26 or newer before "
    "you upgrade it to 3.6",
)
MEMBER_ZOMBIE = FindingKind(
    "member-zombie",
    Severity.WARNING,
    "The file lists the same member as active and as removed.",
    "nothing to do for a restore, which writes a new list of members; upgrade a running cluster to 3.5.26 or newer, which "
    "repairs the list",
)
ALARM_INSIDE = FindingKind(
    "alarm-inside",
    Severity.WARNING,
    "The file contains an active alarm: an etcd that starts with this alarm refuses writes.",
    "`recover` clears the alarm. With other commands, restore with `--clear-alarms`, or run `backstay ctl alarm disarm` after the "
    "start; then fix the cause of the alarm",
)
AUTH_ENABLED = FindingKind(
    "auth-enabled",
    Severity.NOTE,
    "Authentication is on: the restored cluster has the users and passwords from the time of the backup.",
    "keep the password of the etcd user `root` together with the backup",
)
CONSISTENT_INDEX_MISSING = FindingKind(
    "consistent-index-missing",
    Severity.WARNING,
    "The file does not contain the index of the last raft entry that etcd applied, so etcd would apply the entries of its "
    "write-ahead log a second time.",
    "restore the file with `backstay snapshot restore FILE`, which writes a new index; do not copy the file into a data directory",
)
DOWNGRADE = FindingKind(
    "downgrade-under-way",
    Severity.NOTE,
    "The cluster was being downgraded when the snapshot was saved.",
    "nothing to do if you restore with backstay, which cancels the downgrade; on a running cluster, finish or cancel the "
    "downgrade",
)
RELEASE_SUSPECT = FindingKind(
    "release-suspect",
    Severity.NOTE,
    "etcd 3.5.0 to 3.5.2 can lose writes on one member in a crash. A check of this file alone cannot detect such a loss.",
    "upgrade etcd. If the cluster still runs, check that all members have the same data before you restore this file: run `sudo "
    "backstay doctor` on the host of a member",
)
VALUES_SEALED = FindingKind(
    "values-sealed",
    Severity.NOTE,
    "`backstay serve --encryption-config` encrypted the values in this snapshot. You can restore the snapshot without the "
    "encryption keys, but you need these keys to read the values.",
    "keep the encryption keys as long as you keep this snapshot. To read a value, run `backstay get SOURCE KEY "
    "--encryption-config FILE`",
)
SALVAGED = FindingKind(
    "snapshot-salvaged",
    Severity.WARNING,
    "`backstay snapshot salvage` made this file from the readable parts of a damaged file. The result is consistent, but data may "
    "be missing.",
    "use a backup that passes `backstay snapshot verify BACKUP` without this warning; if there is none, check the content: "
    "`backstay keys FILE`, `backstay kube get FILE pods -A`",
)

ENTRY_INVALID = FindingKind(
    "entry-invalid",
    Severity.ERROR,
    "An entry with data about the cluster (a lease, a member, an alarm, a user ...) cannot be decoded.",
    "use another copy of this file; backstay does not restore this one",
)
ENTRY_UNKNOWN = FindingKind(
    "entry-unknown",
    Severity.NOTE,
    "The database's bucket `meta`, `auth` or `cluster` has an entry that is unknown to etcd 3.7 and older.",
    "nothing to do if a newer etcd or another program wrote this file; otherwise compare the file with another copy",
)

DATABASE_MISSING = FindingKind(
    "database-missing",
    Severity.WARNING,
    "The data directory has no database. Its write-ahead log is complete, so backstay rebuilt all data from the log. etcd "
    "itself can do that only if the directory has no raft snapshots; otherwise it refuses to start.",
    "create a new data directory from this one: `backstay snapshot restore DIR --data-dir NEW`; and find out why "
    "`member/snap/db` was deleted",
)
LOG_ENTRY_UNUSABLE = FindingKind(
    "log-entry-unusable",
    Severity.ERROR,
    "backstay cannot apply an entry of the write-ahead log: the entry cannot be decoded, has an unknown request, or needs a "
    "record that the database does not have. etcd panics on such an entry. Later entries were not read.",
    "do not delete the directory. If most members still work, run `sudo backstay recover --join URL` with the client URL of "
    "one of them. Otherwise restore the newest undamaged snapshot into a new directory; `backstay snapshot verify BACKUP` shows "
    "whether a snapshot is damaged",
)
PASSWORD_LOST = FindingKind(
    "password-lost",
    Severity.WARNING,
    "A user of etcd cannot log in after a restore of this data. backstay found the user's new password only in the write-ahead "
    "log, where etcd 3.4 stores it as plain text. The database needs a hash of the password, and backstay does not compute "
    "that hash.",
    "after the restore, set the password again with `backstay ctl user passwd USER`",
)

LOG_BEYOND_COMMIT = FindingKind(
    "log-beyond-commit",
    Severity.WARNING,
    "backstay left out the last entries of the write-ahead log, because this member does not know whether the cluster "
    "committed them. Clients may have been told that some of these writes succeeded.",
    "if a majority of the members is running, read from a running member instead; if not, and if this directory has the "
    "newest data, add --adopt-log to include the entries",
)

MEMBER_OUTVOTED = FindingKind(
    "member-outvoted",
    Severity.WARNING,
    "A member has other data than the members that agree. The last backup has their data, and not that of this member.",
    "run `sudo backstay doctor` on a host of etcd; when the members agree again, make a new backup with `backstay run --now`",
)

MEMBER_RELEASE_SUSPECT = FindingKind(
    "member-release-suspect",
    Severity.WARNING,
    "The member runs etcd 3.5.0, 3.5.1 or 3.5.2, which can lose writes on one member in a crash. A check of the saved file "
    "alone cannot detect such a loss.",
    "check that all members have the same data: run `sudo backstay doctor` on the host of a member. Then save a snapshot of "
    "every member, and upgrade to the newest 3.5",
)
HASH_NOT_COMPARED = FindingKind(
    "hashkv-not-compared",
    Severity.WARNING,
    "The keys in the saved file could not be compared with those of the member, because the member returned no comparable hash "
    "(HashKV). All other checks were made.",
    "remove the cause that this warning reports, and save again",
)
MEMBER_NOT_COMPARED = FindingKind(
    "member-not-compared",
    Severity.NOTE,
    "The keys of a member could not be compared with those in the saved file, because the member did not return their hash.",
    "nothing to do if the member is stopped or unreachable on purpose; otherwise add a reachable address of the member "
    "to --endpoints",
)

TRAILER_MISSING = FindingKind(
    "snapshot-trailer-missing",
    Severity.WARNING,
    "The file has no SHA-256 at its end, so backstay cannot check whether the file has changed since it was saved. It is a "
    "copy of `member/snap/db`, or an incomplete snapshot.",
    "use a file from `backstay snapshot save FILE` if you have one; if this file is a complete copy of `member/snap/db`, you "
    "can restore it with `--skip-hash-check`",
)
TRAILER_WRONG = FindingKind(
    "snapshot-trailer-wrong",
    Severity.ERROR,
    "The SHA-256 at the end of the file is wrong: the file has changed since it was saved.",
    "use another copy of this snapshot",
)
SIZE_ODD = FindingKind(
    "snapshot-size-odd",
    Severity.WARNING,
    "The file has unknown bytes between the database and the SHA-256. `snapshot save` never writes such a file.",
    "find out which program wrote or changed this file, before you restore it",
)
REBUILD_DIFFERS = FindingKind(
    "rebuild-differs",
    Severity.ERROR,
    "As a test, backstay built a new database from this file, but the content of the new database differs from that of the "
    "file.",
    "do not restore this file; report a bug in backstay, with the file if you may share it",
)

KEYS_WITHHELD = FindingKind(
    "keys-withheld",
    Severity.WARNING,
    "The etcd user may read only some keys, so the others are missing in the result.",
    "to read all keys, use --user to specify a user who has the role root",
)
KEYS_OF_V2 = FindingKind(
    "keys-of-v2",
    Severity.WARNING,
    "The etcd also has keys that clients wrote with the API v2. etcd stores these keys separately, so neither a backup nor "
    "`etcdctl snapshot save` includes them.",
    "list the keys with `ETCDCTL_API=2 etcdctl ls -r /` (etcdctl 3.5 or older), and change the programs that use them to the "
    "API v3",
)
