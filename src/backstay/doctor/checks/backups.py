"""Age and state of the newest backup."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import timedelta

from backstay.doctor.check import Check
from backstay.doctor.checks import backup_locations
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity

OLD = timedelta(hours=26)
"""The newest backup is old after this time: a daily backup is then two hours late."""

NO_BACKUP = findings.declare(
    "no-backup",
    Severity.WARNING,
    "No backup of etcd was found on this host. Without a backup, lost data cannot be restored.",
    "save a backup now with `sudo backstay snapshot save FILE`; if you have backups in another directory, run doctor "
    "with --backups DIR",
)
BACKUP_OLD = findings.declare(
    "backup-old",
    Severity.WARNING,
    "The newest backup is more than a day old. If etcd's data is lost, everything written after this backup is lost too.",
    "save a backup now with `sudo backstay snapshot save FILE`; if a scheduled job makes the backups, find out why "
    "it has stopped",
)
BACKUP_INVALID = findings.declare(
    "backup-invalid",
    Severity.ERROR,
    "The newest backup cannot be restored, because its file is damaged or incomplete.",
    "save a new backup now with `sudo backstay snapshot save FILE`; to see what is wrong with the damaged backup, "
    "run `backstay snapshot verify BACKUP`",
)
BACKUP_AHEAD = findings.declare(
    "backup-ahead",
    Severity.WARNING,
    "The newest backup has a higher revision than the running etcd. If the backup is of this cluster, etcd has lost its "
    "data and started again with an empty disk: Kubernetes looks healthy, but its objects are gone.",
    "list the missing objects with `backstay kube lost --from FILE`, where FILE is the backup; if they are from this "
    "cluster, restore the backup with `sudo backstay recover --from FILE`",
)


def examine(facts: Facts) -> Iterator[Finding]:
    """Report the newest backup if it is damaged. Check the age and the revision of the newest intact backup."""
    if facts.installation is None:
        return
    yield from backup_locations.examine(facts)
    files = facts.own_backups
    if not files and facts.repositories:
        return  # `backstay status` opens repositories, and shows how old their newest backup is
    if not files:
        others = [file for backups in facts.backups for file in backups.files]
        found = (
            f"only backups of other clusters were found, for example {others[0].path} (cluster {others[0].cluster})"
            if others
            else ""
        )
        yield NO_BACKUP.at("this host", found or "no backup in the usual directories")
        return
    newest = files[-1]
    if newest.problem:
        yield BACKUP_INVALID.at(str(newest.path), newest.problem)
    whole = [file for file in files if not file.problem]
    is_ahead = whole and facts.revision is not None and (whole[-1].revision or 0) > facts.revision
    if is_ahead and facts.earlier is None:  # otherwise the check `clusters` reports it
        yield BACKUP_AHEAD.at(
            str(whole[-1].path),
            f"the backup is at revision {whole[-1].revision}, but etcd is only at revision {facts.revision}",
        )
    if whole and facts.now - whole[-1].modified > OLD and not facts.repositories:
        age = facts.now - whole[-1].modified
        yield BACKUP_OLD.at(str(whole[-1].path), f"the newest backup was saved {age // timedelta(hours=1)} hours ago")


CHECK = Check("backups", "age and state of the newest backup", examine)
