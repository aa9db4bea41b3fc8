"""Errors from the embedded server, such as failures to start, listen or keep running."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class SettingInvalid(BackstayError):
    kind = ErrorKind(
        code="setting-invalid",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="A flag, environment variable or entry in the server configuration file is invalid or conflicts with "
        "another setting.",
        next_step="fix the setting; run `backstay serve --help-all` to list all flags",
    )


class SettingUnsupported(BackstayError):
    kind = ErrorKind(
        code="setting-unsupported",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="`backstay serve` cannot start because it does not support this etcd setting.",
        next_step="remove the setting, or run etcd instead of `backstay serve`. etcd can use the same data "
        "directory, but cannot decrypt values that were encrypted with --encryption-config",
    )


class SeveralMembersWanted(BackstayError):
    kind = ErrorKind(
        code="several-members-wanted",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The settings describe a multi-member cluster or a new member of an existing cluster, but `backstay "
        "serve` only runs as a single member.",
        next_step="for a multi-member cluster, run etcd itself on every host. To run a single member with `backstay "
        "serve`, remove the other members from --initial-cluster and omit --initial-cluster-state",
    )


class ListeningFailed(BackstayError):
    kind = ErrorKind(
        code="listening-failed",
        exit_status=ExitStatus.ERROR,
        side=Side.YOU,
        meaning="The server cannot listen on an address because the port is already in use, the address does not "
        "belong to this host, or the user does not have permission to bind to the port.",
        next_step="choose a different address, or stop the process that is using the port (you can identify it with "
        "`sudo ss -ltnp`)",
    )


class ServerCertificateUnusable(BackstayError):
    kind = ErrorKind(
        code="server-certificate-unusable",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The server cannot read a certificate, key, CA or revocation list, or the key does not match the certificate.",
        next_step="check that the file exists, that the user running the server can read it, and that the key "
        "matches the certificate",
    )


class StoreKeyMissing(BackstayError):
    kind = ErrorKind(
        code="store-key-missing",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The values in the database are encrypted at rest, and the server does not have the key needed to "
        "decrypt them. No changes were made.",
        next_step="start the server with `--encryption-config FILE`, where FILE contains the encryption keys for "
        "this database",
    )


class StoreNotStarted(BackstayError):
    kind = ErrorKind(
        code="store-not-started",
        exit_status=ExitStatus.ERROR,
        side=Side.YOU,
        meaning="A test tried to start the embedded server with `backstay.testing`, but the server failed to start.",
        next_step="check the server log lines included in the error message and fix the cause",
    )


class StoreDefect(BackstayError):
    kind = ErrorKind(
        code="store-defect",
        exit_status=ExitStatus.ERROR,
        side=Side.BACKSTAY,
        meaning="The server stopped because of a bug in backstay. No acknowledged writes were lost. Requests that "
        "did not receive a response may or may not have been applied.",
        next_step="restart the server and report the bug, including the server log",
    )
