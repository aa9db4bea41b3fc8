"""The steps around the commit of a backup that make its comparison with the last one durable (`history.proof`).

    begin    finish the backup of a killed run; compare; note the new fingerprint as pending
    commit   the manifest says what the comparison has found
    finish   hold the backup before a break; end the holds whose keys are back; remember the new one

The process may be killed at any point. The next run finds its own signature on a backup that it does not remember, and the pending
fingerprint explains that. Without such an explanation, the host was reverted.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime

from backstay import errors
from backstay.backups.create.continuity import (
    Continuity,
    CountsSince,
    after_revert,
    find_continuity,
    hold_before_break,
    hold_before_unremembered_fall,
    is_left_to_witness,
    read_memory,
    recorded_counts,
    release_recovered,
    release_settled_breaks,
)
from backstay.backups.create.host_state import WriterState
from backstay.backups.create.restored_keys import RepositoryDeletionHolds
from backstay.errors.findings import Finding, Severity, declare
from backstay.formats.break_kind import BreakKind
from backstay.formats.comparison import NOT_COMPARED, Comparison, Outcome
from backstay.history.breaks import Break, find_break
from backstay.history.findings import BACKUP_UNCOMPARED
from backstay.history.holds import HISTORY_BREAK, settle_deletions
from backstay.history.key_loss import KeyCount
from backstay.history.last_backups import LastBackup, Memory
from backstay.repository.lineage.catalogue import read_catalogue, read_manifest
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.releases import Release, put_release
from backstay.repository.points.writer_state import WriterMemory
from backstay.repository.repository import Entropy, Repository
from backstay.repository.retention.break_holds import open_breaks, put_break_hold
from backstay.runtime.clock import Clock

BACKUP_NOT_REMEMBERED = declare(
    "backup-not-remembered",
    Severity.WARNING,
    "The backup is complete, but this host could not update its state directory. So the next backup may store all data again, "
    "instead of only the changes.",
    "make room on the disk of the state directory, or allow this user to write to that directory",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Compared:
    """A backup that is about to be committed. `comparison` is for its manifest, and has no series if the host cannot note it."""

    new: LastBackup
    memory: Memory
    continuity: Continuity
    comparison: Comparison
    adopted_lineage: str = ""
    """The lineage of the backup of a killed run, which the new one follows."""


class Comparer:
    """Compares one backup of `cluster`. Afterwards `findings` has what could not be stored, and `broken` the break to report."""

    def __init__(
        self,
        repository: Repository,
        state: WriterState,
        cluster: str,
        max_key_loss: float,
        clock: Clock,
        entropy: Entropy,
        counts_elsewhere: CountsSince,
    ) -> None:
        self._counts_elsewhere = counts_elsewhere
        self._repository, self._state, self._cluster = repository, state, cluster
        self._max_key_loss, self._clock, self._entropy = max_key_loss, clock, entropy
        self._last_backups = state.last_backups(cluster)
        self.findings: list[Finding] = []
        self.broken: Break | None = None

    def begin(self, new: LastBackup, written: WriterMemory | None, began: datetime) -> Compared:
        """Compare `new`, which has no id yet, and whose reading `began` at that time. Raises the errors of the storage."""
        memory = read_memory(self._repository, self._state, self._cluster)
        adopted_lineage, can_remember = "", True
        if memory.later is not None and memory.interrupted is not None:
            adopted_lineage = memory.later.lineage
            interrupted = replace(memory.interrupted, state=memory.interrupted.fingerprint(), path=None)
            can_remember = self._finish_interrupted(interrupted, memory, written)
            memory = Memory(self._last_backups.read() if can_remember else (*memory.remembered, interrupted))
        forgotten = "" if memory.forgotten is None else memory.forgotten.id
        continuity = self._continuity(new, memory, written, forgotten, (began, self._clock.now()))
        seed = f"{self._state.directory} {new.time}"
        comparison = memory.comparison(continuity.previous, is_break=continuity.broken is not None, seed=seed)
        new = replace(new, series=comparison.series, number=comparison.number)
        if continuity.is_overtaken or not can_remember or not self._note_pending(new):
            comparison = NOT_COMPARED
        return Compared(
            new=new, memory=memory, continuity=continuity, comparison=comparison, adopted_lineage=adopted_lineage
        )

    def finish(self, compared: Compared, manifest: Manifest) -> None:
        """Update the holds, and remember the backup. A failure is only a finding, because the backup exists."""
        self._finish(compared, manifest, self._clock.now())

    def _continuity(
        self,
        new: LastBackup,
        memory: Memory,
        written: WriterMemory | None,
        forgotten: str,
        reading: tuple[datetime, datetime],
    ) -> Continuity:
        def counts_since(time: datetime) -> Iterator[KeyCount]:
            yield from recorded_counts(self._repository, self._state, self._cluster, time)
            yield from self._last_backups.counts_elsewhere(new.state, time)
            yield from self._counts_elsewhere(time)

        continuity = find_continuity(
            new.state,
            memory.remembered,
            written,
            scope=f"{self._repository.id} {self._cluster}",
            cluster_id=new.cluster_id,
            max_key_loss=self._max_key_loss,
            reading=reading,
            counts_since=counts_since,
        )
        return after_revert(continuity, new.state, forgotten, self._max_key_loss) if forgotten else continuity

    def _note_pending(self, new: LastBackup) -> bool:
        try:
            self._last_backups.begin(new)
        except errors.BackstayError as problem:
            self.findings.append(BACKUP_NOT_REMEMBERED.at(self._cluster, str(problem)))
            return False
        return True

    def _finish_interrupted(self, backup: LastBackup, memory: Memory, written: WriterMemory | None) -> bool:
        lineage, _, sequence = backup.id.partition("-")
        manifest = read_manifest(self._repository, lineage, int(sequence), None)
        found = manifest.comparison
        assert found is not None
        forgotten = found.other if found.outcome is Outcome.REVERTED else ""
        continuity = self._continuity(backup, memory, written, forgotten, (backup.time, backup.time))
        if found.outcome is Outcome.BREAK and continuity.broken is None:  # the host had only the index of a 0.3.0
            broken = Break(BreakKind.OTHER_HISTORY, f"the backup {backup.id} has found that")
            continuity = replace(continuity, previous=found.other, broken=broken)
        compared = Compared(new=backup, memory=memory, continuity=continuity, comparison=found)
        return self._finish(compared, manifest, backup.time)

    def _finish(self, compared: Compared, manifest: Manifest, completed: datetime) -> bool:
        """Returns whether the host is ready for its next backup."""
        repository, state, continuity = self._repository, self._state, compared.continuity
        new = replace(compared.new, id=manifest.id, name=manifest.id, time=completed)
        now, limit, entropy = self._clock.now(), self._max_key_loss, self._entropy
        release_settled_breaks(
            repository, continuity, new.state, state, cluster=new.cluster, max_key_loss=limit, now=now, entropy=entropy
        )
        known = compared.memory.remembered[-1:]
        is_first = all(new.state.recoveries_since(last.state) for last in known)
        if new.state.recoveries and (is_first or _waits_for_revoked_host(repository, new)):
            release_recovered(repository, new, state.signing_key(), max_key_loss=limit, entropy=entropy)
        try:
            if (
                continuity.broken is not None
                and not is_left_to_witness(repository, continuity, new, limit)
                and hold_before_break(repository, continuity, manifest, state.signing_key(), now=now, entropy=entropy)
            ):
                self.broken = continuity.broken
        except errors.BackstayError as problem:
            self.broken = continuity.broken
            evidence = (
                f"after this backup, {self.broken}; it could not be held, and the next backup tries again: {problem}"
            )
            self.findings.append(HISTORY_BREAK.at(continuity.previous, evidence))
            return False
        is_unchecked = compared.memory.is_outdated and continuity.broken is None and not continuity.is_overtaken
        if not continuity.previous or is_unchecked:
            self._compare_counts(new)
        if not continuity.is_overtaken:
            with suppress(errors.BackstayError):  # the hold stays, and the next backup tries again
                holds = RepositoryDeletionHolds(repository, state, new.cluster, entropy)
                settle_deletions(holds, state.last_backups(new.cluster), new, limit)
        state.keep_holds(repository)
        try:
            if not known:
                self._compare_left(new)
            self._remember(compared, new, manifest.lineage)
        except errors.BackstayError as problem:
            self.findings.append(BACKUP_NOT_REMEMBERED.at(new.id, str(problem)))
            return False
        return True

    def _compare_counts(self, new: LastBackup) -> None:
        try:
            self.broken = hold_before_unremembered_fall(
                self._repository, new, self._state.signing_key(), max_key_loss=self._max_key_loss, entropy=self._entropy
            )
        except errors.BackstayError as problem:
            self.findings.append(
                BACKUP_UNCOMPARED.at(new.id, f"it was not compared with the backup before it: {problem}")
            )

    def _remember(self, compared: Compared, new: LastBackup, lineage: str) -> None:
        continued = compared.continuity.continued
        known = {backup.id for backup in compared.memory.remembered}
        for other in self._last_backups.read()[-1:]:
            if other.id == new.id:  # another process of this host has taken this run for a killed one
                return
            if other.id not in known or compared.continuity.is_overtaken:
                if self._compare_concurrent(new, other) is new:
                    return
                continued = other
        # The last backup of each lineage stays known, so that `recover` needs no key to compare with it.
        if continued is not None and not continued.id.startswith(lineage):
            continued = None
        if compared.comparison.series:
            self._last_backups.add(new, continued)

    def _compare_concurrent(self, new: LastBackup, other: LastBackup) -> LastBackup:
        """Two processes of this host have made backups at once, so neither manifest names the other. Returns the older one."""
        older, newer = (new, other) if new.state.revision < other.state.revision else (other, new)
        self._release_if_continued(older, newer)
        return older

    def _compare_left(self, first: LastBackup) -> None:
        """The first backup of a host may continue the last one of an earlier host, although nothing else connects them."""
        left = self._state.left_by_other_host(self._cluster)
        for backup in left.read():
            self._release_if_continued(backup, first)
            if first.is_of_same_etcd(backup) and not first.state.recoveries_since(backup.state):
                self._hold_if_broken(backup, first)
        left.clear()

    def _hold_if_broken(self, older: LastBackup, newer: LastBackup) -> None:
        """A fall in the number of keys is left to `history.retained`, which knows the backups between the two."""
        broken = find_break(newer.fingerprint(), older.fingerprint(), older.id, self._max_key_loss)
        if broken is None or broken.kind.is_deletion or open_breaks(self._repository, self._cluster):
            return
        if points := [point for point in read_catalogue(self._repository).points if point.id == older.id]:
            key = self._state.signing_key()
            put_break_hold(self._repository, points, broken.kind, key, now=newer.time, entropy=self._entropy)
            self.broken = broken

    def _release_if_continued(self, older: LastBackup, newer: LastBackup) -> None:
        earlier = older.fingerprint()
        if earlier.keys is not None and find_break(newer.fingerprint(), earlier, "", self._max_key_loss) is None:
            release = Release(self._clock.now(), (older.id,), compared_with=newer.id)
            put_release(self._repository, release, self._state.signing_key(), self._entropy)


def _waits_for_revoked_host(repository: Repository, new: LastBackup) -> bool:
    """Whether the last recovery may have given up the last backup of a host that a person has declared lost since."""
    last = new.state.recoveries[-1]
    ends = (writer.revoked for writer in repository.trust.writers if writer.revoked is not None)
    return bool(last.given_up) and any(not end.keys().isdisjoint(last.lineages) for end in ends)
