"""Errors about plain backups, and about the real etcd that proves one."""

from __future__ import annotations

from backstay.errors.kinds import ExitStatus, Side, declare

SNAPSHOT_TOO_SMALL = declare(
    "snapshot-too-small",
    ExitStatus.VERIFICATION_FAILED,
    Side.CLUSTER,
    "The new snapshot is smaller than --min-size. The cluster may have lost its data, or it may be the wrong cluster. `snapshot "
    "rotate` reports this case under the more general code snapshot-invalid.",
    "list the keys of the cluster with `sudo backstay keys live`; if the cluster is really that small, lower --min-size. The new "
    "snapshot was deleted, and all older snapshots were kept",
)
RECIPIENT_INVALID = declare(
    "recipient-invalid",
    ExitStatus.USAGE,
    Side.YOU,
    "backstay cannot encrypt to this recipient (public key). For example, the recipient is mistyped, or it does not match exactly "
    "one key in the keyring of gpg.",
    "give an `age1...` public key. For single files, an SSH public key or a gpg fingerprint works too",
)
GPG_MISSING = declare(
    "gpg-missing",
    ExitStatus.USAGE,
    Side.YOU,
    "The program `gpg` is not on the PATH. backstay needs it to encrypt a backup to a gpg key, and to decrypt such a backup.",
    "install gnupg. For a new backup, you can instead encrypt to an age public key (`age1...`), which needs no other program",
)
ENCRYPTION_FAILED = declare(
    "encryption-failed",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "The backup could not be encrypted, so it was not kept. backstay does not store an unencrypted backup instead.",
    "correct the cause that the message shows; to test the public key, encrypt a small file to it with `gpg` or `age`",
)
DECRYPTION_FAILED = declare(
    "decryption-failed",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "None of the given identities (private keys) can decrypt this backup.",
    "give the private key with --identity FILE; for a file that gpg encrypted, "
    "import the private key into the gpg keyring of this user",
)
BACKUP_UNPACKABLE = declare(
    "backup-unpackable",
    ExitStatus.VERIFICATION_FAILED,
    Side.YOU,
    "A compressed backup cannot be unpacked: it is cut short, damaged, or larger than backstay accepts.",
    "use another copy of this backup, or another backup",
)

ETCD_PROGRAM_MISSING = declare(
    "etcd-program-missing",
    ExitStatus.USAGE,
    Side.YOU,
    "The command needs the program `etcd`, and backstay found none that runs on this machine.",
    "install etcd, or give the path of the program with --etcd FILE",
)
ETCD_DOES_NOT_START = declare(
    "etcd-does-not-start",
    ExitStatus.VERIFICATION_FAILED,
    Side.BACKSTAY,
    "backstay started etcd for a test or a local cluster, but this etcd does not answer requests.",
    "look for the cause at the end of the log of etcd; try another release of etcd with --etcd FILE",
)
