"""Errors about repositories: stored objects, keys and signatures, restores, and maintenance."""

from __future__ import annotations

from backstay.errors.kinds import ExitStatus, Side, declare

REPOSITORY_MISSING = declare(
    "repository-missing",
    ExitStatus.NO_REPOSITORY,
    Side.YOU,
    "This location has no repository of backups: the file `backstay.json` is missing.",
    "check the location, or create a repository there with `backstay init REPO --new-identity FILE`",
)
REPOSITORY_EXISTS = declare(
    "repository-exists",
    ExitStatus.REFUSED,
    Side.YOU,
    "The location already has a repository, or files with the names that a repository uses. This command does not overwrite "
    "them.",
    "use the existing repository, or choose an empty location for the new one",
)
REPOSITORY_UNSAFE = declare(
    "repository-unsafe",
    ExitStatus.REFUSED,
    Side.STORAGE,
    "The storage lacks a feature that backstay needs: to write a file only if the file does not exist yet. Without this "
    "feature, two hosts could overwrite each other's backups.",
    "use another storage; or, if only one host will ever write to this storage, create the repository with `backstay init REPO "
    "--new-identity FILE --single-writer`",
)
REPOSITORY_NEWER = declare(
    "repository-newer",
    ExitStatus.ERROR,
    Side.YOU,
    "The repository, or a file in it, has a format that this release of backstay does not support.",
    "upgrade backstay on this host to the release that the other hosts of the repository use",
)
RECIPIENTS_TOO_FEW = declare(
    "recipients-too-few",
    ExitStatus.USAGE,
    Side.YOU,
    "An encrypted repository needs at least two recipients (keys that open the backups), one of them kept offline. If the only "
    "key were lost, all backups would be lost too.",
    "add a recipient. For a new repository, use `backstay init REPO --recipient AGE1`, where AGE1 is the recipient's public "
    "key. For an existing repository, use `backstay recipient add REPO LABEL AGE1 --root-key KIT --identity FILE`. KIT is the "
    "recovery kit, and FILE has a private key that already opens the backups. Add --offline if you keep the private key of the "
    "new recipient offline",
)
OBJECT_DAMAGED = declare(
    "object-damaged",
    ExitStatus.VERIFICATION_FAILED,
    Side.STORAGE,
    "A file of the repository is damaged: after backstay wrote it, the content was changed, cut short, or replaced "
    "by another file.",
    "run `backstay verify REPO --all` to see which backups are damaged; restore another backup, or restore from "
    "another copy of the repository",
)
OBJECT_MISSING = declare(
    "object-missing",
    ExitStatus.VERIFICATION_FAILED,
    Side.STORAGE,
    "A file that a backup needs is missing from the repository.",
    "run `backstay verify REPO --all` to see which backups can still be restored; for the others, use another copy "
    "of the repository",
)
SWEPT_MEANWHILE = declare(
    "swept-meanwhile",
    ExitStatus.TRANSIENT,
    Side.BACKSTAY,
    "The cleanup of expired backups deleted a file while this command needed it. This is not a sign of damage.",
    "run the command again; if the error comes back, `backstay verify REPO --all` shows what is wrong",
    retryable=True,
)
DOCUMENT_TOO_LARGE = declare(
    "document-too-large",
    ExitStatus.REFUSED,
    Side.YOU,
    "The command would change too many backups at once: the list of changes would be larger than 16 MiB. Nothing was changed.",
    "run the command several times, each time for fewer backups",
)
SIGNATURE_WRONG = declare(
    "signature-wrong",
    ExitStatus.TAMPERED,
    Side.STORAGE,
    "A file of the repository fails the check of its signature. Somebody may have forged or changed the file, or copied it from "
    "another place.",
    "do not restore from this repository; find out who can write to its storage, and use another copy of "
    "the repository",
)
CHAIN_BROKEN = declare(
    "chain-broken",
    ExitStatus.TAMPERED,
    Side.STORAGE,
    "The signed list of backups is broken: an entry is missing, was replaced, or does not continue the entry before it.",
    "run `backstay verify REPO --all` to see the damage; use another copy of the repository, or restore a backup that `backstay "
    "list REPO` still shows: give the backup's full id with --at",
)
REPOSITORY_ROLLED_BACK = declare(
    "repository-rolled-back",
    ExitStatus.TAMPERED,
    Side.STORAGE,
    "The repository lacks backups or other files that this host saw there earlier. Somebody has deleted them, or has replaced "
    "the repository with an older copy or with another repository.",
    "find out who changed the storage. If the change was intended, let this host forget the repository. To do so, go to this "
    "host's state directory (--state-dir; for root, the default is /var/lib/backstay), and delete the subdirectory that is "
    "named after the repository's id. That also deletes this host's signing key, so create a new one with `backstay admit REPO "
    "--root-key FILE`, where FILE is the recovery kit",
)
KEY_UNAVAILABLE = declare(
    "key-unavailable",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "The repository is encrypted, and none of the given identities (private keys) can decrypt its files.",
    "give a private key with --identity FILE or BACKSTAY_IDENTITY. FILE can also be the recovery kit, which was printed or "
    "saved when the repository was created; `backstay recipient list REPO` lists the keys that open the backups",
)
IDENTITY_INVALID = declare(
    "identity-invalid",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "The given text or file is not an identity (private key): a line `AGE-SECRET-KEY-1...` is missing or mistyped.",
    "give a file with a private key, such as `operator.key` or a file from `age-keygen`; or type the key from the printed "
    "recovery kit",
)
SIGNING_KEY_INVALID = declare(
    "signing-key-invalid",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "The key with which this host signs backups is missing or cannot be read, or the repository does not trust the key.",
    "if this host has a trusted key in another directory, name the directory with --state-dir; otherwise create a new key on "
    "this host with `backstay admit REPO --root-key FILE`, where FILE is the recovery kit",
)
POINT_NOT_FOUND = declare(
    "point-not-found",
    ExitStatus.NOT_RESTORABLE,
    Side.YOU,
    "backstay cannot find the backup that you asked for in the repository.",
    "choose a backup from the list that `backstay list REPO` prints",
)
POINT_UNPROVEN = declare(
    "point-unproven",
    ExitStatus.VERIFICATION_FAILED,
    Side.BACKSTAY,
    "The restored data does not match the hashes that the backup recorded, so backstay did not keep this data.",
    "restore an earlier backup, and report a bug in backstay: all stored files are valid, but together they give wrong data",
)
SOURCE_UNSOUND = declare(
    "source-unsound",
    ExitStatus.VERIFICATION_FAILED,
    Side.CLUSTER,
    "The snapshot to back up is damaged or incomplete, so no backup was made.",
    "if the cluster has several members, take the snapshot from another member; `backstay snapshot verify FILE` shows the damage",
)
RECORD_TOO_LARGE = declare(
    "record-too-large",
    ExitStatus.REFUSED,
    Side.CLUSTER,
    "A key has a value of more than 64 MiB, which no backup in a repository can hold. No backup was made.",
    "find out which program writes such values, and make them smaller; until then "
    "save the cluster with `backstay snapshot save FILE`",
)
COMMIT_LOST = declare(
    "commit-lost",
    ExitStatus.TRANSIENT,
    Side.STORAGE,
    "Another host changed the repository at the same time, so this command's backup or change was not stored.",
    "run the command again; if the error comes back, find out which other host makes backups under the same cluster name",
    retryable=True,
)
IMPORT_OVERTAKEN = declare(
    "import-overtaken",
    ExitStatus.LEASE_HELD,
    Side.YOU,
    "Another import is storing the same backups, so this import stopped: each backup must be stored only once.",
    "wait until the other import has ended, then run this command again: it skips the backups that are already stored",
    retryable=True,
)
STATE_UNUSABLE = declare(
    "state-unusable",
    ExitStatus.ERROR,
    Side.YOU,
    "backstay cannot read or write its state directory (--state-dir). This directory holds the host's signing key and a record of "
    "the last backup.",
    "check that the directory exists, that this user can read and write it, and that its disk is not full",
)
KEY_SERVICE_FAILED = declare(
    "key-service-failed",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "The key service that encrypts and decrypts backup keys (Vault or AWS KMS) did not answer, or gave an invalid answer.",
    "check that this host reaches the service, and that Vault is unsealed; to restore now, give the private key "
    "of another recipient with --identity FILE",
    retryable=True,
)
KEY_SERVICE_DENIED = declare(
    "key-service-denied",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "The key service (Vault or AWS KMS) refused the credentials of this host, or does not allow this host to use the key.",
    "check the token or role, and its policy: a backup needs the permission `encrypt`, a restore needs `decrypt`",
)
WRITER_REVOKED = declare(
    "writer-revoked",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "The repository no longer trusts the signing key of this host, so backups that this host adds would be ignored.",
    "find out why the key was revoked; then create a new key on this host with `backstay admit REPO --root-key FILE`, where "
    "FILE is the recovery kit",
)
COPY_DIVERGED = declare(
    "copy-diverged",
    ExitStatus.TAMPERED,
    Side.STORAGE,
    "The target is not a copy of the source. Either a file differs between the two, or the target has backups that the source has "
    "lost or never had. (Old backups that retention has deleted in the source do not cause this error.) The command has stopped, "
    "and has changed no file that existed at the target.",
    "find out which of the two repositories is correct; then copy the correct one to an empty location",
)
COMPANIONS_SEALED = declare(
    "companions-sealed",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "The certificates and other files in this backup are encrypted, and none of the given identities (private keys) "
    "can decrypt them.",
    "run `backstay show REPO --at ID --identity FILE`, where ID is the id of this backup, to see which recipients can decrypt "
    "these files. Then give the private key of one of these recipients with --identity FILE",
)
COMPANIONS_MISSING = declare(
    "companions-missing",
    ExitStatus.NOT_RESTORABLE,
    Side.YOU,
    "The backup has only the data of etcd, no certificates or other files. Usually it was made without --with-companions or the "
    "setting `companions` in backstay.toml.",
    "check with `backstay show REPO --at ID --identity FILE` whether another backup has the files, or copy the files from "
    "another control plane host",
)
COMPANION_UNREADABLE = declare(
    "companion-unreadable",
    ExitStatus.USAGE,
    Side.YOU,
    "backstay cannot add a certificate or another file to the backup: the file is missing, cannot be read, or is too large.",
    "run the command on the host that has the files, as a user who may read them. Check --with-companions, or `companions` in "
    "backstay.toml: each value must be the host's kind of installation (such as kubeadm, k3s or rke2), or a path that exists",
)
RETENTION_REFUSED = declare(
    "retention-refused",
    ExitStatus.REFUSED,
    Side.YOU,
    "The plan for deleting old backups looks like a mistake or an attack. For example, the plan would delete too many backups, or "
    "very new ones. backstay also refuses the plan if the newest backup is unverified, or has lost most of etcd's keys (checked "
    "only with --identity).",
    "check the plan with `backstay retention plan REPO`; if the plan is correct, add --allow CHECK for each safety check that "
    "the error names in parentheses",
)
RETENTION_CHANGED = declare(
    "retention-changed",
    ExitStatus.REFUSED,
    Side.YOU,
    "The plan for deleting old backups has changed since you read it: backups were added, deleted or protected, or the "
    "retention rules are different now.",
    "read the new plan with `backstay retention plan REPO` and the same options, then repeat your command with the new hash in "
    "--plan",
)
POINT_NOT_EXPIRED = declare(
    "point-not-expired",
    ExitStatus.NOT_RESTORABLE,
    Side.YOU,
    "The backup is not marked for deletion, or it was already deleted, so there is nothing to undo.",
    "list the marked backups with `backstay list REPO --expired`; a deleted backup may still exist in another copy of "
    "the repository",
)
LEASE_HELD = declare(
    "lease-held",
    ExitStatus.LEASE_HELD,
    Side.YOU,
    "Another process has locked this repository to delete old backups or to merge their files. If that process has crashed, its "
    "lock expires after a minute.",
    "wait a minute and try again. If you cannot wait, remove the lock, which stops the work of that process. For example, if "
    "the error calls the lock `lease 12`, run `backstay retention break-lease REPO 12`",
)
LEASE_LOST = declare(
    "lease-lost",
    ExitStatus.LEASE_HELD,
    Side.YOU,
    "This command had locked the repository to delete old backups or to merge their files, but another host took over the "
    "lock. So the command stopped, and deleted nothing more.",
    "run the command again when the other host has finished: the next run does the rest of the work",
)
HOSTS_NOT_UPGRADED = declare(
    "hosts-not-upgraded",
    ExitStatus.REFUSED,
    Side.YOU,
    "`backstay maintainers` limits which hosts may delete backups. backstay 0.1.0 may be unable to use a repository that has "
    "such a limit.",
    "upgrade backstay on every host that uses the repository, including the hosts that only copy it or restore from it; then add "
    "--hosts-upgraded",
)
