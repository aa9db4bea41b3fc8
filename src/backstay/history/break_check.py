"""Detects data loss (a history break) during each backup and protects the last good backup, for any type of
destination.

    check = BreakCheck(ledger, host, max_key_loss)
    found = check.begin(new, ...)
    check.finish(found, store(found.comparison), now)

    recall    load this host's record of its backups, and complete any interrupted check
    compare   compare the new backup with the last backup and the changes archived since
    note      save the new fingerprint as pending
    hold      put the backups before a history break on hold (`break_holds`)
    release   release the holds whose data has been restored (`releases`)
    remember  record the new backup as this host's last backup

The process can be killed at any point, so the backup is recorded last. After an interruption, the next run finds an
unrecorded backup from this host together with a matching pending fingerprint. An unrecorded backup without a pending
fingerprint means that the host was rolled back.
"""

import logging
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import partial

from backstay import errors
from backstay.errors.findings import Finding
from backstay.findings.backup_contents import BACKUP_NOT_REMEMBERED, BACKUP_UNCOMPARED, HISTORY_BREAK
from backstay.formats.break_kind import BreakKind
from backstay.formats.comparison import Comparison, ComparisonResult
from backstay.history.break_holds import hold_before_break
from backstay.history.breaks import Break, continues_whole, revert_break
from backstay.history.fingerprint import Fingerprint
from backstay.history.key_loss import CountsSince, KeyCount
from backstay.history.last_backups import LastBackup, LastBackups, Memory, break_after_last
from backstay.history.ledger import Compared, Ledger, ReleaseReason
from backstay.history.relation import Relation, compare, may_continue
from backstay.history.releases import end_settled_holds, release_if_continued

_log = logging.getLogger(__name__)


@dataclass
class BreakCheck:
    """The check that determines, for one new backup, whether etcd has lost data.

    `ledger` gives access to the backups and retention holds at the destination. `host` is this host's local record of
    the backups that it has stored there.
    """

    ledger: Ledger
    host: LastBackups
    max_key_loss: float
    counts_elsewhere: CountsSince = lambda _: ()
    """A callback that returns the key counts of the cluster's backups in other destinations."""
    compare_aside: Callable[[Compared], Break | None] = lambda _: None
    """A callback that checks the new backup for data loss against backups that this host has no record of, such as the
    last backup of an earlier host. If the callback finds a loss and places a retention hold, it returns the evidence.
    """
    lost_changes: Callable[[LastBackup, bool], str] = lambda *_: ""
    """A callback that checks whether etcd has lost changes that were archived after the given backup. It returns the
    evidence, or an empty string if there is none.

    Pass True as the second argument to report a loss only if the archived changes include user keys.
    """
    fallback: LastBackup | None = None
    """The last backup taken by an older backstay release that did not store fingerprints (revisions and record hashes).
    The new backup is compared with it if this host has no record of any other backup.
    """

    broken: Break | None = field(default=None, init=False)
    """The history break to report, if any."""
    findings: list[Finding] = field(default_factory=list, init=False)
    """Findings about fingerprints and retention holds that could not be saved."""

    def begin(self, new: LastBackup, *, seed: str, may_be_ahead: Callable[[LastBackup], bool]) -> Compared:
        """Start the data loss check. Call this before the `new` backup is stored. Storage errors are propagated.

        `seed` is used to derive the ID of the host's first series of backups.

        A new backup that is behind the previous one normally indicates data loss. The `may_be_ahead` callback detects
        two harmless causes: the new backup contains stale data, or the previous backup completed while the new one was
        being read.
        """
        found, is_ready = self._recall(new)
        found = self._compare(found, may_be_ahead)
        found = self._compare_with_archive(found)
        if is_ready and not found.is_overtaken:
            found = self._note(found, seed)
        if self.ledger.holds_first:
            self._hold(found)
        return found

    def finish(self, found: Compared, name: str, completed: datetime) -> bool:
        """Complete the data loss check after the backup has been stored as `name`. Return whether the host is ready for
        its next backup.

        The backup itself has succeeded at this point. A failure to place a retention hold, or to record the backup
        locally, is therefore reported as a finding instead of being raised.
        """
        found = replace(found, new=replace(found.new, id=found.new.id or name, name=name, time=completed))
        if not self.ledger.holds_first and not self._try_to_hold(found):
            # The hold could not be stored, so do not record the new backup as the last one. The next run then compares
            # with the backup from before the data loss again, and retries the hold.
            return False
        self._release(found)
        return self._remember(found)

    # --- recall ---

    def _recall(self, new: LastBackup) -> tuple[Compared, bool]:
        """Load this host's record of its earlier backups, and complete any data loss check that was interrupted.

        Return the initial comparison result for the backup `new`, and whether that backup may be recorded as pending
        (awaiting its check). Only one backup can be pending, so the second value is False if the interrupted check
        could not be completed.
        """
        memory = self.host.recall(self.ledger.own_backups_since)
        found = Compared(new=new, memory=memory, finished=memory.remembered)
        if memory.interrupted is None or memory.later is None or memory.later.comparison is None:
            return found, True
        backup = replace(memory.interrupted, state=memory.interrupted.fingerprint(), path=None)
        is_ready = self.finish(self._compare_again(backup, memory, memory.later.comparison), backup.name, backup.time)
        remembered = self.host.read() if is_ready else (*memory.remembered, backup)
        return replace(found, memory=Memory(remembered), interrupted=backup.name), is_ready

    def _compare_again(self, backup: LastBackup, memory: Memory, stored: Comparison) -> Compared:
        """Reconstruct the result of a data loss check that was interrupted. The backup's metadata records the outcome
        of the check but not the kind of loss, so the comparison has to be repeated.
        """
        found = self._compare(Compared(new=backup, memory=memory, comparison=stored), lambda _: False)
        if stored.outcome is ComparisonResult.REVERTED:
            return self._after_revert(found, stored.other)
        # Work out whether the interrupted check found that archived changes were lost. Such a loss makes the backup
        # start a new lineage (chain of backups), whereas a mass deletion does not. A recovery also starts a new
        # lineage, so rule that out.
        is_of_archive = any(
            not self._share_lineage(last, backup) and not backup.state.recoveries_since(last.state)
            for last in memory.remembered[-1:]
        )
        is_unexplained = found.broken is None or (found.broken.kind.is_deletion and is_of_archive)
        if stored.outcome is ComparisonResult.BREAK and is_unexplained:
            # If no archived changes were lost, the interrupted check must have detected the loss by comparing with a
            # backup from an older backstay release (`fallback`).
            kind = BreakKind.CHANGES_LOST if is_of_archive else BreakKind.OTHER_HISTORY
            broken = Break(kind, f"detected by backup {backup.name}")
            return replace(found, previous=stored.other, broken=broken, after_last=broken)
        return found

    # --- compare ---

    def _compare(self, found: Compared, may_be_ahead: Callable[[LastBackup], bool]) -> Compared:
        found = self._compare_with_last(found, may_be_ahead)
        forgotten = found.memory.forgotten
        return found if forgotten is None else self._after_revert(found, forgotten.id)

    def _compare_with_last(self, found: Compared, may_be_ahead: Callable[[LastBackup], bool]) -> Compared:
        new = found.new
        remembered = found.memory.remembered
        known = remembered or ([self.fallback] if self.fallback else [])
        if not known:
            return found
        before = known[-1].fingerprint()
        if remembered and may_be_ahead(known[-1]) and compare(new.state, before) is Relation.BEHIND:
            return replace(found, previous=known[-1].name, is_overtaken=True)
        counts_since = partial(self._counts_since, new.state)
        last, broken = break_after_last(new.state, known, before, self.max_key_loss, counts_since)
        _log.info("revision %d after the backup %s: %s", new.state.revision, last.name, broken or "no history break")
        has_left = broken.has_left_history if broken else before.is_empty and not may_continue(new.state, before)
        return replace(
            found,
            last=last,
            after_last=broken,
            previous=last.name,
            broken=broken,
            was_empty=before.is_empty,
            has_left_history=has_left,
        )

    def _compare_with_archive(self, found: Compared) -> Compared:
        """Check whether etcd has lost changes that were archived after the last backup. This can happen even if etcd
        still matches the backup itself.

        Lost changes take precedence over a mass deletion. If the deletion were reported instead, the backup would lose
        its protection from expiry once the deleted keys were restored.
        """
        if found.last is None or (found.broken is not None and not found.broken.kind.is_deletion):
            return found
        # The change archive continues from the most recent backup, even an extra (unscheduled) one. Do not rely on
        # `found.last`, which may be an older regular backup that was chosen as the baseline for counting deleted keys.
        last = found.memory.remembered[-1] if found.memory.remembered else found.last
        # If the last backup was empty, a change of revision history does not always mean data loss. The member may have
        # rejoined its original cluster, whose data is in an earlier backup.
        if found.has_left_history and not all(backup.fingerprint().is_empty for backup in found.memory.remembered):
            return found
        if found.new.state.recoveries_since(last.state):  # An operator chose this data in a recovery.
            return found
        # A change of encryption alters the bytes of every record.
        if found.new.state.encryption != last.state.encryption:
            return found
        if not (evidence := self.lost_changes(last, found.has_left_history)):
            return found
        broken = Break(BreakKind.CHANGES_LOST, evidence)
        _log.info("after the backup %s: %s", last.name, broken)
        return replace(found, last=last, previous=last.name, broken=broken, after_last=broken, has_left_history=True)

    def _after_revert(self, found: Compared, forgotten: str) -> Compared:
        broken = revert_break(found.new.state, self.ledger.id_of(forgotten), forgotten, self.max_key_loss)
        return replace(found, previous=forgotten, broken=broken, is_overtaken=False)

    def _counts_since(self, state: Fingerprint, time: datetime) -> Iterator[KeyCount]:
        yield from self.ledger.counts_since(time)
        yield from self.host.counts_elsewhere(state, time)
        yield from self.counts_elsewhere(time)

    # --- note ---

    def _note(self, found: Compared, seed: str) -> Compared:
        """Record the new backup's fingerprint as pending in this host's local state, and give the backup the next
        number in the host's series.

        If saving fails, the backup is left unnumbered. Otherwise, the next run would find a numbered backup that is
        missing from the local state, and would conclude that the host was rolled back.
        """
        comparison = found.memory.comparison(found.previous, is_break=found.broken is not None, seed=seed)
        new = replace(found.new, series=comparison.series, number=comparison.number)
        try:
            self.host.begin(new)
        except errors.BackstayError as problem:
            self.findings.append(BACKUP_NOT_REMEMBERED.at(new.cluster, str(problem)))
            return found
        return replace(found, new=new, comparison=comparison)

    # --- hold ---

    def _hold(self, found: Compared) -> None:
        self.broken = hold_before_break(self.ledger, found, self.max_key_loss) or self.broken

    def _try_to_hold(self, found: Compared) -> bool:
        """Protect the backups from before any detected data loss by placing retention holds. Return False if the hold
        for `found.broken` could not be stored.
        """
        try:
            self._hold(found)
        except errors.BackstayError as problem:
            self.findings.append(_unheld_finding(found, problem))
            self.broken = found.broken or self.broken
            return found.broken is None
        return True

    # --- release ---

    def _release(self, found: Compared) -> None:
        if not found.is_overtaken:
            with suppress(errors.BackstayError):  # On failure the holds remain, and the next backup retries.
                end_settled_holds(self.ledger, self.host, found, self.max_key_loss)

    # --- remember ---

    def _remember(self, found: Compared) -> bool:
        try:
            self.broken = self.compare_aside(found) or self.broken
            if other := self._concurrent_backup(found):
                self._remember_newer(found, other)
            elif found.comparison.series:
                self.host.add(found.new, self._superseded(found))
        except errors.BackstayError as problem:
            self.findings.append(BACKUP_NOT_REMEMBERED.at(found.new.name, str(problem)))
            return False
        return True

    def _superseded(self, found: Compared) -> LastBackup | None:
        """Return the backup that the new backup replaces in this host's local record, or None.

        A backup is not replaced if etcd may have lost data after it was taken (a history break), or if it belongs to a
        different chain of backups (lineage) from the new one.
        """
        own = [backup for backup in found.memory.remembered if self._share_lineage(backup, found.new)]
        if any(backup is found.last for backup in own):
            return None if found.after_last else found.last
        continued = partial(continues_whole, found.new.state, max_key_loss=self.max_key_loss)
        return next((backup for backup in reversed(own) if continued(backup.fingerprint())), None)

    def _concurrent_backup(self, found: Compared) -> LastBackup | None:
        """Return the backup that another process on this host recorded while this one was running, or None. If the last
        recorded backup is already known to be ahead of the new one (`found.is_overtaken`), return that backup.
        """
        known = {backup.id for backup in found.memory.remembered}
        return next((last for last in self.host.read()[-1:] if found.is_overtaken or last.id not in known), None)

    def _remember_newer(self, found: Compared, other: LastBackup) -> None:
        """Record the newer of two backups that ran concurrently.

        A backup can expire only after it has been compared with a later one to check for data loss. Neither run
        compared these two backups, so compare them here and allow the older one to expire if no data was lost.
        """
        new = found.new
        # `other` is this same backup. Another process assumed that this run had been killed, and recorded the backup
        # for it.
        if other.id == new.id:
            return
        if new.state.revision < other.state.revision:
            release_if_continued(self.ledger, new, other, self.max_key_loss, ReleaseReason.OVERTAKEN)
            return
        release_if_continued(self.ledger, other, new, self.max_key_loss)
        if found.comparison.series:
            self.host.add(new, other if self._share_lineage(other, new) else None)

    def _share_lineage(self, one: LastBackup, other: LastBackup) -> bool:
        return self.ledger.lineage_of(one.name) == self.ledger.lineage_of(other.name)


def _unheld_finding(found: Compared, problem: errors.BackstayError) -> Finding:
    if found.broken is None:
        return BACKUP_UNCOMPARED.at(found.new.name, f"it was not compared with the previous backup: {problem}")
    evidence = (
        f"after this backup was taken, {found.broken}. backstay could not place a hold on the backup to protect it "
        f"from deletion, and will retry during the next run: {problem}"
    )
    return HISTORY_BREAK.at(found.previous, evidence)
