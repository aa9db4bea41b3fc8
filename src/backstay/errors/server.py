"""Errors of the store's server: where it listens, and why it stops."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class SettingInvalid(BackstayError):
    kind = ErrorKind(
        code="setting-invalid",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="A flag, an environment variable or an entry of the server's configuration file is invalid, or contradicts "
        "another setting.",
        next_step="correct the setting; `backstay serve --help-all` lists the flags",
    )


class SettingUnsupported(BackstayError):
    kind = ErrorKind(
        code="setting-unsupported",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="`backstay serve` does not start, because it does not support this setting of etcd.",
        next_step="remove the setting, or start real etcd instead. etcd can use the same data directory, but does not decrypt "
        "values that were encrypted with --encryption-config",
    )


class SeveralMembersWanted(BackstayError):
    kind = ErrorKind(
        code="several-members-wanted",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The settings describe a cluster of several members, or a new member of an existing cluster. `backstay serve` "
        "always runs as a single member.",
        next_step="to run several members, start real etcd on every host. To run a single member with `backstay serve`, remove "
        "the other members from --initial-cluster, and omit --initial-cluster-state",
    )


class ListeningFailed(BackstayError):
    kind = ErrorKind(
        code="listening-failed",
        exit_status=ExitStatus.ERROR,
        side=Side.YOU,
        meaning="The server cannot listen on an address: another process uses the port, this host does not have the address, "
        "or the server's user may not listen on this port.",
        next_step="choose another address, or stop the process that uses the port (`sudo ss -ltnp` shows its name)",
    )


class ServerCertificateUnusable(BackstayError):
    kind = ErrorKind(
        code="server-certificate-unusable",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The server cannot read a certificate, a key, a CA or a revocation list, or the key does not belong to the "
        "certificate.",
        next_step="check that the file exists, that the server's user can read it, and that the key belongs to the certificate",
    )


class StoreKeyMissing(BackstayError):
    kind = ErrorKind(
        code="store-key-missing",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The values of the store are encrypted at rest, and the server does not have the right key to decrypt them. "
        "Nothing was changed.",
        next_step="start the server with `--encryption-config FILE`, where FILE has the keys of this store",
    )


class StoreNotStarted(BackstayError):
    kind = ErrorKind(
        code="store-not-started",
        exit_status=ExitStatus.ERROR,
        side=Side.YOU,
        meaning="A test tried to start a store with `backstay.testing`, and the store did not start.",
        next_step="read the last lines of the store's log in this message, and correct the cause",
    )


class StoreDefect(BackstayError):
    kind = ErrorKind(
        code="store-defect",
        exit_status=ExitStatus.ERROR,
        side=Side.BACKSTAY,
        meaning="The server stopped because of a bug in backstay. No acknowledged write was lost. A request that got no "
        "answer may or may not have been applied.",
        next_step="start the server again, and report the bug with the server's log",
    )
