"""Findings about scheduled backups, their objectives and the hosts that take them."""

from backstay.errors.findings import Alert, FindingKind, Route, Severity

ALERT_UNRESOLVED = FindingKind(
    "alert-unresolved",
    Severity.WARNING,
    "`alert` in backstay.toml refers to a file that is missing or does not contain a valid receiver. Backups continue, but that "
    "receiver does not get any alerts.",
    "write the webhook URL to that file, with mode 0600, and run `sudo backstay config check --test-alert`. For a CronJob, "
    "create the Secret that `backstay deploy cronjob` or the Helm chart describes",
    Route(is_urgent=True, is_immediate=True),
)

POINTS_DISPUTED = FindingKind(
    "points-disputed",
    Severity.WARNING,
    "A host has marked backups for deletion, although the retention rules say to keep them. Their files still exist, and "
    "scheduled runs do not delete them.",
    "to keep the backups, run `backstay retention undelete REPO --all --reason TEXT`. If a person has deleted them, confirm "
    "that with `backstay delete REPO BACKUP` on this host. Or shorten the retention in backstay.toml. "
    "`backstay list REPO --expired` shows which host marked the backups. If nobody can explain why the host did "
    "that, somebody may have stolen the host's key. In that case, revoke the key with `backstay revoke REPO HOST --root-key KIT`, "
    "where KIT is the recovery kit",
    Route(Alert.RETENTION, explained_by=(Alert.RETENTION,), is_in_storage=True),
)

ACKNOWLEDGE = 'add "keys-on-host" to `accept_warnings` in backstay.toml'
KEYS_ON_HOST = FindingKind(
    "keys-on-host",
    Severity.WARNING,
    "The recovery kit or operator.key is on the host that is backed up, and no copy of the current keys has been tested. If the "
    "host is lost, the backups may be unreadable. This is a note during the first day after set-up, and after a copy has been "
    "tested. Deleting the files does not clear the warning.",
    "copy the keys to another machine, and test the copy by pasting or piping it into `sudo backstay recipient test --identity -` "
    f"on this host. Only then delete the originals. To acknowledge the risk instead, {ACKNOWLEDGE}",
    Route(is_immediate=True),
)

PLAIN_COPY_BAD = FindingKind(
    "plain-copy-bad",
    Severity.ERROR,
    "A backup file is damaged: its size or SHA-256 differs from the values in the .json file beside it.",
    "restore another backup instead; find out what changed the file, then delete the file yourself",
)

RETENTION_WAITS = FindingKind(
    "retention-waits",
    Severity.WARNING,
    "backstay did not mark old backups for deletion, because a safety check failed, and a person must confirm the plan. This is "
    "normal for the first deletion after you have shortened the retention.",
    "read the output of `backstay retention plan REPO`; if these backups may be deleted, run `backstay retention "
    "apply REPO --plan HASH` with the hash from that output, and with --allow CHECK for each safety check that failed",
    Route(Alert.RETENTION),
)

ADD_MAINTAIN = (
    "add the line `maintain = true` below [clusters.{}] in backstay.toml. Then `backstay run` makes drills, and "
    "deletes expired backups. Or let another host do both. On that host, run `backstay admit REPO --maintainer --root-key KIT`, "
    "and then `backstay run --identity FILE`, where FILE has the private key of the backups"
)
_LET_MAINTAIN = ADD_MAINTAIN.format("NAME")
ASK_RUN = "run `backstay run --now` on the host that makes the backups: it tests and deletes, or prints why it does not"
RUN_OR_RETIRE = (
    "run `backstay run --now --cluster NAME` on the host that makes the backups. If the cluster no longer exists, or has "
    "another name or repository, end its promise with `backstay retention retire REPO --cluster NAME`"
)
REVOKE_SILENT = "check that host and its timer; if it is gone for good, run `{}`"
RPO_BREACHED = FindingKind(
    "rpo-breached",
    Severity.ERROR,
    "The newest backup is older than the cluster's backup policy (`tier` in backstay.toml) allows.",
    "run `backstay run --now --cluster NAME` on the host that makes the backups: the command makes a "
    "backup, or prints the error",
)
RTO_BREACHED = FindingKind(
    "rto-breached",
    Severity.ERROR,
    "The last drill took longer than the cluster's backup policy (`tier` in backstay.toml) allows.",
    "run the drill on a faster machine or from a closer repository, or choose a tier in backstay.toml that allows more time",
    Route(Alert.PROMISES, explained_by=(Alert.PROMISES,), is_in_storage=True),
)
RTO_UNMEASURED = FindingKind(
    "rto-unmeasured",
    Severity.WARNING,
    "backstay has no record of a drill, so it does not know how long a restore takes. With a built-in backup policy, "
    "this finding is a note in the first three days of backups, and then a warning. With a policy of your own ([tiers.NAME] "
    "in backstay.toml), it is a warning from the start.",
    _LET_MAINTAIN,
    Route(explained_by=(Alert.CHECKS,)),
)
DRILL_OVERDUE = FindingKind(
    "drill-overdue",
    Severity.WARNING,
    "Backups are being made, but there has been no drill for days.",
    _LET_MAINTAIN,
    Route(explained_by=(Alert.CHECKS,)),
)
DRILL_FAILED = FindingKind(
    "drill-failed",
    Severity.ERROR,
    "The last drill from one repository has failed. Until a drill passes, backstay's automatic deletion of expired "
    "backups (`maintain = true` in backstay.toml) pauses in this repository.",
    "repeat the drill with `backstay verify REPO --level drilled --identity FILE`, which prints what is wrong. With `maintain = "
    "true`, you can also repeat the drill with `backstay run --now` on the host that makes the backups",
    Route(explained_by=(Alert.CHECKS,)),
)
DELETION_OVERDUE = FindingKind(
    "deletion-overdue",
    Severity.WARNING,
    "Backups expired days ago, and nobody has deleted them. The repository may fill up.",
    _LET_MAINTAIN,
    Route(explained_by=(Alert.CHECKS, Alert.RETENTION)),
)
BACKUP_LEFT_BEHIND = FindingKind(
    "backup-left-behind",
    Severity.NOTE,
    "The last backup of a host does not expire, because no later backup was compared with it. The host has gone, or has lost "
    "its state.",
    "if etcd has lost nothing since that backup, let it expire with `backstay hold remove REPO ID --reason TEXT`",
)
BACKUP_IN_FUTURE = FindingKind(
    "backup-in-future",
    Severity.WARNING,
    "The last backup has a time in the future, so its age is unknown. A clock is wrong, or was wrong when the backup was made.",
    "check the clocks of this host and of the host that makes the backups; then make a new backup, with `backstay run --now`",
)
NOTHING_SAVED = FindingKind(
    "nothing-saved",
    Severity.ERROR,
    "backstay found no backup of this cluster in the repositories that it could read.",
    "run `backstay run --now --cluster NAME` on the host that makes the backups: the command makes a "
    "backup, or prints the error",
)
COPY_BEHIND = FindingKind(
    "copy-behind",
    Severity.WARNING,
    "One repository does not have the newest backups, which another repository has.",
    "run `backstay run --now --cluster NAME` on the host that makes the backups: the command sends a new "
    "backup to the repository, or prints the error",
)
COPY_UNREACHABLE = FindingKind(
    "copy-unreachable",
    Severity.WARNING,
    "The backups in one repository could not be read.",
    "check the location of the repository in backstay.toml, the credentials and the network",
    Route(explained_by=(Alert.ARCHIVE,)),
)
COPY_ELSEWHERE = FindingKind(
    "copy-elsewhere",
    Severity.NOTE,
    "This machine makes no backups of the cluster, and lacks the directory of one repository. That is usual for a disk of "
    "another host. Its state is unknown here, but the troubles that its host has recorded are shown.",
    "to see this repository, run `backstay status` on a host that makes the backups",
)
COPY_TAMPERED = FindingKind(
    "copy-tampered",
    Severity.ERROR,
    "The backups in one repository were damaged, or changed by somebody else: a signature or a hash is wrong, or "
    "backups that existed before are missing.",
    "do not restore from this repository; find out who can write to it, or whether a lifecycle rule deletes its files; "
    "then run `backstay repair REPO`",
    Route(explained_by=(Alert.CHECKS,)),
)
COPIES_MISSING = FindingKind(
    "copies-missing",
    Severity.WARNING,
    "A recommended copy of the backups is missing or out of date. By the 3-2-1 rule, you need two copies beside etcd itself, on "
    "different storage systems, and one of them at another site. backstay also asks for a copy in an object store, and for a "
    "copy that is readable without backstay. This finding is only a note if at least two repositories have up-to-date backups, "
    "or if backstay.toml names only one.",
    "add a repository with `backstay config add --to REPO`; if one is out of date, run `backstay run --now --cluster NAME`",
)
VERIFICATION_OLD = FindingKind(
    "verification-old",
    Severity.WARNING,
    "In one repository, no backup was verified in the last 30 days.",
    "run `backstay verify REPO --all --identity FILE`, where FILE has a key that decrypts the backups; then search the log of "
    "`backstay run` for the reason why the backups were not verified",
    Route(explained_by=(Alert.CHECKS,)),
)
VERIFICATION_FAILED = FindingKind(
    "verification-failed",
    Severity.ERROR,
    "A backup failed a check and has not passed that check since. It may not be possible to restore this backup. A failed "
    "drill has another code, `drill-failed`.",
    "run `backstay verify REPO --all --level rebuilt --identity FILE` to see the reason (FILE has the private key of the "
    "backups); restore only backups that pass this verification. If files are damaged, run `backstay repair REPO`",
    Route(explained_by=(Alert.CHECKS,)),
)
ATTEMPT_FAILED = FindingKind(
    "attempt-failed",
    Severity.WARNING,
    "The last scheduled attempt to make a backup failed. `backstay status` reports an error when the newest backup becomes "
    "too old.",
    "run `backstay run --now --cluster NAME`, which tries again at once, and prints the error if it fails",
    Route(Alert.BACKUPS),
)
RUN_KILLED = FindingKind(
    "run-killed",
    Severity.WARNING,
    "A run on this host was killed before it had finished its work.",
    "if this host was not restarted, read the log of the run: it may need more memory or more time",
)
UNIT_FAILED = FindingKind(
    "unit-failed",
    Severity.WARNING,
    "systemd could not start the unit that makes the backups, or has ended it.",
    "remove the cause; the next run then makes a backup, which ends this warning. The journal of the unit has the details",
)
HOST_SILENT = FindingKind(
    "host-silent",
    Severity.WARNING,
    "A host that took turns with this one no longer runs backstay. The other hosts make its backups.",
    REVOKE_SILENT.format("backstay revoke HOST --root-key KIT"),
)
DEFRAGMENTATION_FAILED = FindingKind(
    "defragmentation-failed",
    Severity.WARNING,
    "The scheduled defragmentation was refused, failed or was interrupted. It is not repeated before its next scheduled time.",
    "check the cluster with `sudo backstay doctor`; then run `sudo backstay defragment` on this host, or wait for the next "
    "scheduled time",
    Route(alert=None),
)
DEFRAGMENTATION_SKIPPED = FindingKind(
    "defragmentation-skipped",
    Severity.WARNING,
    "The scheduled defragmentation skipped a member, because its disk is too full for a copy of its database, or because it is the "
    "only member and its disk cannot be checked.",
    "make sure that the member's disk has space for a copy of its database; then run `sudo backstay defragment` on this host",
    Route(alert=None),
)
TROUBLE_OPEN = FindingKind(
    "trouble-open",
    Severity.WARNING,
    "The last run on a host could not keep a promise of backstay.toml, such as a lock, a recipient or the retention.",
    "solve the problem that this finding names; `backstay run --now` then shows whether it is over",
    Route(alert=None),
)
ARCHIVE_BEHIND = FindingKind(
    "archive-behind",
    Severity.WARNING,
    "The archive of changes in one repository has received nothing for minutes. If the cluster were lost now, the "
    "newest changes could be lost too.",
    "on the host that makes the backups, look at the service that runs `backstay run` or `backstay archive`: "
    "start the service if it has stopped, otherwise read its log",
    Route(Alert.ARCHIVE),
)
CHANGES_UNSAVED = FindingKind(
    "changes-unsaved",
    Severity.WARNING,
    "With `keep_changes`, each run saves etcd's changes, but no repository has received them for an hour. If the cluster were "
    "lost now, the changes of that time would be lost too.",
    "run `backstay run --now --cluster NAME`, which saves them, or prints the error. If the runs do not start by themselves, "
    "run `sudo backstay deploy systemd --start`",
    Route(Alert.ARCHIVE),
)
AUTH_UNSAVED = FindingKind(
    "auth-unsaved",
    Severity.NOTE,
    "etcd's users, roles or passwords have changed since the last backup. The change archive does not contain them, so a "
    "recovery would restore the previous ones. backstay takes a backup for such changes at most once an hour.",
    "wait for that backup, or take it now with `backstay run --now --cluster NAME`",
)
ARCHIVE_FAILING = FindingKind(
    "archive-failing",
    Severity.WARNING,
    "The archive of changes cannot read etcd, or cannot store what it has read. If the cluster were lost now, the newest "
    "changes could be lost too.",
    "solve the problem that this finding names; the archive tries again by itself, and continues without a gap if etcd still has "
    "the changes",
    Route(Alert.ARCHIVE),
)
ARCHIVE_GAP = FindingKind(
    "archive-gap",
    Severity.WARNING,
    "`backstay status` has found that the archive of etcd's changes has a gap, because a file is missing, damaged or forged. "
    "You cannot restore the moments between that file and the first backup after it. `verify` reports the same fault as "
    "archive-damaged.",
    "run `backstay backup REPO` on the host that writes the archive; if that host still has a local copy of the missing "
    "changes, the new backup repairs the gap",
)

SLOT_MISSING = FindingKind(
    "slot-missing",
    Severity.WARNING,
    "Vault or AWS KMS did not answer during the backup, so you cannot decrypt this backup with that service. The other keys of "
    "the repository can decrypt it.",
    "repair the connection from this host to the key service; then run `backstay recipient rewrap REPO --identity FILE`, so that "
    "the key service can decrypt existing backups too",
    Route(Alert.PROMISES),
)

POINTS_VANISHED = FindingKind(
    "points-vanished",
    Severity.WARNING,
    "The repository has far fewer backups than when backstay last ran on this host.",
    "if nobody has shortened the retention, somebody may be deleting backups: run `backstay list REPO --expired` "
    "and `backstay check REPO` at once",
    Route(Alert.RETENTION),
)

TIMER_REMOVED = FindingKind(
    "timer-removed",
    Severity.NOTE,
    "The timer of this host was removed. Unless something else starts the runs, no further backup is made.",
    "to make backups again, run `sudo backstay deploy systemd --start`",
)
TIMER_SLOW = FindingKind(
    "timer-slow",
    Severity.NOTE,
    "The timer of this host was written by an earlier release, or for other settings, and starts the runs too rarely. "
    "Backups may be late, and etcd may forget a deleted namespace before a run saves it.",
    "run `sudo backstay deploy systemd --start`",
)
