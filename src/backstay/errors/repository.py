"""Errors related to repositories: stored objects, keys and signatures, restores and maintenance."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class RepositoryMissing(BackstayError):
    kind = ErrorKind(
        code="repository-missing",
        exit_status=ExitStatus.NO_REPOSITORY,
        side=Side.YOU,
        meaning="There is no backup repository at this location: `backstay.json` is missing.",
        next_step="check the location, and mount it first if it is on a separate disk or network share. If you are "
        "sure that this location has never contained a repository, create one with `backstay init REPO "
        "--new-identity FILE`",
    )


class RepositoryExists(BackstayError):
    kind = ErrorKind(
        code="repository-exists",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The location already contains a repository, or contains files whose names conflict with repository "
        "files. This command will not overwrite them.",
        next_step="choose an empty location for the new repository. To back up this host to the existing repository, "
        "copy backstay.toml from the host that created it and run `backstay admit REPO --root-key KIT`",
    )


class RepositoryUnsafe(BackstayError):
    kind = ErrorKind(
        code="repository-unsafe",
        exit_status=ExitStatus.REFUSED,
        side=Side.STORAGE,
        meaning="The storage backend does not support conditional writes (creating a file only if it does not "
        "already exist). Without them, two hosts could overwrite each other's backups.",
        next_step="use a different storage backend. Alternatively, if only one host will ever write to this "
        "location, run the same command again with --single-writer",
    )


class RepositoryNewer(BackstayError):
    kind = ErrorKind(
        code="repository-newer",
        exit_status=ExitStatus.ERROR,
        side=Side.YOU,
        meaning="The repository, or a file in it, uses a format that this version of backstay does not support.",
        next_step="upgrade backstay on this host to the same version as the other hosts that use the repository",
    )


class RecipientsTooFew(BackstayError):
    kind = ErrorKind(
        code="recipients-too-few",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="An encrypted repository requires at least two recipients (keys that can decrypt the backups), and "
        "one of them must be kept offline. This ensures that losing a single key does not make all backups "
        "unreadable.",
        next_step="add a recipient. For a new repository, run `backstay init REPO --recipient AGE1`, where AGE1 is "
        "the recipient's public key. For an existing repository, run `backstay recipient add REPO LABEL AGE1 "
        "--root-key KIT --identity FILE`, where KIT is the recovery kit and FILE contains a private key that can "
        "already decrypt the backups. Add --offline if the new recipient's private key is kept offline",
    )


class ObjectDamaged(BackstayError):
    kind = ErrorKind(
        code="object-damaged",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.STORAGE,
        meaning="A file in the repository is corrupt: it was modified, truncated or replaced after backstay wrote it.",
        next_step="run `backstay verify REPO --all` to see which backups are affected, then restore a different "
        "backup or restore from another repository",
    )


class ObjectMissing(BackstayError):
    kind = ErrorKind(
        code="object-missing",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.STORAGE,
        meaning="A file required by a backup is missing from the repository.",
        next_step="run `backstay verify REPO --all` to see which backups can still be restored. If the backup that "
        "you need is affected, restore it from another repository",
    )


class SweptMeanwhile(BackstayError):
    kind = ErrorKind(
        code="swept-meanwhile",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.BACKSTAY,
        meaning="A file that this command needed was deleted while expired backups were being pruned. This does not "
        "indicate corruption.",
        next_step="run the command again; if the error persists, run `backstay verify REPO --all` to identify the problem",
        retryable=True,
    )


class DocumentTooLarge(BackstayError):
    kind = ErrorKind(
        code="document-too-large",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The command would modify more backups than backstay can record in one operation (the list of "
        "changes is limited to 16 MiB). No changes were made.",
        next_step="run the command several times, with fewer backups each time",
    )


class SignatureWrong(BackstayError):
    kind = ErrorKind(
        code="signature-wrong",
        exit_status=ExitStatus.TAMPERED,
        side=Side.STORAGE,
        meaning="A file in the repository failed signature verification. It may have been forged, modified or copied "
        "from another location.",
        next_step="do not restore from this repository. Use another repository, and find out who has write access to this one",
    )


class ChainBroken(BackstayError):
    kind = ErrorKind(
        code="chain-broken",
        exit_status=ExitStatus.TAMPERED,
        side=Side.STORAGE,
        meaning="The integrity check of the repository's backup list failed. The list is a chain of signed entries, "
        "and one entry is missing, has been replaced or does not link to the previous entry.",
        next_step="run `backstay verify REPO --all` to see which backups are affected. Then restore from another "
        "repository, or choose a backup that `backstay list REPO` still shows and pass its full ID to --at",
    )


class RepositoryRolledBack(BackstayError):
    kind = ErrorKind(
        code="repository-rolled-back",
        exit_status=ExitStatus.TAMPERED,
        side=Side.STORAGE,
        meaning="The repository is missing backups or other files that were present when this host last accessed it. "
        "Either the files were deleted, or the repository was replaced with an older copy or a different repository.",
        next_step="find out who modified the storage. If the change was intentional, reset this host's local state "
        "by deleting the directory named after the repository ID from the state directory (--state-dir; for root, "
        "the default is /var/lib/backstay). This also deletes the host's signing key. Create a new key with "
        "`backstay admit REPO --root-key FILE`, where FILE is the recovery kit",
    )


class KeyUnavailable(BackstayError):
    kind = ErrorKind(
        code="key-unavailable",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The repository is encrypted, and none of the specified identities (private keys) can decrypt it.",
        next_step="specify a private key with --identity FILE or BACKSTAY_IDENTITY. FILE can also be the recovery "
        "kit that was printed or saved when the repository was created. To list the keys that can decrypt the "
        "backups, run `backstay recipient list REPO`",
    )


class IdentityInvalid(BackstayError):
    kind = ErrorKind(
        code="identity-invalid",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The specified text or file is not an identity (private key): the `AGE-SECRET-KEY-1...` line is "
        "missing or mistyped.",
        next_step="specify a private key file, such as `operator.key` or a file generated by `age-keygen`, or enter "
        "the key from the printed recovery kit",
    )


class SigningKeyInvalid(BackstayError):
    kind = ErrorKind(
        code="signing-key-invalid",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The key that this host uses to sign backups is missing, unreadable, or not trusted by the repository.",
        next_step="if this host has a trusted signing key in another directory, specify that directory with "
        "--state-dir; otherwise create a new key on this host with `backstay admit REPO --root-key FILE`, where FILE "
        "is the recovery kit",
    )


class PointNotFound(BackstayError):
    kind = ErrorKind(
        code="point-not-found",
        exit_status=ExitStatus.NOT_RESTORABLE,
        side=Side.YOU,
        meaning="The requested backup was not found in the repository.",
        next_step="run `backstay list REPO` to see the available backups",
    )


class PointUnproven(BackstayError):
    kind = ErrorKind(
        code="point-unproven",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.BACKSTAY,
        meaning="The restored data was discarded because it does not match the hashes recorded in the backup.",
        next_step="restore an earlier backup, and report this as a bug in backstay. The stored files passed their "
        "integrity checks, so the restored data should have matched",
    )


class SourceUnsound(BackstayError):
    kind = ErrorKind(
        code="source-unsound",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.CLUSTER,
        meaning="The source snapshot is corrupt or incomplete, so no backup was created.",
        next_step="in a multi-member cluster, take the snapshot from a different member; run `backstay snapshot "
        "verify FILE` for details of the corruption",
    )


class RecordTooLarge(BackstayError):
    kind = ErrorKind(
        code="record-too-large",
        exit_status=ExitStatus.REFUSED,
        side=Side.CLUSTER,
        meaning="An etcd key has a value larger than 64 MiB, which is the limit for backups in a repository. No "
        "backup was created.",
        next_step="find out which application writes these values and reduce their size; in the meantime, back up "
        "the cluster with `backstay snapshot save FILE`",
    )


class CommitLost(BackstayError):
    kind = ErrorKind(
        code="commit-lost",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.STORAGE,
        meaning="Another host modified the repository concurrently, so this backup or change was not saved.",
        next_step="run the command again; if the error persists, find out which other host is taking backups under "
        "the same cluster name",
        retryable=True,
    )


class ImportOvertaken(BackstayError):
    kind = ErrorKind(
        code="import-overtaken",
        exit_status=ExitStatus.LEASE_HELD,
        side=Side.YOU,
        meaning="This import was stopped to avoid duplicates, because another import is storing the same backups.",
        next_step="wait for the other import to finish, then run this command again; backups that are already stored "
        "will be skipped",
        retryable=True,
    )


class StateUnusable(BackstayError):
    kind = ErrorKind(
        code="state-unusable",
        exit_status=ExitStatus.ERROR,
        side=Side.YOU,
        meaning="backstay cannot read from or write to its state directory (--state-dir), which contains the host's "
        "signing key and information about the last backup.",
        next_step="check that the directory exists, that the current user has read and write access to it, and that "
        "the disk is not full",
    )


class KeyServiceFailed(BackstayError):
    kind = ErrorKind(
        code="key-service-failed",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The key management service (Vault or AWS KMS) that encrypts and decrypts the backup keys did not "
        "respond, or returned an invalid response.",
        next_step="check that the service is reachable from this host and that Vault is unsealed; to restore "
        "immediately, specify another recipient's private key with --identity FILE",
        retryable=True,
    )


class KeyServiceDenied(BackstayError):
    kind = ErrorKind(
        code="key-service-denied",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The key management service (Vault or AWS KMS) rejected this host's credentials or denied access to the key.",
        next_step="check the token or role and its policy; backups require the `encrypt` permission, and restores "
        "require `decrypt`",
    )


class WriterRevoked(BackstayError):
    kind = ErrorKind(
        code="writer-revoked",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The repository no longer trusts this host's signing key, so any backups that this host adds would "
        "be ignored.",
        next_step="find out why the key was revoked, then create a new key on this host with `backstay admit REPO "
        "--root-key FILE`, where FILE is the recovery kit",
    )


class CopyDiverged(BackstayError):
    kind = ErrorKind(
        code="copy-diverged",
        exit_status=ExitStatus.TAMPERED,
        side=Side.STORAGE,
        meaning="The copy was aborted because the source and target repositories have diverged. Either a file "
        "differs between them, or the target contains backups that the source never had or has lost for a reason "
        "other than normal expiry. No existing files in the target were modified.",
        next_step="determine which of the two repositories is correct, then copy it to an empty location",
    )


class CompanionsSealed(BackstayError):
    kind = ErrorKind(
        code="companions-sealed",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The control-plane files (certificates and other files) in this backup are encrypted, and none of "
        "the specified identities (private keys) can decrypt them.",
        next_step="run `backstay show REPO --at ID --identity FILE`, where ID is the backup ID, to see which "
        "recipients can decrypt these files. Then specify the private key of one of those recipients with --identity "
        "FILE",
    )


class CompanionsMissing(BackstayError):
    kind = ErrorKind(
        code="companions-missing",
        exit_status=ExitStatus.NOT_RESTORABLE,
        side=Side.YOU,
        meaning="The backup contains only etcd data, without certificates or other control-plane files. This usually "
        "means that it was taken without --with-companions or the `companions` setting in backstay.toml.",
        next_step="run `backstay show REPO --at ID --identity FILE` to check whether another backup contains the "
        "files, or copy them from another control-plane host",
    )


class CompanionUnreadable(BackstayError):
    kind = ErrorKind(
        code="companion-unreadable",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="A certificate or other control-plane file could not be added to the backup because it is missing, "
        "unreadable or too large.",
        next_step="run the command on the host that has the files, as a user who can read them. Also check "
        "--with-companions (or `companions` in backstay.toml): each value must be an existing path or the host's "
        "distribution, such as kubeadm, k3s or rke2",
    )


class RetentionRefused(BackstayError):
    kind = ErrorKind(
        code="retention-refused",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The retention plan was not applied because it failed a safety check. These checks guard against "
        "mistakes and attacks. For example, a plan is rejected if it would delete too many backups or very recent "
        "backups, or if the latest backup is unverified. With --identity, backstay also checks that the latest "
        "backup is not missing most of the etcd keys.",
        next_step="review the plan with `backstay retention plan REPO`; if it is correct, add --allow CHECK for each "
        "safety check shown in parentheses in the error message",
    )


class RetentionChanged(BackstayError):
    kind = ErrorKind(
        code="retention-changed",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The retention plan has changed since you reviewed it, because backups were added, deleted or "
        "protected, or the retention rules were modified.",
        next_step="review the new plan by running `backstay retention plan REPO` with the same options, then run "
        "your command again and pass the new hash to --plan",
    )


class BackupProtected(BackstayError):
    kind = ErrorKind(
        code="backup-protected",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The backup cannot be deleted because it is protected by a hold or a storage lock, or because no "
        "newer valid backup exists. No changes were made to any repository.",
        next_step="depending on the cause, release the hold that protects the backup, wait for the storage lock to "
        "expire, or take a new backup. Then run the command again",
    )


class PointNotExpired(BackstayError):
    kind = ErrorKind(
        code="point-not-expired",
        exit_status=ExitStatus.NOT_RESTORABLE,
        side=Side.YOU,
        meaning="The backup is not marked for deletion or has already been deleted, so there is nothing to undo.",
        next_step="list the backups that are marked for deletion with `backstay list REPO --expired`; a deleted "
        "backup may still exist in another repository",
    )


class LeaseHeld(BackstayError):
    kind = ErrorKind(
        code="lease-held",
        exit_status=ExitStatus.LEASE_HELD,
        side=Side.YOU,
        meaning="Another process has locked this repository to prune old backups or merge their data files. If that "
        "process has crashed, the lock expires after one minute.",
        next_step="wait a minute and try again. If you cannot wait, remove the lock, which aborts the other "
        "process's work. For example, if the error message refers to `lease 12`, run `backstay retention break-lease "
        "REPO 12`",
    )


class LeaseLost(BackstayError):
    kind = ErrorKind(
        code="lease-lost",
        exit_status=ExitStatus.LEASE_HELD,
        side=Side.YOU,
        meaning="Another host took over the repository lock while this command was pruning old backups or merging "
        "data files. The command stopped without deleting any more files.",
        next_step="wait for the other host to finish, then run the command again to complete the remaining work",
    )
