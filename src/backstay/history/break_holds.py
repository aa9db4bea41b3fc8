"""Decides which backups to protect with a retention hold when etcd appears to have lost data (a history break). This
works for any type of destination. Storage errors are propagated.

Every host detects the same loss during its next backup. Normally only the first host places a hold, so that the
operator has to decide only once.
"""

from contextlib import suppress

from backstay.errors.findings import Finding
from backstay.findings.backup_contents import HISTORY_BREAK
from backstay.formats.break_kind import BreakKind
from backstay.formats.comparison import ComparisonResult
from backstay.history.chain import has_witness
from backstay.history.fingerprint import Fingerprint
from backstay.history.last_backups import LastBackups
from backstay.history.proof import StoredBackup, before_breaks
from backstay.repository.lineage.catalogue import DAMAGE
lazy from backstay.history.breaks import Break, find_break, find_fall, is_accepted
lazy from backstay.history.ledger import Compared, KnownBreaks, Ledger
lazy from backstay.history.releases import apply_recoveries

_AFTER_UNHELD_BREAK = (
    "to recover the data, run `sudo backstay recover` on an etcd host. If the change was intentional, take a new "
    "backup and then remove the hold that protects the previous backup from deletion"
)


def hold_before_break(ledger: Ledger, found: Compared, max_key_loss: float) -> Break | None:
    """Protect the backups from before a history break (evidence that etcd has lost data) by placing a retention hold on
    them.

    Return the break so that it can be reported. Return None if there is no break, if an operator has already accepted
    it, or if the check is left to another host.
    """
    # First lift the holds that recoveries have resolved. If such a hold were still in place, a new data loss could be
    # mistaken for one that has already been reported.
    apply_recoveries(ledger, found, max_key_loss)
    if found.broken is None:
        return _hold_unremembered(ledger, found, max_key_loss)
    if found.broken.kind is BreakKind.REVERTED and _is_left_to_witness(ledger, found, max_key_loss):
        return None
    known = ledger.known_breaks()
    # The first backup in the hold determines the reported date of the loss. Backups that need a hold again because a
    # recovery was rolled back must not affect that date, so list them last.
    names = [*_unreported(ledger, found, found.broken, known), *_rolled_back(ledger, found, known)]
    if names:
        ledger.hold(names, found.broken, found)
    return found.broken if names or found.previous not in ledger.accepted() else None


def unheld_findings(ledger: Ledger, host: LastBackups, place: str) -> list[Finding]:
    """Return a finding if a backup should be protected by a retention hold but is not yet. This host's next backup run
    will place the hold.

    A hold can be missing because the host was rolled back, or because a backup run was killed before it could store the
    hold.
    """
    memory = host.recall(ledger.own_backups_since)
    if memory.later is None or (stored := memory.later.comparison) is None:
        return []
    is_forgotten = memory.forgotten is not None
    if is_forgotten:
        previous = memory.later.id
        why = BreakKind.REVERTED.description
    elif stored.outcome in (ComparisonResult.BREAK, ComparisonResult.REVERTED) and not ledger.holds_first:
        previous = stored.other
        why = f"backup {memory.later.id} detected a history break"
    else:
        return []
    with suppress(*DAMAGE):
        if previous in _reported(ledger.known_breaks(), is_reverted=is_forgotten):
            return []
        if any(previous in hold.backups[:1] for hold in ledger.open_holds()):
            return []
        is_reverted = is_forgotten or stored.outcome is ComparisonResult.REVERTED
        if is_reverted and any(
            has_witness(ledger.backups(), previous, last.members) for last in memory.remembered[-1:]
        ):
            return []
    evidence = (
        f"after backup {previous} was taken, {why}; the next backup run will put that backup on hold to protect it "
        "from deletion"
    )
    return [HISTORY_BREAK.at(place, evidence, remedy=_AFTER_UNHELD_BREAK)]


def _unreported(ledger: Ledger, found: Compared, broken: Break, known: KnownBreaks) -> list[str]:
    """Return the backups to put on hold: the last ones that still contain the data that etcd has lost.

    Another host or an interrupted run may already have reported the loss. In that case, return only later backups whose
    data is also lost and has not been reported yet.
    """
    copies = ledger.last_copies(found)
    reported = _reported(known, is_reverted=broken.kind is BreakKind.REVERTED)
    if found.previous not in reported:
        is_held = any(copy.name in known.still_held for copy in copies)
        return [] if is_held else [copy.name for copy in copies]
    # The loss after the previous backup has already been reported. If etcd's history has diverged, however, the data in
    # later backups is lost too.
    if broken.has_left_history:
        return [copy.name for copy in copies if copy.is_later and copy.name not in reported]
    return []


def _reported(known: KnownBreaks, *, is_reverted: bool) -> set[str]:
    """Return the backups after which a history break has already been detected, resolved or not, and those explicitly
    allowed to expire.
    """
    # A hold normally also counts as a report for the backups that lead up to the held one. If this host was rolled
    # back, however, the other hosts have not seen the backups that are missing from its record. In that case, count
    # only the backups that were actually put on hold.
    held = known.ever_held if is_reverted else before_breaks(known.backups, known.ever_held)
    return {*known.given_up, *held}


def _rolled_back(ledger: Ledger, found: Compared, known: KnownBreaks) -> list[str]:
    """Return the backups that need a retention hold again. A recovery lifted their holds, but that recovery has since
    been rolled back.
    """
    if found.last is None or not (undone := found.last.state.recoveries_since(found.new.state)):
        return []
    return [name for name in ledger.released_by(undone, found) if name not in known.still_held]


def _is_left_to_witness(ledger: Ledger, found: Compared, max_key_loss: float) -> bool:
    """Check whether this host can leave the data loss check to another host. This applies when this host has been
    rolled back to an earlier state and the other host has taken a later backup.
    """
    state = found.new.state

    def is_ahead(witness: StoredBackup) -> bool:
        if (measures := ledger.measures(witness)) is None:
            return True
        if measures.revision is not None:
            return measures.revision > state.revision
        return find_fall(state, measures.keys, max_key_loss) is not None

    return has_witness(ledger.backups(), found.previous, found.new.members, is_ahead)


def _hold_unremembered(ledger: Ledger, found: Compared, max_key_loss: float) -> Break | None:
    """Check for data loss when this host has no fingerprint of the previous backup to compare with. That backup's
    unencrypted metadata is used instead. If the metadata indicates a history break, the backup may be put on hold.
    """
    if found.is_overtaken or (found.previous and not found.memory.is_outdated):
        return None
    last = ledger.backup_before(found.new)
    if last is None or last.id == found.previous:
        return None
    if broken := _break_by_measures(ledger, found, last, max_key_loss):
        ledger.hold([last.id], broken, found)
    return broken


def _break_by_measures(ledger: Ledger, found: Compared, last: StoredBackup, max_key_loss: float) -> Break | None:
    state = found.new.state
    if is_accepted(state, ledger.id_of(last.id), max_key_loss) or (measures := ledger.measures(last)) is None:
        return None
    if not found.previous and measures.revision is not None and state.revision < measures.revision:
        return find_break(state, Fingerprint(revision=measures.revision), "", max_key_loss)
    # A backup is normally retained until a later backup has been compared with it, so it does not need a hold. The
    # exception is a backup that was itself taken without a comparison, because there was no earlier backup to compare
    # it with.
    needs_hold = last.comparison is not None and last.comparison.outcome is ComparisonResult.NOT_COMPARED
    return find_fall(state, measures.keys, max_key_loss) if needs_hold else None
