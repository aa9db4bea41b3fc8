"""Findings about storage, and the verification and retention of backups in a repository."""

from backstay.errors.findings import Alert, FindingKind, Route, Severity

POINT_NOT_DRILLED = FindingKind(
    "point-not-drilled",
    Severity.ERROR,
    "A drill with a real etcd failed: etcd did not start, or its data differs from the backup.",
    "use another backup for a restore; keep the failed one, and report the problem to the developers of backstay",
)
DRILL_INCOMPLETE = FindingKind(
    "drill-incomplete",
    Severity.WARNING,
    "The drill is incomplete: backstay restored the backup, but could not check that a real etcd serves its data. "
    "Either no etcd program was found, or the backed-up etcd has authentication enabled.",
    "specify the etcd program with --etcd FILE; if authentication is enabled, add --user NAME:PASSWORD",
)

ARCHIVE_DAMAGED = FindingKind(
    "archive-damaged",
    Severity.ERROR,
    "A file in the archive of etcd's changes is missing, damaged or replaced. You cannot restore any moment between the first "
    "change in that file and the next backup.",
    "run `backstay backup REPO` on the host that writes the archive; if that host still has a local copy of the missing "
    "changes, the new backup repairs the gap",
)
ARCHIVE_UNREAD = FindingKind(
    "archive-unread",
    Severity.WARNING,
    "A part of the archive of changes was not verified, because none of the given private keys can decrypt it.",
    "add --identity FILE for each private key that you have. If this warning remains, the repository's folder `keys/` may be "
    "incomplete. Compare that folder with `keys/` in another copy of the repository, and copy the missing files from there",
)

_OTHER = "restore another backup, or use another copy of the repository; then run `backstay repair REPO`"
RUN_MISSING = FindingKind(
    "run-missing",
    Severity.ERROR,
    "A file that a backup needs is missing in the repository, or has the wrong size.",
    _OTHER,
)
RUN_CHANGED = FindingKind(
    "run-changed",
    Severity.ERROR,
    "A file of a backup is damaged: its content does not match the SHA-256 in its name.",
    _OTHER,
)
POINT_UNAUTHENTIC = FindingKind(
    "point-unauthentic",
    Severity.ERROR,
    "The repository contains a change that no trusted host has signed: a signature is wrong, a file was changed, or a backup was "
    "removed.",
    "find out who can write to the storage; " + _OTHER,
)
POINT_INCOHERENT = FindingKind(
    "point-incoherent",
    Severity.ERROR,
    "The content of a backup is incomplete, or differs from the data that was backed up.",
    "restore another backup, and please report a bug: the stored files are undamaged, so backstay has probably made a mistake",
)
POINT_NOT_REBUILT = FindingKind(
    "point-not-rebuilt",
    Severity.ERROR,
    "A restore produced a file that differs from the original: its hashes do not match the hashes that the backup "
    "recorded.",
    "restore another backup, and please report a bug: the stored files are undamaged, so backstay has probably made a mistake",
)
POINT_SEALED = FindingKind(
    "point-sealed",
    Severity.WARNING,
    "None of the given private keys can decrypt this backup, so backstay checked only that its files are "
    "complete and undamaged.",
    "specify the private key with --identity FILE or BACKSTAY_IDENTITY",
)
OBJECTS_UNUSED = FindingKind(
    "objects-unused",
    Severity.NOTE,
    "The repository contains files that no backup needs, for example those of an interrupted backup.",
    "nothing to do: `backstay retention sweep REPO` deletes the files when they are old enough",
)

ROW_BROKEN = FindingKind(
    "row-broken",
    Severity.ERROR,
    "backstay tried to save space by merging the data files of consecutive backups, but the files do not fit together or "
    "cannot be read. Either a file is damaged or missing, or somebody with the signing key of a host has forged backups.",
    "run `backstay verify REPO --all --identity FILE`, which reads every backup, and names those that are damaged or incomplete",
)

MERGE_WRONG = FindingKind(
    "merge-wrong",
    Severity.ERROR,
    "To save space, a host has merged several data files of backups into one file. That file is damaged, or its content "
    "differs from the originals, so it may be forged. backstay ignores the merged file and keeps the originals.",
    "find out which host merged the files; if its signing key may be stolen, revoke the key with `backstay revoke REPO HOST "
    "--from BACKUP --root-key KIT` (BACKUP is the first backup that you distrust, KIT is the recovery kit)",
)

NOT_LOCKED = FindingKind(
    "objects-not-locked",
    Severity.WARNING,
    "backstay.toml requires that the storage protects backups against deletion (object lock), but backstay could not lock them.",
    "turn on Object Lock for the S3 bucket. Or remove `lock` from backstay.toml, and protect the backups in another way "
    "(docs/reference/storages.md)",
    Route(Alert.PROMISES),
)

DELETION_REFUSED = FindingKind(
    "deletion-refused",
    Severity.WARNING,
    "The storage has refused to delete the files of expired backups, and no lock explains that. The repository grows for ever.",
    "allow this host to delete there; for S3, that is s3:DeleteObject. Or remove `maintain = true` from backstay.toml, and let "
    "another host delete",
    Route(Alert.RETENTION),
)

STORE_OVERWRITES = FindingKind(
    "store-overwrites",
    Severity.ERROR,
    "The storage may overwrite an existing object, even if backstay tells it not to.",
    "let only one host write backups to this storage, or use a storage that supports `If-None-Match: *`",
)
STORE_READS_WRONG = FindingKind(
    "store-reads-wrong",
    Severity.ERROR,
    "The storage returned different bytes from those that backstay had written.",
    "do not keep backups in this storage",
)
STORE_LISTS_LATE = FindingKind(
    "store-lists-late",
    Severity.WARNING,
    "The storage's list of objects lags behind: a new object is not listed yet, or a deleted object is still listed.",
    "after each backup or deletion, wait some minutes before you rely on a list of the backups in this storage",
)
STORE_KEEPS_OBJECTS = FindingKind(
    "store-keeps-objects",
    Severity.NOTE,
    "These credentials cannot delete objects. So the small object that backstay wrote to test the storage stays there, and "
    "old backups must be deleted with other credentials.",
    "if this limit is a mistake, allow the credentials to delete objects. If the limit is meant to protect the backups, also turn "
    "on versioning or object lock: otherwise a thief of the credentials may still overwrite the backups",
)
STORE_CLOCK_DIFFERS = FindingKind(
    "store-clock-differs",
    Severity.WARNING,
    "The clock of the storage and the clock of this host are more than a minute apart.",
    "synchronize both clocks with NTP: Amazon S3 refuses backstay's requests if the clocks differ by more than 15 minutes",
)
STORE_LOCK_FORGOTTEN = FindingKind(
    "store-lock-forgotten",
    Severity.WARNING,
    "In a test, backstay locked an object against deletion. The storage accepted the lock, but then allowed "
    "backstay to delete the object.",
    "do not rely on locks of this storage to protect backups from deletion",
)
STORE_RETAINS_OBJECTS = FindingKind(
    "store-retains-objects",
    Severity.NOTE,
    "The storage locks every new object (default retention). So the small object that backstay wrote to test the storage stays "
    "there, and an expired backup stays until its lock has ended.",
    "nothing to do",
)
STORE_EXPIRES_OBJECTS = FindingKind(
    "store-expires-objects",
    Severity.WARNING,
    "A lifecycle rule of the bucket deletes or archives objects by their age. New backups need old objects, so the rule will "
    "damage the repository.",
    "remove the rule, or limit it to another prefix: backstay deletes expired backups itself",
    Route(Alert.PROMISES),
)
STORE_KEEPS_VERSIONS = FindingKind(
    "store-keeps-versions",
    Severity.WARNING,
    "The bucket keeps versions, so a deleted backup takes space until a lifecycle rule removes it. If backstay cannot read the "
    "bucket's rules, this finding is only a note.",
    "add a lifecycle rule that removes noncurrent versions and expired delete markers",
)

NAME_SHARED = FindingKind(
    "cluster-name-shared",
    Severity.WARNING,
    "Two clusters are backed up under the same name. backstay cannot tell their backups apart: after a backup of one "
    "cluster, it may skip the backup that is due for the other.",
    "give one of the clusters another name in its backstay.toml, `[clusters.NAME]`; until then, choose each backup by its id "
    "from `backstay list REPO`, and check which cluster it is from with `backstay show REPO --at ID`",
)
