"""Findings about scheduled backups, their objectives and the hosts that take them."""

from backstay.errors.findings import Alert, FindingKind, Route, Severity

ALERT_UNRESOLVED = FindingKind(
    "alert-unresolved",
    Severity.WARNING,
    "The file that contains the alert receiver's URL is missing or invalid. Backups continue, but alerts cannot be "
    "delivered to this receiver, which is configured with `alert` in backstay.toml.",
    "write the webhook URL to that file, set its mode to 0600, and run `sudo backstay config check --test-alert`. "
    "For a CronJob, create the Secret described in the output of `backstay deploy cronjob` or the Helm chart",
    Route(is_urgent=True, is_immediate=True),
)

POINTS_DISPUTED = FindingKind(
    "points-disputed",
    Severity.WARNING,
    "A host has marked backups for deletion in violation of the retention policy. The backups still exist, and "
    "scheduled runs will not delete them.",
    "to keep the backups, run `backstay retention undelete REPO --all --reason TEXT`. If the deletion was "
    "intentional, confirm it with `backstay delete REPO BACKUP` on this host, or shorten the retention period in "
    "backstay.toml. `backstay list REPO --expired` shows which host marked the backups. If you cannot explain the "
    "deletion, that host's signing key may be compromised; revoke it with `backstay revoke REPO HOST --root-key "
    "KIT`, where KIT is the recovery kit",
    Route(Alert.RETENTION, explained_by=(Alert.RETENTION,), is_in_storage=True),
)

ACKNOWLEDGE = 'add "keys-on-host" to `accept_warnings` in backstay.toml'
KEYS_ON_HOST = FindingKind(
    "keys-on-host",
    Severity.WARNING,
    "The recovery kit or operator.key is still stored on the host that is being backed up. You have not tested a "
    "copy of the current keys, so you may be unable to decrypt the backups if this host is lost. Deleting the files "
    "does not clear this warning. The warning is downgraded to a note once you have tested a copy. It is also shown "
    "as a note during the first day after setup.",
    "copy the keys to another machine and test the copy by pasting or piping it into `sudo backstay recipient test "
    "--identity -` on this host. Delete the originals only after the test passes. To acknowledge the risk instead, "
    f"{ACKNOWLEDGE}",
    Route(is_immediate=True),
)

PLAIN_COPY_BAD = FindingKind(
    "plain-copy-bad",
    Severity.ERROR,
    "A backup file is corrupt: its size or SHA-256 checksum does not match its .json metadata file.",
    "restore a different backup. Find out what modified the corrupt file, then delete the file manually",
)

RETENTION_WAITS = FindingKind(
    "retention-waits",
    Severity.WARNING,
    "Old backups were not marked for deletion because a safety check failed. An operator must confirm the retention "
    "plan. This is expected the first time that backups expire after you shorten the retention period.",
    "review the output of `backstay retention plan REPO`. If the listed backups can be deleted, run `backstay "
    "retention apply REPO --plan HASH` with the hash from that output, adding --allow CHECK for each failed safety "
    "check",
    Route(Alert.RETENTION),
)

ADD_MAINTAIN = (
    "add `maintain = true` under [clusters.{}] in backstay.toml, so that `backstay run` performs restore tests "
    "(drills) and deletes expired backups. Alternatively, set up a separate maintenance host. On that host, run "
    "`backstay admit REPO --maintainer --root-key KIT` and then `backstay run --identity FILE`, where FILE is the "
    "private key for the backups"
)
_LET_MAINTAIN = ADD_MAINTAIN.format("NAME")
ASK_RUN = (
    "run `backstay run --now` on the backup host to run the drill (restore test) and delete expired backups; if "
    "either step fails, the command prints the reason"
)
RUN_OR_RETIRE = (
    "run `backstay run --now --cluster NAME` on the backup host. If the cluster has been decommissioned, renamed or "
    "moved to another repository, retire it with `backstay retention retire REPO --cluster NAME`"
)
REVOKE_SILENT = (
    "check that the host is up and that its backup timer is running; if the host has been decommissioned, run `{}`"
)
RPO_BREACHED = FindingKind(
    "rpo-breached",
    Severity.ERROR,
    "The latest backup is older than the RPO. The RPO is set by the cluster's backup policy (`tier` in backstay.toml).",
    "run `backstay run --now --cluster NAME` on the backup host to take a backup; if the backup fails, the command "
    "prints the reason",
)
RTO_BREACHED = FindingKind(
    "rto-breached",
    Severity.ERROR,
    "The last drill (restore test) took longer than the RTO. The RTO is set by the cluster's backup policy (`tier` "
    "in backstay.toml).",
    "run the drill (restore test) on a faster machine or from a closer repository, or choose a `tier` with a longer "
    "RTO in backstay.toml",
    Route(Alert.PROMISES, explained_by=(Alert.PROMISES,), is_in_storage=True),
)
RTO_UNMEASURED = FindingKind(
    "rto-unmeasured",
    Severity.WARNING,
    "The restore time is unknown because no drill (restore test) has been recorded. With a built-in backup policy, "
    "this note becomes a warning after three days. With a custom policy ([tiers.NAME] in backstay.toml), it is a "
    "warning from the start.",
    _LET_MAINTAIN,
    Route(explained_by=(Alert.CHECKS,)),
)
DRILL_OVERDUE = FindingKind(
    "drill-overdue",
    Severity.WARNING,
    "Backups are being taken, but no drill (restore test) has run for several days.",
    _LET_MAINTAIN,
    Route(explained_by=(Alert.CHECKS,)),
)
DRILL_FAILED = FindingKind(
    "drill-failed",
    Severity.ERROR,
    "The last drill (restore test) from a repository failed. Automatic deletion of expired backups (`maintain = "
    "true` in backstay.toml) is paused in that repository until a drill passes.",
    "repeat the drill (restore test) with `backstay verify REPO --level drilled --identity FILE` to see the error. "
    "If `maintain = true` is set, you can also repeat it by running `backstay run --now` on the backup host",
    Route(explained_by=(Alert.CHECKS,)),
)
DELETION_OVERDUE = FindingKind(
    "deletion-overdue",
    Severity.WARNING,
    "Backups that expired several days ago have not been deleted. The repository may run out of space.",
    _LET_MAINTAIN,
    Route(explained_by=(Alert.CHECKS, Alert.RETENTION)),
)
BACKUP_LEFT_BEHIND = FindingKind(
    "backup-left-behind",
    Severity.NOTE,
    "A host's last backup is being retained because it has not been checked for data loss. Before a backup can "
    "expire, backstay compares it with a later backup to detect whether etcd has lost data. This comparison could "
    "not run because the host was removed or lost its state directory.",
    "if etcd has not lost any data since that backup, allow the backup to expire with `backstay hold remove REPO ID "
    "--reason TEXT`",
)
BACKUP_IN_FUTURE = FindingKind(
    "backup-in-future",
    Severity.WARNING,
    "The last backup is dated in the future, so its age is unknown. A system clock is wrong, or was wrong when the "
    "backup was taken.",
    "check the clocks on this host and the backup host, then take a new backup with `backstay run --now`",
)
NOTHING_SAVED = FindingKind(
    "nothing-saved",
    Severity.ERROR,
    "No backup of this cluster was found in any readable repository.",
    "run `backstay run --now --cluster NAME` on the backup host to take a backup; if the backup fails, the command "
    "prints the reason",
)
COPY_BEHIND = FindingKind(
    "copy-behind",
    Severity.WARNING,
    "A repository is missing recent backups that exist in another repository.",
    "run `backstay run --now --cluster NAME` on the backup host to upload a new backup to the repository; if the "
    "upload fails, the command prints the reason",
)
COPY_UNREACHABLE = FindingKind(
    "copy-unreachable",
    Severity.WARNING,
    "A repository could not be read.",
    "check the repository location in backstay.toml, the credentials and network connectivity",
    Route(explained_by=(Alert.ARCHIVE,)),
)
COPY_ELSEWHERE = FindingKind(
    "copy-elsewhere",
    Severity.NOTE,
    "A repository directory does not exist on this machine, which is not one of the cluster's backup hosts. This is "
    "expected if the repository is on another host's local disk. backstay cannot check the repository from here, but "
    "still shows any problems that the other host has recorded.",
    "to check this repository, run `backstay status` on a backup host",
)
COPY_TAMPERED = FindingKind(
    "copy-tampered",
    Severity.ERROR,
    "A repository is corrupt or has been tampered with: a signature or checksum is invalid, or previously stored "
    "backups are missing.",
    "do not restore from this repository. Check who has write access to the storage and whether a lifecycle rule is "
    "deleting files, then run `backstay repair REPO`",
    Route(explained_by=(Alert.CHECKS,)),
)
COPIES_MISSING = FindingKind(
    "copies-missing",
    Severity.WARNING,
    "A recommended copy of the backups is missing or out of date. The 3-2-1 rule calls for two backup copies on "
    "different storage systems, one of them off-site. backstay also recommends keeping one copy in object storage "
    "and one in a format that can be read without backstay. This warning is downgraded to a note if at least two "
    "repositories are up to date, or if backstay.toml lists only one repository.",
    "add a repository with `backstay config add --to REPO`; if an existing repository is out of date, "
    "run `backstay run --now --cluster NAME`",
)
VERIFICATION_OLD = FindingKind(
    "verification-old",
    Severity.WARNING,
    "None of the backups in a repository has been verified in the last 30 days.",
    "run `backstay verify REPO --all --identity FILE`, where FILE is a private key for the backups, then check the "
    "log of `backstay run` to find out why the backups were not verified automatically",
    Route(explained_by=(Alert.CHECKS,)),
)
VERIFICATION_FAILED = FindingKind(
    "verification-failed",
    Severity.ERROR,
    "A backup failed a verification check and has not passed that check since, so it may not be restorable. Failed "
    "drills (restore tests) are reported separately as `drill-failed`.",
    "run `backstay verify REPO --all --level rebuilt --identity FILE` to see the reason, where FILE is a private key "
    "for the backups. Restore only backups that pass verification. If files are corrupt, run `backstay repair REPO`",
    Route(explained_by=(Alert.CHECKS,)),
)
ATTEMPT_FAILED = FindingKind(
    "attempt-failed",
    Severity.WARNING,
    "The last scheduled backup failed. `backstay status` reports an error once the latest backup is older than the RPO.",
    "run `backstay run --now --cluster NAME` to retry immediately and see any error",
    Route(Alert.BACKUPS),
)
RUN_KILLED = FindingKind(
    "run-killed",
    Severity.WARNING,
    "A backstay run on this host was killed before it finished.",
    "if the run was not interrupted by a reboot, check its log; backstay may need more memory or a longer timeout",
)
UNIT_FAILED = FindingKind(
    "unit-failed",
    Severity.WARNING,
    "The systemd backup unit failed to start or was terminated.",
    "check the unit's journal and fix the cause. The next run will then take a backup, which clears this warning",
)
HOST_SILENT = FindingKind(
    "host-silent",
    Severity.WARNING,
    "One of the cluster's backup hosts is no longer running backstay. The remaining hosts have taken over its backups.",
    REVOKE_SILENT.format("backstay revoke HOST --root-key KIT"),
)
DEFRAGMENTATION_FAILED = FindingKind(
    "defragmentation-failed",
    Severity.WARNING,
    "The scheduled defragmentation was refused, failed or was interrupted. It will not be retried until its next "
    "scheduled time.",
    "check the cluster with `sudo backstay doctor`, then run `sudo backstay defragment` on this host or wait for the "
    "next scheduled time",
    Route(alert=None),
)
DEFRAGMENTATION_SKIPPED = FindingKind(
    "defragmentation-skipped",
    Severity.WARNING,
    "The scheduled defragmentation skipped a member because it needs enough free disk space for a copy of the "
    "member's database. Either the disk is too full, or this is the cluster's only member and backstay could not "
    "check its free space.",
    "make sure that the member has enough disk space for a copy of its database, then run `sudo backstay defragment` "
    "on this host",
    Route(alert=None),
)
PROBLEM_OPEN = FindingKind(
    "trouble-open",
    Severity.WARNING,
    "The last backstay run on a host did not meet a requirement in backstay.toml, such as an object lock, recipient "
    "or retention setting.",
    "fix the reported problem, then run `backstay run --now` to confirm that it is resolved",
    Route(alert=None),
)
ARCHIVE_BEHIND = FindingKind(
    "archive-behind",
    Severity.WARNING,
    "Continuous archiving to a repository is several minutes behind. If the cluster were lost now, its most recent "
    "changes could be lost too.",
    "on the backup host, check the service that runs `backstay run` or `backstay archive`. Start it if it has "
    "stopped; otherwise, read its log",
    Route(Alert.ARCHIVE),
)
CHANGES_UNSAVED = FindingKind(
    "changes-unsaved",
    Severity.WARNING,
    "No etcd changes have been archived to any repository for an hour, although `keep_changes` is set. If the "
    "cluster were lost now, the changes from that period would be lost too.",
    "run `backstay run --now --cluster NAME`, which archives the changes or reports why it cannot. If scheduled runs "
    "are not starting, run `sudo backstay deploy systemd --start`",
    Route(Alert.ARCHIVE),
)
AUTH_UNSAVED = FindingKind(
    "auth-unsaved",
    Severity.NOTE,
    "etcd's users, roles or passwords have changed since the last backup. These changes are not recorded in the "
    "change archive, so a recovery would restore the previous users, roles and passwords. backstay takes an extra "
    "backup after such a change, but at most once an hour.",
    "wait for the next automatic backup, or take one now with `backstay run --now --cluster NAME`",
)
ARCHIVE_FAILING = FindingKind(
    "archive-failing",
    Severity.WARNING,
    "Continuous archiving cannot read from etcd or cannot store the changes. If the cluster were lost now, its most "
    "recent changes could be lost too.",
    "fix the reported problem. Archiving is retried automatically and resumes without a gap if etcd has not yet "
    "compacted the missing changes",
    Route(Alert.ARCHIVE),
)
ARCHIVE_GAP = FindingKind(
    "archive-gap",
    Severity.WARNING,
    "The change archive has a gap because a file is missing, corrupt or forged. You cannot restore to a point in "
    "time between the start of the gap and the next backup. `backstay status` reports this problem as `archive-gap`, "
    "and `backstay verify` reports it as `archive-damaged`.",
    "run `backstay backup REPO` on the host that archives changes; if that host still has a local copy of the "
    "missing changes, the new backup repairs the gap",
)

SLOT_MISSING = FindingKind(
    "slot-missing",
    Severity.WARNING,
    "Vault or AWS KMS did not respond during the backup, so this backup cannot be decrypted with that service. It "
    "can still be decrypted with the repository's other keys.",
    "restore connectivity from this host to the key service, then run `backstay recipient rewrap REPO --identity "
    "FILE` so that the service can also decrypt existing backups",
    Route(Alert.PROMISES),
)

POINTS_VANISHED = FindingKind(
    "points-vanished",
    Severity.WARNING,
    "The number of backups in the repository has dropped sharply since backstay last ran on this host.",
    "if you did not shorten the retention period, backups may have been deleted without authorisation; run `backstay "
    "list REPO --expired` and `backstay check REPO` immediately",
    Route(Alert.RETENTION),
)

TIMER_REMOVED = FindingKind(
    "timer-removed",
    Severity.NOTE,
    "The backup timer on this host was removed. No further backups will be taken unless another scheduler starts backstay.",
    "to resume backups, run `sudo backstay deploy systemd --start`",
)
TIMER_SLOW = FindingKind(
    "timer-slow",
    Severity.NOTE,
    "The backup timer on this host does not run often enough, because it was generated by an earlier version of "
    "backstay or for different settings. Backups may be late. In addition, if a namespace is deleted between two "
    "runs, etcd may compact the deleted objects before backstay can back them up.",
    "run `sudo backstay deploy systemd --start`",
)
