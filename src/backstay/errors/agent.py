"""Errors related to scheduled runs."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class RunAtWork(BackstayError):
    kind = ErrorKind(
        code="run-at-work",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.YOU,
        meaning="Another backstay process on this host is already running a backup or maintenance for this cluster, "
        "so this command was aborted.",
        next_step="wait for the other process to finish. If it appears to be stuck, run `backstay status` to see "
        "when each repository last received a backup",
        retryable=True,
    )


class FirstBackupFailed(BackstayError):
    kind = ErrorKind(
        code="first-backup-failed",
        exit_status=ExitStatus.ERROR,
        side=Side.YOU,
        meaning="`backstay deploy systemd --start` installed the units and started the timer, but the first backup "
        "failed. The timer will retry the backup.",
        next_step="fix the problem described in the error message, then run `backstay status` to confirm that "
        "backups are succeeding",
    )


class CopyLate(BackstayError):
    kind = ErrorKind(
        code="copy-late",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="backstay timed out waiting for a slow storage backend, so that the next scheduled run can start on time.",
        next_step="investigate why the storage backend or the network is slow; the next run will retry",
        retryable=True,
    )


class MetricsUnsent(BackstayError):
    kind = ErrorKind(
        code="metrics-unsent",
        exit_status=ExitStatus.WARNINGS,
        side=Side.YOU,
        meaning="The metrics for this run could not be written to the metrics file or sent to the Pushgateway. The "
        "backup itself is not affected.",
        next_step="check `metrics_dir` and `push_to` in backstay.toml, or the --metrics-file and --push-to options",
        retryable=True,
    )


class AlertUnsent(BackstayError):
    kind = ErrorKind(
        code="alert-unsent",
        exit_status=ExitStatus.WARNINGS,
        side=Side.YOU,
        meaning="backstay could not send a backup alert. The backups themselves are not affected.",
        next_step="check the `alert` setting in backstay.toml, then send a test alert with `backstay config check "
        "--test-alert`",
        retryable=True,
    )
