"""Errors about repositories: stored objects, keys and signatures, restores, and maintenance."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class RepositoryMissing(BackstayError):
    kind = ErrorKind(
        code="repository-missing",
        exit_status=ExitStatus.NO_REPOSITORY,
        side=Side.YOU,
        meaning="This location has no repository of backups: the file `backstay.json` is missing.",
        next_step="check the location; if it is on a disk or share, mount that first. Only in a new location, create a repository "
        "with `backstay init REPO --new-identity FILE`",
    )


class RepositoryExists(BackstayError):
    kind = ErrorKind(
        code="repository-exists",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The location already has a repository, or files with the names that a repository uses. This command does not "
        "overwrite them.",
        next_step="choose an empty location for a new repository. To back up this host into the existing one, copy backstay.toml "
        "from the host that created it, and run `backstay admit REPO --root-key KIT`",
    )


class RepositoryUnsafe(BackstayError):
    kind = ErrorKind(
        code="repository-unsafe",
        exit_status=ExitStatus.REFUSED,
        side=Side.STORAGE,
        meaning="The storage lacks a feature that backstay needs: to write a file only if the file does not exist yet. "
        "Without this feature, two hosts could overwrite each other's backups.",
        next_step="use another storage; or, if only one host will ever write to this storage, run the same command "
        "again with --single-writer",
    )


class RepositoryNewer(BackstayError):
    kind = ErrorKind(
        code="repository-newer",
        exit_status=ExitStatus.ERROR,
        side=Side.YOU,
        meaning="The repository, or a file in it, has a format that this release of backstay does not support.",
        next_step="upgrade backstay on this host to the release that the other hosts of the repository use",
    )


class RecipientsTooFew(BackstayError):
    kind = ErrorKind(
        code="recipients-too-few",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="An encrypted repository needs at least two recipients (keys that open the backups), one of them kept "
        "offline. If the only key were lost, all backups would be lost too.",
        next_step="add a recipient. For a new repository, use `backstay init REPO --recipient AGE1`, where AGE1 is the "
        "recipient's public key. For an existing repository, use `backstay recipient add REPO LABEL AGE1 --root-key "
        "KIT --identity FILE`. KIT is the recovery kit, and FILE has a private key that already opens the backups. "
        "Add --offline if you keep the private key of the new recipient offline",
    )


class ObjectDamaged(BackstayError):
    kind = ErrorKind(
        code="object-damaged",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.STORAGE,
        meaning="A file of the repository is damaged: after backstay wrote it, the content was changed, cut short, or "
        "replaced by another file.",
        next_step="run `backstay verify REPO --all` to see which backups are damaged; restore another backup, or restore from "
        "another copy of the repository",
    )


class ObjectMissing(BackstayError):
    kind = ErrorKind(
        code="object-missing",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.STORAGE,
        meaning="A file that a backup needs is missing from the repository.",
        next_step="run `backstay verify REPO --all` to see which backups can still be restored; for the others, use another "
        "copy of the repository",
    )


class SweptMeanwhile(BackstayError):
    kind = ErrorKind(
        code="swept-meanwhile",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.BACKSTAY,
        meaning="The cleanup of expired backups deleted a file while this command needed it. This is not a sign of damage.",
        next_step="run the command again; if the error comes back, `backstay verify REPO --all` shows what is wrong",
        retryable=True,
    )


class DocumentTooLarge(BackstayError):
    kind = ErrorKind(
        code="document-too-large",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The command would change too many backups at once: the list of changes would be larger than 16 MiB. Nothing "
        "was changed.",
        next_step="run the command several times, each time for fewer backups",
    )


class SignatureWrong(BackstayError):
    kind = ErrorKind(
        code="signature-wrong",
        exit_status=ExitStatus.TAMPERED,
        side=Side.STORAGE,
        meaning="A file of the repository fails the check of its signature. Somebody may have forged or changed the file, or "
        "copied it from another place.",
        next_step="do not restore from this repository; find out who can write to its storage, and use another copy of the "
        "repository",
    )


class ChainBroken(BackstayError):
    kind = ErrorKind(
        code="chain-broken",
        exit_status=ExitStatus.TAMPERED,
        side=Side.STORAGE,
        meaning="The signed list of backups is broken: an entry is missing, was replaced, or does not continue the entry "
        "before it.",
        next_step="run `backstay verify REPO --all` to see the damage; use another copy of the repository, or restore a backup "
        "that `backstay list REPO` still shows: give the backup's full id with --at",
    )


class RepositoryRolledBack(BackstayError):
    kind = ErrorKind(
        code="repository-rolled-back",
        exit_status=ExitStatus.TAMPERED,
        side=Side.STORAGE,
        meaning="The repository lacks backups or other files that this host saw there earlier. Somebody has deleted them, or "
        "has replaced the repository with an older copy or with another repository.",
        next_step="find out who changed the storage. If the change was intended, let this host forget the repository. To do so, "
        "go to this host's state directory (--state-dir; for root, the default is /var/lib/backstay), and delete the "
        "subdirectory that is named after the repository's id. That also deletes this host's signing key, so create a "
        "new one with `backstay admit REPO --root-key FILE`, where FILE is the recovery kit",
    )


class KeyUnavailable(BackstayError):
    kind = ErrorKind(
        code="key-unavailable",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The repository is encrypted, and none of the given identities (private keys) can decrypt its files.",
        next_step="give a private key with --identity FILE or BACKSTAY_IDENTITY. FILE can also be the recovery kit, which was "
        "printed or saved when the repository was created; `backstay recipient list REPO` lists the keys that open "
        "the backups",
    )


class IdentityInvalid(BackstayError):
    kind = ErrorKind(
        code="identity-invalid",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The given text or file is not an identity (private key): a line `AGE-SECRET-KEY-1...` is missing or "
        "mistyped.",
        next_step="give a file with a private key, such as `operator.key` or a file from `age-keygen`; or type the key from the "
        "printed recovery kit",
    )


class SigningKeyInvalid(BackstayError):
    kind = ErrorKind(
        code="signing-key-invalid",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The key with which this host signs backups is missing or cannot be read, or the repository does not trust "
        "the key.",
        next_step="if this host has a trusted key in another directory, name the directory with --state-dir; otherwise create a "
        "new key on this host with `backstay admit REPO --root-key FILE`, where FILE is the recovery kit",
    )


class PointNotFound(BackstayError):
    kind = ErrorKind(
        code="point-not-found",
        exit_status=ExitStatus.NOT_RESTORABLE,
        side=Side.YOU,
        meaning="backstay cannot find the backup that you asked for in the repository.",
        next_step="choose a backup from the list that `backstay list REPO` prints",
    )


class PointUnproven(BackstayError):
    kind = ErrorKind(
        code="point-unproven",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.BACKSTAY,
        meaning="The restored data does not match the hashes that the backup recorded, so backstay did not keep this data.",
        next_step="restore an earlier backup, and report a bug in backstay: all stored files are valid, but together they give "
        "wrong data",
    )


class SourceUnsound(BackstayError):
    kind = ErrorKind(
        code="source-unsound",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.CLUSTER,
        meaning="The snapshot to back up is damaged or incomplete, so no backup was made.",
        next_step="if the cluster has several members, take the snapshot from another member; `backstay snapshot verify FILE` "
        "shows the damage",
    )


class RecordTooLarge(BackstayError):
    kind = ErrorKind(
        code="record-too-large",
        exit_status=ExitStatus.REFUSED,
        side=Side.CLUSTER,
        meaning="A key has a value of more than 64 MiB, which no backup in a repository can hold. No backup was made.",
        next_step="find out which program writes such values, and make them smaller; until then save the cluster with `backstay "
        "snapshot save FILE`",
    )


class CommitLost(BackstayError):
    kind = ErrorKind(
        code="commit-lost",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.STORAGE,
        meaning="Another host changed the repository at the same time, so this command's backup or change was not stored.",
        next_step="run the command again; if the error comes back, find out which other host makes backups under the same "
        "cluster name",
        retryable=True,
    )


class ImportOvertaken(BackstayError):
    kind = ErrorKind(
        code="import-overtaken",
        exit_status=ExitStatus.LEASE_HELD,
        side=Side.YOU,
        meaning="Another import is storing the same backups, so this import stopped: each backup must be stored only once.",
        next_step="wait until the other import has ended, then run this command again: it skips the backups that are already "
        "stored",
        retryable=True,
    )


class StateUnusable(BackstayError):
    kind = ErrorKind(
        code="state-unusable",
        exit_status=ExitStatus.ERROR,
        side=Side.YOU,
        meaning="backstay cannot read or write its state directory (--state-dir). This directory holds the host's signing key "
        "and a record of the last backup.",
        next_step="check that the directory exists, that this user can read and write it, and that its disk is not full",
    )


class KeyServiceFailed(BackstayError):
    kind = ErrorKind(
        code="key-service-failed",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The key service that encrypts and decrypts backup keys (Vault or AWS KMS) did not answer, or gave an invalid "
        "answer.",
        next_step="check that this host reaches the service, and that Vault is unsealed; to restore now, give the private key "
        "of another recipient with --identity FILE",
        retryable=True,
    )


class KeyServiceDenied(BackstayError):
    kind = ErrorKind(
        code="key-service-denied",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The key service (Vault or AWS KMS) refused the credentials of this host, or does not allow this host to use "
        "the key.",
        next_step="check the token or role, and its policy: a backup needs the permission `encrypt`, a restore needs `decrypt`",
    )


class WriterRevoked(BackstayError):
    kind = ErrorKind(
        code="writer-revoked",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The repository no longer trusts the signing key of this host, so backups that this host adds would be "
        "ignored.",
        next_step="find out why the key was revoked; then create a new key on this host with `backstay admit REPO --root-key "
        "FILE`, where FILE is the recovery kit",
    )


class CopyDiverged(BackstayError):
    kind = ErrorKind(
        code="copy-diverged",
        exit_status=ExitStatus.TAMPERED,
        side=Side.STORAGE,
        meaning="The target is not a copy of the source. Either a file differs between the two, or the target has backups "
        "that the source has lost or never had. (Old backups that retention has deleted in the source do not cause "
        "this error.) The command has stopped, and has changed no file that existed at the target.",
        next_step="find out which of the two repositories is correct; then copy the correct one to an empty location",
    )


class CompanionsSealed(BackstayError):
    kind = ErrorKind(
        code="companions-sealed",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The certificates and other files in this backup are encrypted, and none of the given identities (private "
        "keys) can decrypt them.",
        next_step="run `backstay show REPO --at ID --identity FILE`, where ID is the id of this backup, to see which recipients "
        "can decrypt these files. Then give the private key of one of these recipients with --identity FILE",
    )


class CompanionsMissing(BackstayError):
    kind = ErrorKind(
        code="companions-missing",
        exit_status=ExitStatus.NOT_RESTORABLE,
        side=Side.YOU,
        meaning="The backup has only the data of etcd, no certificates or other files. Usually it was made without "
        "--with-companions or the setting `companions` in backstay.toml.",
        next_step="check with `backstay show REPO --at ID --identity FILE` whether another backup has the files, or copy the "
        "files from another control plane host",
    )


class CompanionUnreadable(BackstayError):
    kind = ErrorKind(
        code="companion-unreadable",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="backstay cannot add a certificate or another file to the backup: the file is missing, cannot be read, or is "
        "too large.",
        next_step="run the command on the host that has the files, as a user who may read them. Check --with-companions, or "
        "`companions` in backstay.toml: each value must be the host's kind of installation (such as kubeadm, k3s or "
        "rke2), or a path that exists",
    )


class RetentionRefused(BackstayError):
    kind = ErrorKind(
        code="retention-refused",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The plan for deleting old backups looks like a mistake or an attack. For example, the plan would delete too "
        "many backups, or very new ones. backstay also refuses the plan if the newest backup is unverified, or has "
        "lost most of etcd's keys (checked only with --identity).",
        next_step="check the plan with `backstay retention plan REPO`; if the plan is correct, add --allow CHECK for each "
        "safety check that the error names in parentheses",
    )


class RetentionChanged(BackstayError):
    kind = ErrorKind(
        code="retention-changed",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The plan for deleting old backups has changed since you read it: backups were added, deleted or protected, "
        "or the retention rules are different now.",
        next_step="read the new plan with `backstay retention plan REPO` and the same options, then repeat your command with "
        "the new hash in --plan",
    )


class BackupProtected(BackstayError):
    kind = ErrorKind(
        code="backup-protected",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The backup cannot be deleted: it is held, the storage has locked it, or no good backup is newer. Nothing was "
        "changed in any copy.",
        next_step="end the hold, wait for the end of the lock, or make a new backup; then repeat the command",
    )


class PointNotExpired(BackstayError):
    kind = ErrorKind(
        code="point-not-expired",
        exit_status=ExitStatus.NOT_RESTORABLE,
        side=Side.YOU,
        meaning="The backup is not marked for deletion, or it was already deleted, so there is nothing to undo.",
        next_step="list the marked backups with `backstay list REPO --expired`; a deleted backup may still exist in another "
        "copy of the repository",
    )


class LeaseHeld(BackstayError):
    kind = ErrorKind(
        code="lease-held",
        exit_status=ExitStatus.LEASE_HELD,
        side=Side.YOU,
        meaning="Another process has locked this repository to delete old backups or to merge their files. If that process "
        "has crashed, its lock expires after a minute.",
        next_step="wait a minute and try again. If you cannot wait, remove the lock, which stops the work of that process. For "
        "example, if the error calls the lock `lease 12`, run `backstay retention break-lease REPO 12`",
    )


class LeaseLost(BackstayError):
    kind = ErrorKind(
        code="lease-lost",
        exit_status=ExitStatus.LEASE_HELD,
        side=Side.YOU,
        meaning="This command had locked the repository to delete old backups or to merge their files, but another host took "
        "over the lock. So the command stopped, and deleted nothing more.",
        next_step="run the command again when the other host has finished: the next run does the rest of the work",
    )
