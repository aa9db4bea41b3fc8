"""Decides when a hold for a break ends without a person, and when an uncompared backup may expire, in every kind of place."""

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
    """End the holds whose data the new backup has. It must be stored. Raises the errors of the storage and of writing.

    etcd keeps its history in a deletion, so every later backup contains the held one. Such a hold waits for the very keys.
    """
    holds = ledger.open_holds()
    if any(hold.kind.is_deletion for hold in holds):
        settle_deletions(ledger.deletion_holds(), host, found.new, max_key_loss)
    else:
        host.deletions.keep_only(())
    if not found.comparison.series:
        return  # a backup that the host does not remember would get no hold if the data were lost again
    for hold in holds:
        if hold.kind.is_deletion:
            continue
        if hold.kind is BreakKind.CHANGES_LOST:  # etcd has never lacked the backup itself, but what came after it
            continue
        if names := list(_contained(hold, found, max_key_loss)):
            ledger.record_return(hold, names, found.new)


def apply_recoveries(ledger: Ledger, found: Compared, max_key_loss: float) -> None:
    """End the holds, and release the backups, about which a person has decided in a recovery. After an error, they stay."""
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
    """Release `older` if there is no break between it and `newer`. Raises the errors of the storage."""
    earlier = older.fingerprint()
    if earlier.keys is not None and find_break(newer.fingerprint(), earlier, "", max_key_loss) is None:
        ledger.release([older.name], reason, newer)


def _contained(hold: BreakHold, found: Compared, max_key_loss: float) -> Iterator[str]:
    """The backups of `hold` that the new one contains. A host answers only for those that it remembers."""
    remembered = found.memory.remembered
    for position, backup in enumerate(remembered):
        if backup.name not in hold.backups:
            continue
        held = backup.fingerprint()
        since = remembered[position + 1 :]
        # A spare machine remembers another host's backup, and has never lacked its data. Production may still lack it.
        if not backup.series and all(may_continue(later.fingerprint(), held) for later in since):
            continue
        if has_returned_to(found.new.state, held, (later.fingerprint() for later in since), max_key_loss):
            yield backup.name


def _is_decided(ledger: Ledger, hold: BreakHold, found: Compared, max_key_loss: float) -> bool:
    """Whether a recovery has decided about the break of `hold`, and this host may act on that."""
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
    """Release the uncompared backups that a recovery has compared or named. That reads much, so it waits for news."""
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
