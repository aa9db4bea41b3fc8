"""The warning about a destination whose backups are gone."""

from collections.abc import Collection

from backstay.errors.findings import Finding
from backstay.findings.backups import POINTS_VANISHED
from backstay.history.last_backups import LastBackups


def vanished_findings(subject: str, names: Collection[str], host: LastBackups | None) -> tuple[Finding, ...]:
    """A warning if a destination has no `names` of files, although this `host` has stored backups there.

    Plain files need no set-up, so they would silently go into the empty directory below a disk that is not mounted.
    """
    if names or host is None or not host.read():
        return ()
    remedy = "check that the disk or network share for this directory is mounted"
    return (POINTS_VANISHED.at(subject, "all earlier backups are missing", remedy=remedy),)
