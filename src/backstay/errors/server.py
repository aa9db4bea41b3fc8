"""Errors of the store's server: where it listens, and why it stops."""

from __future__ import annotations

from backstay.errors.kinds import ExitStatus, Side, declare

SETTING_INVALID = declare(
    "setting-invalid",
    ExitStatus.USAGE,
    Side.YOU,
    "A flag, an environment variable or an entry of the server's configuration file is invalid, or contradicts another setting.",
    "correct the setting; `backstay serve --help` lists the flags",
)
SETTING_UNSUPPORTED = declare(
    "setting-unsupported",
    ExitStatus.USAGE,
    Side.YOU,
    "`backstay serve` does not start, because it does not support this setting of etcd.",
    "remove the setting, or start real etcd instead. etcd can use the same data directory, but does not decrypt values that "
    "were encrypted with --encryption-config",
)
SEVERAL_MEMBERS_WANTED = declare(
    "several-members-wanted",
    ExitStatus.REFUSED,
    Side.YOU,
    "The settings describe a cluster of several members, or a new member of an existing cluster. "
    "`backstay serve` always runs as a single member.",
    "to run several members, start real etcd on every host. To run a single member with `backstay serve`, remove the other "
    "members from --initial-cluster, and omit --initial-cluster-state",
)
LISTENING_FAILED = declare(
    "listening-failed",
    ExitStatus.ERROR,
    Side.YOU,
    "The server cannot listen on an address: another process uses the port, this host does not have the address, "
    "or the server's user may not listen on this port.",
    "choose another address, or stop the process that uses the port (`sudo ss -ltnp` shows its name)",
)
SERVER_CERTIFICATE_UNUSABLE = declare(
    "server-certificate-unusable",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "The server cannot read a certificate, a key, a CA or a revocation list, or the key does not belong to the certificate.",
    "check that the file exists, that the server's user can read it, and that the key belongs to the certificate",
)
STORE_KEY_MISSING = declare(
    "store-key-missing",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "The values of the store are encrypted at rest, and the server does not have the right key to decrypt them. "
    "Nothing was changed.",
    "start the server with `--encryption-config FILE`, where FILE has the keys of this store",
)
STORE_NOT_STARTED = declare(
    "store-not-started",
    ExitStatus.ERROR,
    Side.YOU,
    "A test tried to start a store with `backstay.testing`, and the store did not start.",
    "read the last lines of the store's log in this message, and correct the cause",
)
STORE_DEFECT = declare(
    "store-defect",
    ExitStatus.ERROR,
    Side.BACKSTAY,
    "The server stopped because of a bug in backstay. No acknowledged write was lost. A request that got no answer may or may "
    "not have been applied.",
    "start the server again, and report the bug with the server's log",
)
