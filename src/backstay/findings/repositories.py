"""Findings about storage backends and about the verification and retention of backups in a repository."""

from backstay.errors.findings import Alert, FindingKind, Route, Severity

POINT_NOT_DRILLED = FindingKind(
    "point-not-drilled",
    Severity.ERROR,
    "A drill (restore test) failed: etcd did not start, or the data it returned differs from the backup.",
    "restore from a different backup; keep the failed backup and report the problem to the backstay developers",
)
DRILL_INCOMPLETE = FindingKind(
    "drill-incomplete",
    Severity.WARNING,
    "The drill (restore test) is incomplete: the backup was restored, but could not be tested with a real etcd. "
    "Either no etcd binary was found, or the backup has etcd authentication enabled.",
    "specify the etcd binary with --etcd FILE; if authentication is enabled, add --user NAME:PASSWORD",
)

ARCHIVE_DAMAGED = FindingKind(
    "archive-damaged",
    Severity.ERROR,
    "A file in the change archive is missing, corrupt or has been replaced. Point-in-time recovery is unavailable "
    "for the period from the start of that file until the next backup.",
    "run `backstay backup REPO` on the host that archives changes. If that host still has a local copy of the "
    "missing changes, the new backup fills the gap in the archive",
)
ARCHIVE_UNREAD = FindingKind(
    "archive-unread",
    Severity.WARNING,
    "Part of the change archive was not verified because none of the specified private keys can decrypt it.",
    "add --identity FILE for each private key that you have. If the warning persists, files may be missing from the "
    "repository's `keys/` directory; copy them from the same directory in a replica of the repository",
)

_OTHER = (
    "run `backstay repair REPO` to repair the repository; if you need to restore now, use another backup or repository"
)
RUN_MISSING = FindingKind(
    "run-missing",
    Severity.ERROR,
    "A file required by a backup is missing from the repository or has the wrong size.",
    _OTHER,
)
RUN_CHANGED = FindingKind(
    "run-changed",
    Severity.ERROR,
    "A backup file is corrupt: its content does not match the SHA-256 checksum in its name.",
    _OTHER,
)
POINT_UNAUTHENTIC = FindingKind(
    "point-unauthentic",
    Severity.ERROR,
    "The repository contains a change that was not signed by a trusted host: a signature is invalid, a file was "
    "modified, or a backup was removed.",
    "check who has write access to the storage, then " + _OTHER,
)
POINT_INCOHERENT = FindingKind(
    "point-incoherent",
    Severity.ERROR,
    "The content of a backup is incomplete or differs from the data that was backed up.",
    "restore a different backup and report a bug; the stored files are intact, so this is probably a defect in backstay",
)
POINT_NOT_REBUILT = FindingKind(
    "point-not-rebuilt",
    Severity.ERROR,
    "The restored file differs from the original: its hashes do not match the hashes recorded in the backup.",
    "restore a different backup and report a bug; the stored files are intact, so this is probably a defect in backstay",
)
POINT_SEALED = FindingKind(
    "point-sealed",
    Severity.WARNING,
    "None of the specified private keys can decrypt this backup. backstay could only check that the encrypted files "
    "are complete and intact.",
    "specify the private key with --identity FILE or BACKSTAY_IDENTITY",
)
OBJECTS_UNUSED = FindingKind(
    "objects-unused",
    Severity.NOTE,
    "The repository contains unreferenced files, for example from an interrupted backup.",
    "no action is needed; `backstay retention sweep REPO` deletes these files once they are old enough",
)

ROW_BROKEN = FindingKind(
    "row-broken",
    Severity.ERROR,
    "The data files of consecutive backups could not be merged because they are inconsistent or unreadable. Either a "
    "file is corrupt or missing, or backups were forged with a host's signing key.",
    "run `backstay verify REPO --all --identity FILE` to read every backup and list those that are corrupt or incomplete",
)

MERGE_WRONG = FindingKind(
    "merge-wrong",
    Severity.ERROR,
    "A merged data file is corrupt or differs from the original files, which may indicate tampering. Merged files "
    "are created when a host combines the data files of several backups to save space. backstay ignores this merged "
    "file and keeps the originals.",
    "find out which host merged the files. If that host's signing key may be compromised, revoke the host with "
    "`backstay revoke REPO HOST --from BACKUP --root-key KIT`, where BACKUP is the first backup that you do not "
    "trust and KIT is the recovery kit",
)

NOT_LOCKED = FindingKind(
    "objects-not-locked",
    Severity.WARNING,
    "backstay.toml requires object locks to protect backups from deletion, but the backups could not be locked.",
    "enable Object Lock on the S3 bucket, or remove `lock` from backstay.toml and protect the backups in another way "
    "(see docs/reference/storages.md)",
    Route(Alert.PROMISES),
)

DELETION_REFUSED = FindingKind(
    "deletion-refused",
    Severity.WARNING,
    "The storage refused to delete the files of expired backups, even though backstay is not aware of any lock on "
    "them. The repository will keep growing.",
    "grant this host permission to delete objects (s3:DeleteObject on S3), or remove `maintain = true` from "
    "backstay.toml and use a separate maintenance host",
    Route(Alert.RETENTION),
)

STORE_OVERWRITES = FindingKind(
    "store-overwrites",
    Severity.ERROR,
    "The storage does not enforce conditional writes, so existing objects may be overwritten.",
    "allow only one host to write backups to this storage, or use storage that supports `If-None-Match: *`",
)
STORE_READS_WRONG = FindingKind(
    "store-reads-wrong",
    Severity.ERROR,
    "The data read back from the storage differs from the data that backstay wrote.",
    "do not use this storage for backups",
)
STORE_LISTS_LATE = FindingKind(
    "store-lists-late",
    Severity.WARNING,
    "Object listings on this storage are eventually consistent: a new object was not listed yet, or a deleted object "
    "was still listed.",
    "after each backup or deletion, wait a few minutes before relying on the list of backups in this storage",
)
STORE_KEEPS_OBJECTS = FindingKind(
    "store-keeps-objects",
    Severity.NOTE,
    "These credentials do not have permission to delete objects. The small test object that backstay wrote remains "
    "in the storage, and expired backups must be deleted with different credentials.",
    "if this restriction is unintended, grant the credentials permission to delete objects. If the restriction is "
    "meant to protect the backups, also enable versioning or Object Lock, because an attacker with these credentials "
    "could otherwise still overwrite the backups",
)
STORE_CLOCK_DIFFERS = FindingKind(
    "store-clock-differs",
    Severity.WARNING,
    "The clock skew between this host and the storage is more than one minute.",
    "synchronise both clocks with NTP; Amazon S3 rejects requests if the skew exceeds 15 minutes",
)
STORE_LOCK_FORGOTTEN = FindingKind(
    "store-lock-forgotten",
    Severity.WARNING,
    "The storage does not enforce object locks: backstay was able to delete a test object after locking it.",
    "do not rely on object locks in this storage to protect backups from deletion",
)
STORE_RETAINS_OBJECTS = FindingKind(
    "store-retains-objects",
    Severity.NOTE,
    "The storage locks every new object (default retention). The small test object that backstay wrote therefore "
    "remains in the storage, and expired backups cannot be deleted until their locks expire.",
    "no action is needed",
)
STORE_EXPIRES_OBJECTS = FindingKind(
    "store-expires-objects",
    Severity.WARNING,
    "A lifecycle rule on the bucket deletes or archives objects based on their age. Because new backups depend on "
    "old objects, the rule will corrupt the repository.",
    "remove the rule or restrict it to a different prefix; backstay deletes expired backups itself",
    Route(Alert.PROMISES),
)
STORE_KEEPS_VERSIONS = FindingKind(
    "store-keeps-versions",
    Severity.WARNING,
    "Versioning is enabled on the bucket, so deleted backups use space until a lifecycle rule removes them. If "
    "backstay cannot read the bucket's lifecycle rules, it reports this finding as a note instead of a warning.",
    "add a lifecycle rule that removes noncurrent versions and expired delete markers",
)

NAME_SHARED = FindingKind(
    "cluster-name-shared",
    Severity.WARNING,
    "Two clusters are being backed up under the same name. Because backstay cannot distinguish their backups, a "
    "backup of one cluster may cause a scheduled backup of the other to be skipped.",
    "rename one of the clusters in its backstay.toml (`[clusters.NAME]`). Until then, select backups by ID: list the "
    "IDs with `backstay list REPO`, and run `backstay show REPO --at ID` to see which cluster a backup belongs to",
)
