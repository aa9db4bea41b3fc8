"""Decides when a hold for a history break is released automatically, and when a backup that was never compared may expire."""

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
    """Release the holds whose data is contained in the new backup, which must already be stored. Storage and write
    errors are propagated.

    A deletion does not change etcd's history, so every later backup descends from the held one. A hold for a deletion
    is therefore kept until the deleted keys themselves are restored.
    """
    holds = ledger.open_holds()
    if any(hold.kind.is_deletion for hold in holds):
        settle_deletions(ledger.deletion_holds(), host, found.new, max_key_loss)
    else:
        host.deletions.keep_only(())
    if not found.comparison.series:
        return  # This backup is not recorded locally, so it would not be put on hold if the data were lost again.
    for hold in holds:
        if hold.kind.is_deletion:
            continue
        # etcd lost only the changes made after the backup, so containing the backup does not resolve the hold.
        if hold.kind is BreakKind.CHANGES_LOST:
            continue
        if names := list(_contained(hold, found, max_key_loss)):
            ledger.record_return(hold, names, found.new)


def apply_recoveries(ledger: Ledger, found: Compared, max_key_loss: float) -> None:
    """Release the holds and backups that an operator has resolved through a recovery. If an error occurs, they are left
    in place.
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
    """Allow `older` to expire if its keys are known and there is no history break between it and `newer`. Storage
    errors are propagated.
    """
    earlier = older.fingerprint()
    if earlier.keys is not None and find_break(newer.fingerprint(), earlier, "", max_key_loss) is None:
        ledger.release([older.name], reason, newer)


def _contained(hold: BreakHold, found: Compared, max_key_loss: float) -> Iterator[str]:
    """Yield the backups in `hold` whose data the new backup contains. Only backups that this host has a record of are
    considered.
    """
    remembered = found.memory.remembered
    for position, backup in enumerate(remembered):
        if backup.name not in hold.backups:
            continue
        held = backup.fingerprint()
        since = remembered[position + 1 :]
        # A spare machine may have inherited another host's backup and never lost its data, while production is still
        # missing it.
        if not backup.series and all(may_continue(later.fingerprint(), held) for later in since):
            continue
        if has_returned_to(found.new.state, held, (later.fingerprint() for later in since), max_key_loss):
            yield backup.name


def _is_decided(ledger: Ledger, hold: BreakHold, found: Compared, max_key_loss: float) -> bool:
    """Check whether a recovery has resolved the history break for `hold`, and whether this host is allowed to release the hold."""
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
    """Release the uncompared backups whose data a recovery preserved or explicitly discarded.

    This is expensive, so it normally runs only for the first backup after a recovery. It also runs for later backups if
    the recovery discarded data and one of the earlier hosts has been revoked.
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
