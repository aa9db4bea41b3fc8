"""Findings about what a backup contains: its assessment, history breaks and control-plane files."""

from backstay.errors.findings import Alert, FindingKind, Route, Severity

_ASK_RUN = "run `backstay run --now` on the host that makes the backups: it makes a new one, or names what is missing"
BACKUP_UNREADABLE = FindingKind(
    "backup-unreadable",
    Severity.WARNING,
    "An API server could not read all values of the backup with the EncryptionConfiguration that the backup has, or the backup "
    "has none. A running API server may still have the key in its memory. The last readable backup does not expire.",
    f"do not restart the API servers; {_ASK_RUN}",
    Route(is_urgent=True),
)
BACKUP_INCOMPLETE = FindingKind(
    "backup-incomplete",
    Severity.WARNING,
    "The backup lacks a file that the control plane needs on a new machine.",
    _ASK_RUN,
    Route(explained_by=(Alert.PROMISES,)),
)
BACKUP_DIVERGED = FindingKind(
    "backup-diverged",
    Severity.WARNING,
    "The last backup came from a member whose data has since been found to differ from that of other members. So the backup may "
    "have wrong values.",
    "run `sudo backstay doctor` on a host of etcd; when the members agree again, make a new backup with `backstay run --now`",
)
KEYS_CHANGED = FindingKind(
    "keys-changed",
    Severity.WARNING,
    "The EncryptionConfiguration has changed since the last backup, so the archive may have values that no backup can decrypt.",
    "run `backstay run --now`, or wait for the next run, which makes a backup by itself",
)

COMPANION_LEFT_OUT = FindingKind(
    "companion-left-out",
    Severity.WARNING,
    "A file that a restore of the control plane may need was not stored with the backup.",
    "if the file is unreadable, allow the user who runs the backup to read it. If the file is too large, save a copy yourself. "
    "If backstay runs in a pod that does not mount the file, add the file's path to `companions` in backstay.toml; then "
    "repeat the `deploy` command that generated the manifests, and apply the new manifests",
    Route(Alert.PROMISES, explained_by=(Alert.PROMISES,), is_in_storage=True),
)
LAYOUT_INCOMPLETE = FindingKind(
    "companions-incomplete",
    Severity.WARNING,
    "This host lacks files that a restore of the control plane needs, such as certificates, manifests or tokens.",
    "run the backup on a control-plane node (in a container, mount the directories of the host); or correct the kind of "
    "installation in --with-companions, or in `companions` in backstay.toml. The kinds are "
    "kubeadm, k3s, rke2, k0s, kubespray, openshift, microk8s, etcd",
    Route(Alert.PROMISES, explained_by=(Alert.PROMISES,), is_in_storage=True),
)
COMPANION_NOT_MOUNTED = FindingKind(
    "companion-not-mounted",
    Severity.NOTE,
    "backstay runs in a container that cannot see a file of a static pod, such as the settings of a load balancer. etcd and the "
    "API server can be restored without it.",
    "to store it too, add its path to `companions`, and deploy again",
)

COMPANIONS_NOT_CONFIGURED = FindingKind(
    "companions-not-configured",
    Severity.WARNING,
    "This host has keys or tokens that a restore of the cluster needs, but backstay.toml does not tell backstay to back them up.",
    "in backstay.toml, add the kind of installation, such as kubeadm, to the cluster's `companions` list",
)
AUTHORITY_KEY_ELSEWHERE = FindingKind(
    "authority-key-elsewhere",
    Severity.NOTE,
    "The key of etcd's certificate authority is not beside its certificate, so backups may lack it. A restore works without the "
    "key, but a new member needs a certificate that the key has signed.",
    "keep a copy of the key in another safe place",
)

KIT_UNPROVEN = FindingKind(
    "kit-unproven",
    Severity.WARNING,
    "Nobody has recently tested whether an offline key, such as the one in the recovery kit, can decrypt the backups.",
    "copy the offline key into a temporary FILE, run `backstay recipient test REPO --identity FILE`, and then delete FILE",
)
KIT_NO_SLOT = FindingKind(
    "kit-no-slot",
    Severity.WARNING,
    "One of the keys that should decrypt all backups cannot decrypt the newest backup.",
    "run `backstay recipient rewrap REPO --identity FILE`, where FILE is a private key that can decrypt the backup. The command "
    "lets the other keys decrypt the backup too",
)
KIT_SEALED = FindingKind(
    "kit-sealed",
    Severity.NOTE,
    "The newest backup could not be decrypted, so backstay did not check whether it contains the certificates "
    "and keys that a restore needs.",
    "specify the private key with --identity FILE or BACKSTAY_IDENTITY",
)
KIT_PKI_MISSING = FindingKind(
    "kit-pki-missing",
    Severity.WARNING,
    "The backup does not contain the certificate authorities of the cluster. If they are lost with the hosts, every certificate "
    "and kubeconfig must be created again.",
    "on a control-plane node, make a backup with --with-companions and the kind of its installation; `backstay backup --help-all` "
    "lists the kinds",
)
KIT_ENCRYPTION_MISSING = FindingKind(
    "kit-encryption-missing",
    Severity.ERROR,
    "The backup contains values that the API server has encrypted, but not the EncryptionConfiguration with the keys. If the keys "
    "are lost with the hosts, nobody can read these values.",
    "keep a copy of the EncryptionConfiguration in another safe place; or, on a control-plane node, make a backup with "
    "--with-companions and the kind of its installation. `backstay backup --help-all` lists the kinds",
)
KIT_STORE_KEY = FindingKind(
    "kit-store-key",
    Severity.WARNING,
    "`backstay serve` encrypted the values in the backup. Nobody can read these values without the server's key file "
    "(--encryption-config), and backups do not contain that file.",
    "keep a copy of the key file in a safe place, away from this host and from the backups",
)
KIT_NEEDS_SERVICE = FindingKind(
    "kit-needs-service",
    Severity.NOTE,
    "Values in the backup are encrypted with a key of a key-management service (KMS). A restore needs this "
    "service and its key too.",
    "make sure that the key in the KMS is not deleted together with the cluster",
)
KIT_SECOND_KEY = FindingKind(
    "kit-second-key",
    Severity.NOTE,
    "The certificates and keys in the backup are encrypted to `companion_recipients`. A new machine needs one of their private "
    "keys too.",
    "keep that key as safe as the recovery kit, and give both to `recover` with --identity",
)
KIT_TOKEN_MISSING = FindingKind(
    "kit-token-missing",
    Severity.ERROR,
    "The backup does not contain the server token of k3s or RKE2, which encrypts the bootstrap data in etcd.",
    "on a server node, make a backup as root with --with-companions k3s (or rke2)",
)
KIT_COPIES_FEW = FindingKind(
    "kit-copies-few",
    Severity.WARNING,
    "backstay.toml lacks a recommended copy of the backups. By the 3-2-1 rule, you need two copies beside etcd itself, on "
    "different storage systems, and one of them at another site. backstay also asks for a copy in an object store, and for a "
    "copy that is readable without backstay.",
    "add the missing copies to the `repositories` of the cluster in backstay.toml",
)
KIT_RELEASE_UNKNOWN = FindingKind(
    "kit-release-unknown",
    Severity.NOTE,
    "The backup does not record which release of etcd the cluster ran.",
    "write down the release of etcd for a later restore; `backstay serve` can read the backup without this information",
)

BACKUP_UNCOMPARED = FindingKind(
    "backup-uncompared",
    Severity.WARNING,
    "The backups have gone on, but none of them was compared with an earlier one, because a host has lost its state directory "
    "or was replaced. At the same time, etcd has lost many keys, has gone back, or has become another cluster. That earlier "
    "backup stays until you release it.",
    "compare it with etcd: `sudo backstay recover --plan --identity FILE`. If nothing is missing, release it with `backstay hold "
    "remove REPO ID --reason TEXT`; beside plain files, create the empty file NAME.released",
)
BACKUP_NOT_REMEMBERED = FindingKind(
    "backup-not-remembered",
    Severity.WARNING,
    "The backup is complete, but this host could not update its state directory. So the next backup may store all data again, "
    "instead of only the changes.",
    "make room on the disk of the state directory, or allow this user to write to that directory",
)

HISTORY_BREAK = FindingKind(
    "history-break",
    Severity.WARNING,
    "A backup does not continue the backup before it: etcd was emptied or restored, its host was reverted, or somebody has "
    "deleted more keys than `max_key_loss` allows. The last backup before this break is kept until you decide.",
    "to get the data back, run `sudo backstay doctor` on etcd's host. If keys were deleted, first look at what is missing, with "
    "`backstay kube lost`. If the change was intended, run `backstay hold remove --reason TEXT`",
    Route(Alert.BREAKS),
)
KEYS_NOT_BACK = FindingKind(
    "keys-not-back",
    Severity.NOTE,
    "At least nine of ten keys are back after a deletion, so its warning has ended. The last backup before the deletion stays "
    "protected until all of them are back, or until you give them up.",
    "if you do not need the other keys, remove the hold that `backstay hold list REPO` shows",
)

SNAPSHOT_STALE = FindingKind(
    "snapshot-stale",
    Severity.WARNING,
    "The snapshot is sound and was kept, but it may lack writes that the cluster had acknowledged: its member has no quorum, or "
    "lags behind. Such a backup does not count for the promised interval.",
    "run `sudo backstay doctor` on that member's host; when the member serves again, save it again",
    Route(is_urgent=True),
)
