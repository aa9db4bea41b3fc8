"""Errors related to standalone backup files and to the etcd instance that is used for restore tests."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class RecipientInvalid(BackstayError):
    kind = ErrorKind(
        code="recipient-invalid",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="backstay cannot encrypt to this recipient (public key). For example, the recipient may be mistyped, "
        "or may not match exactly one key in the gpg keyring.",
        next_step="specify an `age1...` public key. For standalone files, you can also use an SSH public key or a "
        "gpg fingerprint",
    )


class GpgMissing(BackstayError):
    kind = ErrorKind(
        code="gpg-missing",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The `gpg` binary was not found in PATH. It is required to encrypt a backup to a gpg key and to "
        "decrypt gpg-encrypted backups.",
        next_step="install gnupg. For new backups, you can instead encrypt to an age public key (`age1...`), which "
        "does not require an external tool",
    )


class EncryptionFailed(BackstayError):
    kind = ErrorKind(
        code="encryption-failed",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The backup could not be encrypted and was discarded. backstay never falls back to storing an "
        "unencrypted backup.",
        next_step="fix the problem described in the error message; to test the public key, encrypt a small file to "
        "it with `gpg` or `age`",
    )


class DecryptionFailed(BackstayError):
    kind = ErrorKind(
        code="decryption-failed",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="None of the specified identities (private keys) can decrypt this backup.",
        next_step="specify the private key with --identity FILE; for a gpg-encrypted file, import the private key "
        "into the current user's gpg keyring",
    )


class BackupUnpackable(BackstayError):
    kind = ErrorKind(
        code="backup-unpackable",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.YOU,
        meaning="The backup cannot be decompressed because it is truncated, is corrupt or exceeds the size limit.",
        next_step="use the same backup from a different destination, or use a different backup",
    )


class EtcdProgramMissing(BackstayError):
    kind = ErrorKind(
        code="etcd-program-missing",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="This command requires an `etcd` binary, but backstay could not find one that runs on this machine.",
        next_step="install etcd, or specify the path to the binary with --etcd FILE",
    )


class EtcdDoesNotStart(BackstayError):
    kind = ErrorKind(
        code="etcd-does-not-start",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.BACKSTAY,
        meaning="backstay started etcd for a test or a local cluster, but etcd is not responding to requests.",
        next_step="check the end of the etcd log for the cause, or try a different etcd version with --etcd FILE",
    )


class DrillAborted(BackstayError):
    kind = ErrorKind(
        code="drill-aborted",
        exit_status=ExitStatus.ERROR,
        side=Side.YOU,
        meaning="The restore test was inconclusive because the temporary etcd instance timed out or exited without "
        "reporting a problem with the data. The backup may still be valid.",
        next_step="check that this host has enough memory and CPU and can run this etcd binary, or run the restore "
        "tests on another machine",
    )
