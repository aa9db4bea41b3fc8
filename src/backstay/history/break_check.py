"""The sequence that keeps the last good backup after a loss. It runs around each new backup, in every kind of place.

    check = BreakCheck(ledger, host, max_key_loss)
    found = check.begin(new, ...)
    check.finish(found, store(found.comparison), now)

    recall    read what this host remembers, and finish the work of a killed run
    compare   look for a break between the last backup, with the archive after it, and the new one
    note      write the new fingerprint as pending
    hold      keep the backups before a break (`break_holds`)
    release   end the holds whose data is back (`releases`)
    remember  make the new backup the last one

The process may be killed at any point, so a backup is remembered last. The next run then finds a backup of its own that it does
not remember, and the pending fingerprint explains that. Without such an explanation, the host was reverted.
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
    """The check of one new backup. `host` is what this host remembers of its backups in the place of `ledger`."""

    ledger: Ledger
    host: LastBackups
    max_key_loss: float
    counts_elsewhere: CountsSince = lambda _: ()
    """The counts of keys in the other copies of the cluster."""
    compare_aside: Callable[[Compared], Break | None] = lambda _: None
    """Compares the stored backup with fingerprints that the host keeps outside of `host`. Returns the break that it has held."""
    lost_changes: Callable[[LastBackup, bool], str] = lambda *_: ""
    """Returns the evidence that etcd is missing changes that were archived after a backup, or an empty string.

    If its second argument is true, the loss counts only if users have written some of the archived keys.
    """
    fallback: LastBackup | None = None
    """The last backup while `host` has none, from a release that stored no fingerprints."""

    broken: Break | None = field(default=None, init=False)
    """The break to report."""
    findings: list[Finding] = field(default_factory=list, init=False)
    """What could not be stored."""

    def begin(self, new: LastBackup, *, seed: str, may_be_ahead: Callable[[LastBackup], bool]) -> Compared:
        """The steps before `new` is stored. `seed` is for a host's first series. Raises the errors of the storage.

        The last backup `may_be_ahead` without a loss if `new` is stale, or if it was completed while `new` was being read.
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
        """The steps after the backup was stored as `name`. Returns whether the host is ready for its next backup.

        A failure is only a finding, because the backup exists.
        """
        found = replace(found, new=replace(found.new, id=found.new.id or name, name=name, time=completed))
        if not self.ledger.holds_first and not self._try_to_hold(found):
            return False  # the host still remembers the backup before the break, so the next run tries again
        self._release(found)
        return self._remember(found)

    # --- recall ---

    def _recall(self, new: LastBackup) -> tuple[Compared, bool]:
        """`new` with the memory of the host, and whether the host may note it: an unfinished backup must stay pending."""
        memory = self.host.recall(self.ledger.own_backups_since)
        found = Compared(new=new, memory=memory, finished=memory.remembered)
        if memory.interrupted is None or memory.later is None or memory.later.comparison is None:
            return found, True
        backup = replace(memory.interrupted, state=memory.interrupted.fingerprint(), path=None)
        is_ready = self.finish(self._compare_again(backup, memory, memory.later.comparison), backup.name, backup.time)
        remembered = self.host.read() if is_ready else (*memory.remembered, backup)
        return replace(found, memory=Memory(remembered), interrupted=backup.name), is_ready

    def _compare_again(self, backup: LastBackup, memory: Memory, stored: Comparison) -> Compared:
        """What a killed run had found. Its backup has the outcome, but not the kind of the break."""
        found = self._compare(Compared(new=backup, memory=memory, comparison=stored), lambda _: False)
        if stored.outcome is ComparisonResult.REVERTED:
            return self._after_revert(found, stored.other)
        # If the archive has shown the break, a new lineage has begun. A deletion alone does not start one, but a recovery does.
        is_of_archive = any(
            not self._share_lineage(last, backup) and not backup.state.recoveries_since(last.state)
            for last in memory.remembered[-1:]
        )
        is_unexplained = found.broken is None or (found.broken.kind.is_deletion and is_of_archive)
        if stored.outcome is ComparisonResult.BREAK and is_unexplained:
            # Without a new lineage, the host had only its `fallback`.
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
        """Check for lost changes after the last backup, which etcd may still continue.

        That loss takes precedence over a mass deletion, whose hold would end as soon as the deleted keys are back.
        """
        if found.last is None or (found.broken is not None and not found.broken.kind.is_deletion):
            return found
        # A deletion is counted from the last regular backup, but the archive follows the newest one.
        last = found.memory.remembered[-1] if found.memory.remembered else found.last
        # Leaving an empty backup is no break. The member may have rejoined the cluster of an earlier backup, too.
        if found.has_left_history and not all(backup.fingerprint().is_empty for backup in found.memory.remembered):
            return found
        if found.new.state.recoveries_since(last.state):  # a person has chosen this state
            return found
        if found.new.state.encryption != last.state.encryption:  # every record has other bytes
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
        """Only a noted backup gets a number. Otherwise the next run would take it for the sign of a reverted host."""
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
        """Returns False if a break has remained without its hold."""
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
            with suppress(errors.BackstayError):  # the holds stay, and the next backup tries again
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
        """The backup that the host may forget. It keeps the one before a break, and the last one of each other lineage."""
        own = [backup for backup in found.memory.remembered if self._share_lineage(backup, found.new)]
        if any(backup is found.last for backup in own):
            return None if found.after_last else found.last
        continued = partial(continues_whole, found.new.state, max_key_loss=self.max_key_loss)
        return next((backup for backup in reversed(own) if continued(backup.fingerprint())), None)

    def _concurrent_backup(self, found: Compared) -> LastBackup | None:
        """The backup that another process of this host has remembered meanwhile."""
        known = {backup.id for backup in found.memory.remembered}
        return next((last for last in self.host.read()[-1:] if found.is_overtaken or last.id not in known), None)

    def _remember_newer(self, found: Compared, other: LastBackup) -> None:
        """Neither of two concurrent backups names the other, so the older one needs a release."""
        new = found.new
        if other.id == new.id:  # the other process has taken this run for a killed one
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
