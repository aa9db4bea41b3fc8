"""Find plain backups after which a data loss could have gone unnoticed, because no later backup was compared with them.
The rules are in `history.chain`.
"""

from collections.abc import Sequence
from datetime import datetime

from backstay.backups.plain.destination import (
    Holdings,
    stored_backups,
    uncompared_files,
)
from backstay.backups.plain.file_names import RELEASE_SUFFIX, parse_name
from backstay.backups.plain.holds import by_name
from backstay.backups.plain.ledger import digest_of
from backstay.backups.plain.origin import Origin
from backstay.errors.findings import Finding
from backstay.history.chain import Measures, before_gaps
from backstay.history.findings import Gap, forgetful_findings, uncompared_findings
from backstay.history.last_backups import LastBackup
from backstay.history.proof import StoredBackup
from backstay.policy.plain_retention import Whose


def files_before_gaps(holdings: Holdings, cluster: Origin, remembered: Sequence[LastBackup] = ()) -> list[str]:
    """Return the names of the plain backups of `cluster` that are followed by a gap in the checks for data loss.

    Backups on hold are omitted, and so are the backups that this host still tracks in its local state (`remembered`).
    The equivalent function for repositories is `points_before_gaps`.
    """
    own = {one.file.name: one for one in holdings.backups if by_name(cluster).whose(one.origin) is not Whose.ANOTHER}
    held = {name for name, backup in own.items() if backup.file.is_held}
    waiting = uncompared_files(holdings.backups, holdings.released) - held - {backup.name for backup in remembered}

    def is_successor(later: StoredBackup, last: StoredBackup) -> bool:
        """Check whether the backup `later` should be treated as following on from the backup `last`. Plain backups are
        not signed, so the host that took a backup is inferred from the etcd member that supplied the snapshot.
        """
        new = own[later.id].origin
        old = own[last.id].origin
        if new.cluster == old.cluster:
            return new.members == old.members
        record = own[last.id].record
        recoveries = (recovery for backup in remembered[-1:] for recovery in backup.state.recoveries)
        return record is None or not any(recovery.covers(digest_of(record)) for recovery in recoveries)

    def time_of_deleted(name: str, _: StoredBackup) -> datetime | None:
        return parsed.saved if (parsed := parse_name(name)) is not None else None

    backups = stored_backups(own.values())
    return [one.id for one in before_gaps(backups, waiting, is_successor=is_successor, time_of_deleted=time_of_deleted)]


def gap_findings(
    holdings: Holdings, name: str, cluster: Origin, remembered: Sequence[LastBackup], max_key_loss: float
) -> tuple[Finding, ...]:
    """Return findings about gaps in the checks for data loss. A backup is reported only if no later backup was compared
    with it and there are signs that data was lost after it. The host is reported if it keeps losing its local state.

    `name` is the display name of the destination.
    """
    own = {one.file.name: one for one in holdings.backups if by_name(cluster).whose(one.origin) is not Whose.ANOTHER}
    backups = stored_backups(own.values())
    measures = {
        file: Measures(keys=one.recorded.keys, revision=one.record.revision, cluster_id=one.origin.cluster)
        for file, one in own.items()
        if one.record is not None
    }
    certain = (one for one in own.values() if by_name(cluster).whose(one.origin) is Whose.OWN)
    findings = forgetful_findings(name, stored_backups(certain))
    before = files_before_gaps(holdings, cluster, remembered)
    gaps = (
        Gap(
            last,
            source=last.id,
            release=f"create an empty file named {last.id}{RELEASE_SUFFIX} next to it",
            is_plain=True,
        )
        for last in backups
        if last.id in before
    )
    return (*findings, *uncompared_findings(name, gaps, backups, measures, max_key_loss))
