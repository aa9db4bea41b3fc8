"""The warning about a destination whose backups are gone."""

from collections.abc import Collection

from backstay.errors.findings import Alert, Finding, Route, Severity, declare
from backstay.history.last_backups import LastBackups

POINTS_VANISHED = declare(
    "points-vanished",
    Severity.WARNING,
    "The repository has far fewer backups than when backstay last ran on this host.",
    "if nobody has shortened the retention, somebody may be deleting backups: run `backstay list REPO --expired` "
    "and `backstay check REPO` at once",
    Route(Alert.RETENTION),
)


def vanished_findings(subject: str, names: Collection[str], host: LastBackups | None) -> tuple[Finding, ...]:
    """A warning if a destination has no `names` of files, although this `host` has stored backups there.

    Plain files need no set-up, so they would silently go into the empty directory below a disk that is not mounted.
    """
    if names or host is None or not host.read():
        return ()
    remedy = "check whether the disk or share of this directory is mounted"
    return (POINTS_VANISHED.at(subject, "all earlier backups are gone", remedy=remedy),)
