"""Findings about what a backup contains: its assessment, history breaks and control-plane files."""

from backstay.errors.findings import Alert, FindingKind, Route, Severity

_ASK_RUN = "run `backstay run --now` on the backup host, which either takes a new backup or reports what is missing"
BACKUP_UNREADABLE = FindingKind(
    "backup-unreadable",
    Severity.WARNING,
    "An API server could not decrypt some values in the backup, because the backup's EncryptionConfiguration is "
    "missing or does not work for those values. A running API server may still have the key in memory. backstay "
    "retains the last backup that can be fully decrypted.",
    f"do not restart the API servers; {_ASK_RUN}",
    Route(is_urgent=True),
)
BACKUP_INCOMPLETE = FindingKind(
    "backup-incomplete",
    Severity.WARNING,
    "The backup is missing a file that is required to restore the control plane on a new machine.",
    _ASK_RUN,
    Route(explained_by=(Alert.PROMISES,)),
)
BACKUP_DIVERGED = FindingKind(
    "backup-diverged",
    Severity.WARNING,
    "The last backup was taken from a member that was later found to be inconsistent with the other members. The "
    "backup may contain incorrect values.",
    "run `sudo backstay doctor` on an etcd host; once the members are consistent again, take a new backup with "
    "`backstay run --now`",
)
KEYS_CHANGED = FindingKind(
    "keys-changed",
    Severity.WARNING,
    "The EncryptionConfiguration has changed since the last backup. Changes archived since then may be encrypted "
    "with a key that has not been backed up.",
    "run `backstay run --now`, or wait for the next run, which takes a backup automatically",
)

COMPANION_LEFT_OUT = FindingKind(
    "companion-left-out",
    Severity.WARNING,
    "A file that may be needed to restore the control plane was not included in the backup.",
    "if the file is unreadable, grant read access to the user who runs the backup. If it is too large, back it up "
    "separately. If backstay runs in a pod that does not mount the file, add its path to `companions` in "
    "backstay.toml, then regenerate the manifests with the same `deploy` command and apply them",
    Route(Alert.PROMISES, explained_by=(Alert.PROMISES,), is_in_storage=True),
)
LAYOUT_INCOMPLETE = FindingKind(
    "companions-incomplete",
    Severity.WARNING,
    "This host is missing files that are required to restore the control plane, such as certificates, manifests or tokens.",
    "run the backup on a control-plane node (in a container, mount the host directories), or correct the "
    "distribution in --with-companions or in `companions` in backstay.toml. Supported values are kubeadm, k3s, rke2, "
    "k0s, kubespray, openshift, microk8s and etcd",
    Route(Alert.PROMISES, explained_by=(Alert.PROMISES,), is_in_storage=True),
)
COMPANION_NOT_MOUNTED = FindingKind(
    "companion-not-mounted",
    Severity.NOTE,
    "The backstay container cannot access a file used by a static pod, such as a load balancer configuration. etcd "
    "and the API server can be restored without this file.",
    "to include the file, add its path to `companions` and redeploy",
)

COMPANIONS_NOT_CONFIGURED = FindingKind(
    "companions-not-configured",
    Severity.WARNING,
    "This host has keys or tokens that are required to restore the cluster, but backstay is not configured to back them up.",
    "add your distribution, such as kubeadm, to the cluster's `companions` list in backstay.toml",
)
AUTHORITY_KEY_ELSEWHERE = FindingKind(
    "authority-key-elsewhere",
    Severity.NOTE,
    "The etcd CA key was not found next to the CA certificate, so backups may not include it. The key is not "
    "required for a restore, but it is needed to sign certificates for new members.",
    "store a copy of the key in a separate, secure location",
)

KIT_UNPROVEN = FindingKind(
    "kit-unproven",
    Severity.WARNING,
    "An offline key, such as the one in the recovery kit, has not been tested against the backups recently.",
    "copy the offline key to a temporary FILE, run `backstay recipient test REPO --identity FILE`, then delete FILE",
)
KIT_NO_SLOT = FindingKind(
    "kit-no-slot",
    Severity.WARNING,
    "One of the repository's recipient keys cannot decrypt the latest backup.",
    "re-encrypt the backup's keys for all recipients by running `backstay recipient rewrap REPO --identity FILE`, "
    "where FILE is a private key that can decrypt the backup",
)
KIT_SEALED = FindingKind(
    "kit-sealed",
    Severity.NOTE,
    "The latest backup could not be decrypted, so backstay could not check whether it contains the certificates and "
    "keys required for a restore.",
    "specify the private key with --identity FILE or BACKSTAY_IDENTITY",
)
KIT_PKI_MISSING = FindingKind(
    "kit-pki-missing",
    Severity.WARNING,
    "The backup does not contain the cluster's certificate authorities. If they are lost along with the hosts, every "
    "certificate and kubeconfig must be regenerated.",
    "on a control-plane node, take a backup with --with-companions set to your distribution; see `backstay backup "
    "--help-all` for the supported values",
)
KIT_ENCRYPTION_MISSING = FindingKind(
    "kit-encryption-missing",
    Severity.ERROR,
    "The backup contains values encrypted by the API server, but does not include the EncryptionConfiguration. If "
    "the encryption keys are lost along with the hosts, these values cannot be recovered.",
    "store a copy of the EncryptionConfiguration in a separate, secure location, or take a backup on a control-plane "
    "node with --with-companions set to your distribution; see `backstay backup --help-all` for the supported values",
)
KIT_STORE_KEY = FindingKind(
    "kit-store-key",
    Severity.WARNING,
    "The values in the backup were encrypted by `backstay serve`. They cannot be read without the server's key file "
    "(--encryption-config), which is not included in backups.",
    "store a copy of the key file in a secure location, separate from this host and the backups",
)
KIT_NEEDS_SERVICE = FindingKind(
    "kit-needs-service",
    Severity.NOTE,
    "Values in the backup are encrypted with a key management service (KMS). Restoring them requires access to that "
    "service and its key.",
    "make sure that the key in the KMS is not deleted together with the cluster",
)
KIT_SECOND_KEY = FindingKind(
    "kit-second-key",
    Severity.NOTE,
    "The certificates and keys in the backup are encrypted separately, with the public keys listed in "
    "`companion_recipients`. To restore them on a new machine, you need one of the matching private keys.",
    "store that private key as securely as the recovery kit, and pass both files to `backstay recover` with --identity",
)
KIT_TOKEN_MISSING = FindingKind(
    "kit-token-missing",
    Severity.ERROR,
    "The backup does not contain the k3s or RKE2 server token, which is required to decrypt the bootstrap data in etcd.",
    "on a server node, take a backup as root with --with-companions k3s (or rke2)",
)
KIT_COPIES_FEW = FindingKind(
    "kit-copies-few",
    Severity.WARNING,
    "backstay.toml does not configure all of the recommended backup destinations. The 3-2-1 rule calls for two "
    "backup copies on different storage systems, one of them off-site. backstay also recommends keeping one copy in "
    "object storage and one in a format that can be read without backstay.",
    "add the missing destinations to the cluster's `repositories` in backstay.toml",
)
KIT_RELEASE_UNKNOWN = FindingKind(
    "kit-release-unknown",
    Severity.NOTE,
    "The backup does not record which etcd version the cluster was running.",
    "make a note of the etcd version for future restores; `backstay serve` can read the backup even if the version is unknown",
)

BACKUP_UNCOMPARED = FindingKind(
    "backup-uncompared",
    Severity.WARNING,
    "etcd may have lost data: many keys disappeared, or the cluster was rolled back or replaced by a different one. "
    "backstay normally detects data loss by comparing each backup with the previous one, but could not do so because "
    "a backup host was being replaced or had lost its state directory at the time. backstay therefore retains the "
    "earlier backup until you release it.",
    "compare the backup with etcd by running `sudo backstay recover --plan --identity FILE`. If no data is missing, "
    "allow the backup to expire with `backstay hold remove REPO ID --reason TEXT`. If the backup is a plain file, "
    "create an empty file named NAME.released next to it instead",
)
BACKUP_NOT_REMEMBERED = FindingKind(
    "backup-not-remembered",
    Severity.WARNING,
    "The backup is complete, but this host could not update its state directory. The next backup may therefore be a "
    "full backup instead of an incremental one.",
    "free up space on the disk that contains the state directory, or grant this user write access to the directory",
)

HISTORY_BREAK = FindingKind(
    "history-break",
    Severity.WARNING,
    "etcd may have lost data since the previous backup. Either etcd was wiped or restored, its host was reverted to "
    "an earlier state, or more keys were deleted than `max_key_loss` allows. backstay calls this a history break, "
    "and retains the last backup taken before it until you restore the data or acknowledge the loss.",
    "to recover the data, run `sudo backstay doctor` on an etcd host. If keys were deleted, first check what is "
    "missing with `backstay kube lost`. If the change was intentional, run `backstay hold remove --reason TEXT`",
    Route(Alert.BREAKS),
)
KEYS_NOT_BACK = FindingKind(
    "keys-not-back",
    Severity.NOTE,
    "At least 90% of the deleted keys have been restored or recreated, so the mass deletion warning has been "
    "cleared. The last backup taken before the deletion is protected by a hold, and will not expire until all keys "
    "are restored or you remove the hold.",
    "if you do not need the keys that are still missing, let the backup expire by removing its hold; `backstay hold "
    "list REPO` lists the holds",
)

SNAPSHOT_STALE = FindingKind(
    "snapshot-stale",
    Severity.WARNING,
    "The snapshot may be missing acknowledged writes because the member had no quorum or was lagging. The snapshot "
    "is valid and was kept, but it does not count towards the RPO.",
    "run `sudo backstay doctor` on that member's host, and take a new snapshot once the member is healthy",
    Route(is_urgent=True),
)
