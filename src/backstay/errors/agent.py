"""Errors about runs that start by themselves."""

from __future__ import annotations

from backstay.errors.kinds import ExitStatus, Side, declare

RUN_AT_WORK = declare(
    "run-at-work",
    ExitStatus.TRANSIENT,
    Side.YOU,
    "Another backstay process on this host is already backing up or maintaining this cluster, so this command "
    "has stopped.",
    "wait until the other process has ended; if it does not end, `backstay status` shows which repositories get no "
    "backups, and since when",
    retryable=True,
)
FIRST_BACKUP_FAILED = declare(
    "first-backup-failed",
    ExitStatus.ERROR,
    Side.YOU,
    "`backstay deploy systemd --start` has installed the units and started their timer, but the first backup failed. The timer "
    "will try again.",
    "correct the problem that the message names; afterwards `backstay status` shows whether backups are made",
)
COPY_LATE = declare(
    "copy-late",
    ExitStatus.STORAGE,
    Side.STORAGE,
    "A storage was too slow. This run stopped waiting for it, so that the next run can start on time.",
    "find out why the storage or the network is slow; the next run tries again",
    retryable=True,
)
METRICS_UNSENT = declare(
    "metrics-unsent",
    ExitStatus.WARNINGS,
    Side.YOU,
    "The metrics of a run could not be written to the metrics file or sent to the Pushgateway. The backup itself "
    "is not affected.",
    "check the directory of --metrics-file and the address of --push-to",
    retryable=True,
)
ALERT_UNSENT = declare(
    "alert-unsent",
    ExitStatus.WARNINGS,
    Side.YOU,
    "backstay could not send an alert about the backups. The backups themselves are not affected.",
    "check `alert` in backstay.toml, then send a test alert with `backstay config check --test-alert`",
    retryable=True,
)
