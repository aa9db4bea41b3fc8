"""Set up the history break check (`BreakCheck`) for a repository backup, using this host's fingerprints and other local state."""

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
    """Reconstruct the last backup from the incremental backup index, which is all that backstay 0.3.0 stored."""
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
    """If this is the host's first backup, check it for a history break by comparing it with the last backup of a
    previous host. That backup was recorded by `admit`.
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
    """Put the `older` backup on hold if the new backup does not continue its history, and return the history break.
    Does nothing if the cluster already has an open hold or `older` no longer exists.

    Drops in the key count are left to `history.retained`, which also sees the backups in between.
    """
    broken = find_break(found.new.state, older.fingerprint(), older.id, max_key_loss)
    if broken is None or broken.kind.is_deletion or ledger.open_holds():
        return None
    if not any(point.id == older.id for point in read_catalogue(ledger.repository).points):
        return None
    ledger.hold([older.id], broken, found)
    return broken
