"""Errors about plain backups, and about the real etcd that proves one."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class RecipientInvalid(BackstayError):
    kind = ErrorKind(
        code="recipient-invalid",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="backstay cannot encrypt to this recipient (public key). For example, the recipient is mistyped, or it does "
        "not match exactly one key in the keyring of gpg.",
        next_step="give an `age1...` public key. For single files, an SSH public key or a gpg fingerprint works too",
    )


class GpgMissing(BackstayError):
    kind = ErrorKind(
        code="gpg-missing",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The program `gpg` is not on the PATH. backstay needs it to encrypt a backup to a gpg key, and to decrypt "
        "such a backup.",
        next_step="install gnupg. For a new backup, you can instead encrypt to an age public key (`age1...`), which needs no "
        "other program",
    )


class EncryptionFailed(BackstayError):
    kind = ErrorKind(
        code="encryption-failed",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The backup could not be encrypted, so it was not kept. backstay does not store an unencrypted backup "
        "instead.",
        next_step="correct the cause that the message shows; to test the public key, encrypt a small file to it with `gpg` or "
        "`age`",
    )


class DecryptionFailed(BackstayError):
    kind = ErrorKind(
        code="decryption-failed",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="None of the given identities (private keys) can decrypt this backup.",
        next_step="give the private key with --identity FILE; for a file that gpg encrypted, import the private key into the "
        "gpg keyring of this user",
    )


class BackupUnpackable(BackstayError):
    kind = ErrorKind(
        code="backup-unpackable",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.YOU,
        meaning="A compressed backup cannot be unpacked: it is cut short, damaged, or larger than backstay accepts.",
        next_step="use another copy of this backup, or another backup",
    )


class EtcdProgramMissing(BackstayError):
    kind = ErrorKind(
        code="etcd-program-missing",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The command needs the program `etcd`, and backstay found none that runs on this machine.",
        next_step="install etcd, or give the path of the program with --etcd FILE",
    )


class EtcdDoesNotStart(BackstayError):
    kind = ErrorKind(
        code="etcd-does-not-start",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.BACKSTAY,
        meaning="backstay started etcd for a test or a local cluster, but this etcd does not answer requests.",
        next_step="look for the cause at the end of the log of etcd; try another release of etcd with --etcd FILE",
    )


class DrillAborted(BackstayError):
    kind = ErrorKind(
        code="drill-aborted",
        exit_status=ExitStatus.ERROR,
        side=Side.YOU,
        meaning="The etcd that tests the restored data was too slow, or has ended without refusing that data. This says nothing "
        "about the backup.",
        next_step="check that this host has enough memory and processor time, and can run this etcd; or test the backups on "
        "another machine",
    )
