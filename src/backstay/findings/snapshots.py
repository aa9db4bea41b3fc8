"""Findings about the contents and consistency of a snapshot, a data directory or a running etcd."""

from backstay.errors.findings import FindingKind, Severity

BUCKET_MISSING = FindingKind(
    "bucket-missing",
    Severity.WARNING,
    "The file is missing a bucket (a database table) that etcd 3.4 and later create on first start. etcd will create "
    "an empty bucket, but data may be missing.",
    "find out which program wrote this file, or use an intact copy of the file",
)
NOT_ETCD = FindingKind(
    "not-an-etcd-store",
    Severity.ERROR,
    "The file is a bbolt database, but the `key` or `meta` bucket is missing. Either the file is corrupt or it was "
    "not written by etcd.",
    "specify an etcd snapshot; if this file is supposed to be a snapshot, look for an intact copy of it",
)
BUCKET_UNKNOWN = FindingKind(
    "bucket-unknown",
    Severity.NOTE,
    "The file contains a bucket (a database table) that is not used by any etcd release. etcd ignores the bucket and "
    "leaves it in place.",
    "no action is needed if you know which tool created the bucket; otherwise compare this file with another backup",
)
ROOT_STRAY = FindingKind(
    "root-stray",
    Severity.ERROR,
    "The top level of the database contains entries that are not buckets (tables). This is typical of a file that "
    "was copied while etcd was writing to it.",
    "do not restore this file; save a new one with `backstay snapshot save FILE`, or copy the database while etcd is stopped",
)
HOT_COPY = FindingKind(
    "hot-copy-suspected",
    Severity.ERROR,
    "The file appears to have been copied while etcd was writing to it: the database is corrupt and has no SHA-256 checksum.",
    "do not restore this file; save a new one with `backstay snapshot save FILE`, or copy the database while etcd is stopped",
)
REACHABLE_FEW = FindingKind(
    "reachable-few",
    Severity.WARNING,
    "Only a small part of the file is in use. This is normal after a compaction has removed many deleted or "
    "overwritten values. However, the same symptom can appear if the file was copied while etcd was running.",
    "run `backstay snapshot status FILE` and check that the revision and key count are plausible. After a "
    "compaction, you can shrink the etcd database with `backstay defragment`",
)
COMPACTION_MARKERS = FindingKind(
    "compaction-markers-inverted",
    Severity.ERROR,
    "The file is corrupt: according to its metadata, a compaction finished even though it was never scheduled.",
    "use an intact copy of this file, or a different backup",
)
COMPACTION_UNFINISHED = FindingKind(
    "compaction-unfinished",
    Severity.NOTE,
    "A compaction was in progress when the file was saved. etcd will finish the compaction at the next startup. "
    "Revisions below the compact revision cannot be read.",
    "no action is needed",
)
COMPACTION_AHEAD = FindingKind(
    "compaction-ahead",
    Severity.NOTE,
    "The compact revision is higher than the revision of the latest record. This happens when the most recent "
    "changes were deletions and compaction removed their records.",
    "usually no action is needed, because etcd continues from the compact revision. However, if backstay also "
    "reports `compaction-unfinished`, older etcd releases would continue from a lower revision. In that case, use "
    "this data only with a recent patch release (3.4.32 or later for 3.4, 3.5.14 or later for 3.5)",
)
LEASE_MISSING = FindingKind(
    "lease-missing",
    Severity.WARNING,
    "Some keys are attached to a lease that does not exist, so they will never expire.",
    "restore with `backstay snapshot restore FILE`, which recreates the missing leases; etcdctl and etcdutl do not "
    "recreate them",
)
CONF_STATE_STALE = FindingKind(
    "conf-state-stale",
    Severity.NOTE,
    "The file contains two different member lists, one maintained by etcd and one by Raft. The Raft list is left "
    "over from a previous cluster. This is normal after a restore with etcdctl or etcdutl.",
    "no action is needed; etcd runs normally with this file, and restoring with backstay writes new member lists",
)
LEARNER_STALE = FindingKind(
    "learner-stale",
    Severity.WARNING,
    "The file lists a voting member as a learner, because etcd 3.5.1 to 3.5.19 did not persist learner promotions. "
    "etcd 3.6 may refuse to start.",
    "no action is needed before a restore, because restoring writes a new member list. If the cluster is still "
    "running, upgrade it to 3.5.26 or later before you move to 3.6",
)
MEMBER_ZOMBIE = FindingKind(
    "member-zombie",
    Severity.WARNING,
    "The file lists the same member as both active and removed.",
    "no action is needed before a restore, because restoring writes a new member list. To repair the list in a "
    "running cluster, upgrade to etcd 3.5.26 or later",
)
ALARM_INSIDE = FindingKind(
    "alarm-inside",
    Severity.WARNING,
    "The file contains an active alarm, so etcd will reject writes after starting from this data.",
    "`recover` clears the alarm automatically. If you restore with another command, add `--clear-alarms` or run "
    "`backstay ctl alarm disarm` after etcd has started. Then fix the cause of the alarm",
)
AUTH_ENABLED = FindingKind(
    "auth-enabled",
    Severity.NOTE,
    "Authentication is enabled, so the restored cluster will have the users and passwords that existed when the "
    "backup was taken.",
    "keep the password for the etcd `root` user together with the backup",
)
CONSISTENT_INDEX_MISSING = FindingKind(
    "consistent-index-missing",
    Severity.WARNING,
    "The file does not contain the consistent index (the last Raft entry applied), so etcd would apply its WAL "
    "entries a second time.",
    "restore the file with `backstay snapshot restore FILE`, which writes a new index; do not copy the file into a data directory",
)
DOWNGRADE = FindingKind(
    "downgrade-under-way",
    Severity.NOTE,
    "The cluster was being downgraded when the snapshot was saved.",
    "no action is needed if you restore with backstay, which cancels the downgrade; on a running cluster, finish or "
    "cancel the downgrade",
)
RELEASE_SUSPECT = FindingKind(
    "release-suspect",
    Severity.NOTE,
    "etcd 3.5.0 to 3.5.2 can lose writes when a member crashes. This data loss cannot be detected by checking this "
    "file alone.",
    "upgrade etcd. If the cluster is still running, run `sudo backstay doctor` on an etcd host before you restore "
    "this file, to check that all members have the same data",
)
VALUES_SEALED = FindingKind(
    "values-sealed",
    Severity.NOTE,
    "The values in this snapshot were encrypted by `backstay serve --encryption-config`. You can restore the "
    "snapshot without the encryption keys, but you need them to read the values.",
    "keep the encryption keys for as long as you keep this snapshot. To read a value, run `backstay get SOURCE KEY "
    "--encryption-config FILE`",
)
SALVAGED = FindingKind(
    "snapshot-salvaged",
    Severity.WARNING,
    "This file was created by `backstay snapshot salvage` from the readable parts of a corrupt file. It is "
    "consistent, but data may be missing.",
    "use a backup that passes `backstay snapshot verify BACKUP` without this warning; if there is none, inspect the "
    "contents with `backstay keys FILE` and `backstay kube get FILE pods -A`",
)

ENTRY_INVALID = FindingKind(
    "entry-invalid",
    Severity.ERROR,
    "A cluster metadata entry, such as a lease, member, alarm or user, cannot be decoded.",
    "use an intact copy of this file, because backstay refuses to restore the corrupt one",
)
ENTRY_UNKNOWN = FindingKind(
    "entry-unknown",
    Severity.NOTE,
    "The `meta`, `auth` or `cluster` bucket contains an entry that etcd 3.7 and earlier do not recognise.",
    "no action is needed if this file was written by a newer etcd or another tool; otherwise, compare it with a "
    "different copy of the file",
)

DATABASE_MISSING = FindingKind(
    "database-missing",
    Severity.WARNING,
    "The data directory does not contain a database, so backstay rebuilt all of the data from the WAL, which is "
    "complete. etcd can also rebuild the database from the WAL, but only if the directory does not contain any Raft "
    "snapshots. Otherwise, etcd refuses to start.",
    "create a new data directory from this one with `backstay snapshot restore DIR --data-dir NEW`, and find out why "
    "`member/snap/db` was deleted",
)
LOG_ENTRY_UNUSABLE = FindingKind(
    "log-entry-unusable",
    Severity.ERROR,
    "backstay stopped reading the WAL at an entry that it could not apply. The entry cannot be decoded, contains an "
    "unknown request, or depends on a record that is not in the database. etcd would panic on this entry.",
    "do not delete the directory. If a majority of members are still healthy, run `sudo backstay recover --join URL` "
    "with the client URL of a healthy member. Otherwise, restore the most recent valid snapshot into a new "
    "directory; you can check a snapshot with `backstay snapshot verify BACKUP`",
)
PASSWORD_LOST = FindingKind(
    "password-lost",
    Severity.WARNING,
    "An etcd user will be unable to log in after this data is restored. The user's new password exists only in the "
    "WAL, where etcd 3.4 stores it in plain text. backstay cannot add the password to the database because it does "
    "not compute password hashes.",
    "after the restore, reset the password with `backstay ctl user passwd USER`",
)

LOG_BEYOND_COMMIT = FindingKind(
    "log-beyond-commit",
    Severity.WARNING,
    "backstay skipped the last WAL entries because this member has no record of whether the cluster committed them. "
    "Some of these writes may have been acknowledged to clients.",
    "if a majority of members are running, read the data from one of them instead. Otherwise, if this directory has "
    "the most recent data, add --adopt-log to include the skipped WAL entries",
)

MEMBER_OUTVOTED = FindingKind(
    "member-outvoted",
    Severity.WARNING,
    "One member's data is inconsistent with the other members. The last backup is not affected, because it contains "
    "the data that the other members agree on.",
    "run `sudo backstay doctor` on an etcd host; once the members are consistent again, take a new backup with "
    "`backstay run --now`",
)

MEMBER_RELEASE_SUSPECT = FindingKind(
    "member-release-suspect",
    Severity.WARNING,
    "The member is running etcd 3.5.0, 3.5.1 or 3.5.2, which can lose writes during a crash. This data loss cannot "
    "be detected by checking the snapshot alone.",
    "run `sudo backstay doctor` on an etcd host to check that all members have the same data. Then save a snapshot "
    "of every member and upgrade to the latest 3.5 release",
)
HASH_NOT_COMPARED = FindingKind(
    "hashkv-not-compared",
    Severity.WARNING,
    "backstay could not verify the snapshot against the member's data, because the member did not return a usable "
    "hash (HashKV). All other checks were performed.",
    "fix the cause reported in this warning, then save the snapshot again",
)
MEMBER_NOT_COMPARED = FindingKind(
    "member-not-compared",
    Severity.NOTE,
    "A member's data could not be compared with the snapshot because the member did not return a hash.",
    "no action is needed if the member is intentionally stopped or unreachable; otherwise add a reachable address "
    "for the member to --endpoints",
)

TRAILER_MISSING = FindingKind(
    "snapshot-trailer-missing",
    Severity.WARNING,
    "The file does not end with a SHA-256 checksum, so backstay cannot detect whether it has been modified. The file "
    "is either a copy of `member/snap/db` or an incomplete snapshot.",
    "use a file created by `backstay snapshot save FILE` if you have one; if this file is a complete copy of "
    "`member/snap/db`, you can restore it with `--skip-hash-check`",
)
TRAILER_WRONG = FindingKind(
    "snapshot-trailer-wrong",
    Severity.ERROR,
    "The SHA-256 checksum at the end of the file does not match the contents, so the file was modified after being saved.",
    "use an intact copy of this snapshot",
)
SIZE_ODD = FindingKind(
    "snapshot-size-odd",
    Severity.WARNING,
    "The file contains unexpected bytes between the database and the SHA-256 checksum. `snapshot save` never writes "
    "such a file.",
    "find out which program wrote or modified this file before you restore it",
)
REBUILD_DIFFERS = FindingKind(
    "rebuild-differs",
    Severity.ERROR,
    "backstay rebuilt a database from this file as a test, but the contents of the new database do not match the file.",
    "do not restore this file; report this as a bug in backstay, and attach the file if you are able to share it",
)

KEYS_WITHHELD = FindingKind(
    "keys-withheld",
    Severity.WARNING,
    "The etcd user has permission to read only some keys, so the remaining keys are missing from the result.",
    "to read all keys, use --user to specify a user with the root role",
)
KEYS_OF_V2 = FindingKind(
    "keys-of-v2",
    Severity.WARNING,
    "This etcd also contains keys that were written with the v2 API. etcd stores them separately, so they are not "
    "included in backups or in `etcdctl snapshot save`.",
    "list the keys with `ETCDCTL_API=2 etcdctl ls -r /` (etcdctl 3.5 or earlier), and migrate the applications that "
    "use them to the v3 API",
)
