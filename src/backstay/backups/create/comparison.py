"""Set up the check (`BreakCheck`) that detects whether etcd has lost data when a backup is stored in a repository. It
uses this host's summaries of earlier backups (fingerprints) and other local state.
"""

from collections.abc import Callable
from functools import partial

from backstay.backups.create.ledger import RepositoryLedger
from backstay.backups.create.settings import BackupSettings
from backstay.history.break_check import BreakCheck
from backstay.history.breaks import Break, find_break
from backstay.history.fingerprint import Fingerprint
from backstay.history.last_backups import LastBackup
from backstay.history.ledger import Compared
from backstay.history.releases import release_if_continued
from backstay.repository.lineage.catalogue import read_catalogue


def break_check(
    ledger: RepositoryLedger, settings: BackupSettings, lost_changes: Callable[[LastBackup, bool], str]
) -> BreakCheck:
    """Create the history break check for the next backup. Raises `StateUnusable` if the state directory cannot be read."""
    host = ledger.state.last_backups(ledger.cluster)
    return BreakCheck(
        ledger,
        host,
        settings.max_key_loss,
        counts_elsewhere=settings.counts_elsewhere,
        compare_aside=partial(_compare_with_earlier_host, ledger, settings.max_key_loss),
        lost_changes=lost_changes,
        fallback=None if host.read() else _indexed_backup(ledger),
    )


def _indexed_backup(ledger: RepositoryLedger) -> LastBackup | None:
    """Reconstruct this host's summary of its last backup from the index that is kept for incremental backups. This is
    needed after an upgrade from backstay 0.3.0, which stored only the index.
    """
    if (memory := ledger.state.memory(ledger.cluster)) is None:
        return None
    name = f"{memory.lineage}-{memory.sequence}"
    return LastBackup(
        id=name,
        name=name,
        cluster=ledger.cluster,
        location=ledger.repository.store.location,
        time=ledger.clock.now(),
        members=(),
        state=Fingerprint(revision=memory.revision, compact_revision=memory.compact_revision, records=memory.index),
    )


def _compare_with_earlier_host(ledger: RepositoryLedger, max_key_loss: float, found: Compared) -> Break | None:
    """Check this host's first backup for data loss. With no earlier backup from this host, the backup is compared with
    the last one from the previous backup host, which `backstay admit` recorded. Returns None for any later backup.
    """
    if found.memory.remembered:
        return None
    first = found.new
    left = ledger.state.left_by_other_host(ledger.cluster)
    broken = None
    for backup in left.read():
        release_if_continued(ledger, backup, first, max_key_loss)
        if first.is_of_same_etcd(backup) and not first.state.recoveries_since(backup.state):
            broken = _hold_if_broken(ledger, backup, found, max_key_loss) or broken
    left.clear()
    return broken


def _hold_if_broken(ledger: RepositoryLedger, older: LastBackup, found: Compared, max_key_loss: float) -> Break | None:
    """Protect the `older` backup from deletion with a hold if the new backup does not continue its revision history,
    and return the evidence of that break. Does nothing if the cluster has an open break hold or `older` no longer
    exists.

    A drop in the number of keys is left to `history.retained`, which also considers the backups between these two.
    """
    broken = find_break(found.new.state, older.fingerprint(), older.id, max_key_loss)
    if broken is None or broken.kind.is_deletion or ledger.open_holds():
        return None
    if not any(point.id == older.id for point in read_catalogue(ledger.repository).points):
        return None
    ledger.hold([older.id], broken, found)
    return broken
