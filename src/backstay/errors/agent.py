"""Errors about runs that start by themselves."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class RunAtWork(BackstayError):
    kind = ErrorKind(
        code="run-at-work",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.YOU,
        meaning="Another backstay process on this host is already backing up or maintaining this cluster, so this command has "
        "stopped.",
        next_step="wait until the other process has ended; if it does not end, `backstay status` shows which repositories get "
        "no backups, and since when",
        retryable=True,
    )


class FirstBackupFailed(BackstayError):
    kind = ErrorKind(
        code="first-backup-failed",
        exit_status=ExitStatus.ERROR,
        side=Side.YOU,
        meaning="`backstay deploy systemd --start` has installed the units and started their timer, but the first backup "
        "failed. The timer will try again.",
        next_step="correct the problem that the message names; afterwards `backstay status` shows whether backups are made",
    )


class CopyLate(BackstayError):
    kind = ErrorKind(
        code="copy-late",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="A storage was too slow. This run stopped waiting for it, so that the next run can start on time.",
        next_step="find out why the storage or the network is slow; the next run tries again",
        retryable=True,
    )


class MetricsUnsent(BackstayError):
    kind = ErrorKind(
        code="metrics-unsent",
        exit_status=ExitStatus.WARNINGS,
        side=Side.YOU,
        meaning="The metrics of a run could not be written to the metrics file or sent to the Pushgateway. The backup itself "
        "is not affected.",
        next_step="check `metrics_dir` and `push_to` in backstay.toml, or the options --metrics-file and --push-to",
        retryable=True,
    )


class AlertUnsent(BackstayError):
    kind = ErrorKind(
        code="alert-unsent",
        exit_status=ExitStatus.WARNINGS,
        side=Side.YOU,
        meaning="backstay could not send an alert about the backups. The backups themselves are not affected.",
        next_step="check `alert` in backstay.toml, then send a test alert with `backstay config check --test-alert`",
        retryable=True,
    )
