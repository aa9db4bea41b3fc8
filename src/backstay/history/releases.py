"""Decides when backups that were kept as a precaution against data loss may be deleted again.

There are two cases. A backup that was put on hold after a history break (evidence of data loss) may have its hold
released automatically. A backup that was never compared with a later one may be allowed to expire.
"""

from collections.abc import Iterator
from contextlib import suppress

from backstay import errors
from backstay.formats.break_kind import BreakKind
from backstay.history.breaks import ends_suspicion, find_break, has_returned_to, is_accepted, is_released_by_recovery
from backstay.history.holds import settle_deletions
from backstay.history.last_backups import LastBackup, LastBackups
from backstay.history.ledger import BreakHold, Compared, Ledger, ReleaseReason
from backstay.history.relation import may_continue


def end_settled_holds(ledger: Ledger, host: LastBackups, found: Compared, max_key_loss: float) -> None:
    """Release the holds on backups whose data is also in the new backup, which must already be stored. A hold protects
    a backup from being deleted. Holds for lost archived changes are not released. Storage and write errors are
    propagated.

    A hold that was placed because keys were deleted is handled differently. Deleting keys does not change etcd's
    earlier history, so every later backup would appear to contain the held one. Such a hold is therefore kept until the
    deleted keys themselves are restored.
    """
    holds = ledger.open_holds()
    if any(hold.kind.is_deletion for hold in holds):
        settle_deletions(ledger.deletion_holds(), host, found.new, max_key_loss)
    else:
        host.deletions.keep_only(())
    if not found.comparison.series:
        # Keep the holds. This host has no local record of the new backup, so that backup would not be protected if the
        # data were lost again.
        return
    for hold in holds:
        if hold.kind.is_deletion:
            continue
        # This hold is for changes that were made after the backup and then lost. etcd having the backup's data does not
        # mean that those changes are back, so keep the hold.
        if hold.kind is BreakKind.CHANGES_LOST:
            continue
        if names := list(_contained(hold, found, max_key_loss)):
            ledger.record_return(hold, names, found.new)


def apply_recoveries(ledger: Ledger, found: Compared, max_key_loss: float) -> None:
    """Release the protection from deletion on backups whose data loss an operator has dealt with by recovering the
    cluster. If an error occurs, the backups stay protected.
    """
    if not (recoveries := found.new.state.recoveries):
        return
    with suppress(errors.BackstayError):
        for hold in ledger.open_holds():
            if _is_decided(ledger, hold, found, max_key_loss):
                ledger.end_by_recovery(hold, recoveries[-1])
    with suppress(errors.BackstayError):
        _release_recovered(ledger, found, max_key_loss)


def release_if_continued(
    ledger: Ledger,
    older: LastBackup,
    newer: LastBackup,
    max_key_loss: float,
    reason: ReleaseReason = ReleaseReason.CONTINUED,
) -> None:
    """Allow the backup `older` to expire if comparing it with the backup `newer` shows no evidence of data loss. If the
    keys in `older` are unknown, nothing is changed. Storage errors are propagated.
    """
    earlier = older.fingerprint()
    if earlier.keys is not None and find_break(newer.fingerprint(), earlier, "", max_key_loss) is None:
        ledger.release([older.name], reason, newer)


def _contained(hold: BreakHold, found: Compared, max_key_loss: float) -> Iterator[str]:
    """Yield the backups on hold whose data is back in etcd, as shown by the new backup. Only backups that this host has
    a record of are considered.
    """
    remembered = found.memory.remembered
    for position, backup in enumerate(remembered):
        if backup.name not in hold.backups:
            continue
        held = backup.fingerprint()
        since = remembered[position + 1 :]
        # Skip a backup that was inherited from another host if this host's etcd never lost its data. This host may be a
        # spare machine, and production may still be missing that data.
        if not backup.series and all(may_continue(later.fingerprint(), held) for later in since):
            continue
        if has_returned_to(found.new.state, held, (later.fingerprint() for later in since), max_key_loss):
            yield backup.name


def _is_decided(ledger: Ledger, hold: BreakHold, found: Compared, max_key_loss: float) -> bool:
    """Check whether this host can release `hold`, which protects backups after a data loss (a history break). A
    recovery must have resolved the loss, and this host must be allowed to release the hold.
    """
    state = found.new.state
    if not all(is_accepted(state, ledger.id_of(name), max_key_loss) for name in hold.backups):
        return False
    if hold.is_suspicion:
        first = hold.backups[0]
        held = next((backup.fingerprint() for backup in found.memory.remembered if backup.name == first), None)
        if not ends_suspicion(state, ledger.id_of(first), held, max_key_loss):
            return False
    return not any(ledger.is_new_host(found, name) for name in hold.backups)


def _release_recovered(ledger: Ledger, found: Compared, max_key_loss: float) -> None:
    """After a recovery, allow the backups whose data it preserved or explicitly discarded to expire, even though they
    were never compared with a later backup.

    The check is expensive, so it normally runs only for the first backup after a recovery. If the recovery discarded
    data, it also runs for later backups once a host from before the recovery has had its key revoked.
    """
    state = found.new.state
    recovery = state.recoveries[-1]
    is_first = all(state.recoveries_since(last.state) for last in found.memory.remembered[-1:])
    if not is_first and not (recovery.given_up and ledger.has_revoked_host(recovery)):
        return

    def is_released(name: str) -> bool:
        is_new_host = ledger.is_new_host(found, name)
        return is_released_by_recovery(state, ledger.id_of(name), max_key_loss, is_new_host=is_new_host)

    if names := [name for name in ledger.uncompared() if name != found.previous and is_released(name)]:
        ledger.release(names, ReleaseReason.RECOVERED, found.new)
