"""Warn when all backups have disappeared from a destination."""

from collections.abc import Collection

from backstay.errors.findings import Finding
from backstay.findings.backups import POINTS_VANISHED
from backstay.history.last_backups import LastBackups


def vanished_findings(subject: str, names: Collection[str], host: LastBackups | None) -> tuple[Finding, ...]:
    """Return a warning if a destination is empty although this host has stored backups there. `names` lists the
    destination's files.

    This detects an unmounted disk. A plain destination needs no initialisation, so without the warning, backups would
    be written to the empty mount point unnoticed.
    """
    if names or host is None or not host.read():
        return ()
    remedy = "check that the disk or network share for this directory is mounted"
    return (POINTS_VANISHED.at(subject, "all earlier backups are missing", remedy=remedy),)
