"""Preserve the data from before a deletion by taking one extra backup, coordinated across hosts (decision 0099).

1. Check whether the change archive has the data. If so, no backup is needed, except after a mass deletion, where it is
   the backup that triggers the warning.
2. Check whether an extra backup from another host or from `kube restore` has the data.
3. Skip the deletions for which the quota of extra backups is used up.
4. If another host has already claimed the backup, wait until the next run.
5. Read the cluster once and write to all repositories. Plain-file destinations are only a fallback because they store
   full snapshots.

Extra backups are not recorded in the run journal, so they do not affect the backup schedule.
"""

import logging
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial

from backstay import errors
from backstay.backups.agent.destination import ExtraBackup, Stored
from backstay.backups.agent.objectives import Promised
from backstay.backups.agent.repository_destination import OpenRepositoryCopy, RepositoryCopy
from backstay.backups.agent.scheduler import CopyOutcome
from backstay.backups.deletions.scanner import DeletionWatch
from backstay.policy.retention.policy import DAY, EXTRA_KEPT
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import read_catalogue, readable_facts
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.turns import ArchivedRange, TurnNotes
from backstay.repository.repository import Repository
from backstay.runtime.clock import Clock
from backstay.runtime.workers import Workers, outcome
from backstay.telemetry.log import describe_failure
lazy from backstay.backups.agent.deletion_claims import claim_extra_backup, claim_notices
lazy from backstay.backups.agent.plain_destination import OpenPlainCopy, PlainCopy
lazy from backstay.backups.create.live_snapshot import ReadCluster
lazy from backstay.backups.deletions.log import MANY_KEYS, Deletion, SavedState, as_time
lazy from backstay.policy.deletions import is_within_allowance, of_last_day
lazy from backstay.repository.archive.chains import checked_batch
lazy from backstay.repository.archive.reader import ArchiveReader

# Use type aliases so that the dataclass does not trigger these lazy imports when it evaluates its annotations.
type _Copies = Mapping[str, RepositoryCopy | PlainCopy]
type _OpenSource = Callable[[], AbstractContextManager[ReadCluster]]

_log = logging.getLogger(__name__)

_MAX_WAIT = timedelta(seconds=100)
"""How long to wait for another host or the change archive to save the data. Checks run every two minutes, so the wait
ends before etcd compacts the revision history.
"""
_SAME_RUN_WINDOW = timedelta(seconds=10)
"""If another host starts a backup within this time after this host detects a deletion, both hosts are assumed to have
seen the same revision history. This case is common because the timers of all hosts fire at the same time.
"""
_MOST_ATTEMPTS = 3


def unsaved_deletions(
    watch: DeletionWatch, copies: Iterable[RepositoryCopy | PlainCopy], now: datetime
) -> list[Deletion]:
    """Return the deletions that need an extra (unscheduled) backup, based on this host's local state.

    If all destinations store plain files, every extra backup is a full snapshot. A CI pipeline that deletes short-lived
    objects could then use up the space for scheduled backups. In that case, deletions of objects less than a day old
    are skipped.
    """
    log = watch.log
    made = list(map(as_time, log.extra_backups))
    waiting = (deletion for deletion in log.deletions if deletion.needs_backup and not deletion.is_compacted)
    if not any(isinstance(copy, RepositoryCopy) for copy in copies):
        waiting = (deletion for deletion in waiting if log.age_of(deletion) >= DAY)
    return [one for one in waiting if one.attempts < _MOST_ATTEMPTS and is_within_allowance(log.age_of(one), made, now)]


def archiving_copies(promised: Promised, copies: Sequence[RepositoryCopy]) -> Sequence[RepositoryCopy]:
    """Return the repositories that do not need an extra backup after a deletion, because their change archive preserves
    the data.

    An archive written by the timer replaces the extra backup only if it keeps the data at least as long. Otherwise,
    this default feature would shorten the time for which deleted data can be restored.
    """
    if promised.changes_kept is None:
        return copies if promised.has_archive else ()
    return [copy for copy in copies if copy.retention.all_within >= EXTRA_KEPT]


@dataclass(frozen=True, slots=True, kw_only=True)
class ExtraBackups:
    """Takes the extra backups that preserve deleted data, during one scheduled run. `locations` maps each destination
    name to its location.
    """

    watch: DeletionWatch
    promised: Promised
    copies: _Copies
    locations: Mapping[str, str]
    open_source: _OpenSource
    clock: Clock
    workers: Workers
    is_archiving: bool
    """Whether any host is expected to be archiving changes. If so, the deleted data may soon reach the archive, so it
    is worth postponing the extra backup by one run.
    """

    def find_in_archive(self) -> None:
        """Look up the deleted data in the change archive, and record its location for each deletion that is found.

        Call this before a scheduled backup, because that backup discards the encryption keys that are needed to read
        the previous day's archive.
        """
        now = self.clock.now()
        sought = [one for one in self._waiting if one.saved is None]
        revisions = {one.revision for one in sought if one.revision is not None}
        if not revisions:
            return
        for copy in archiving_copies(self.promised, self._repositories):
            until = (now + copy.retention.all_within).timestamp()
            for archived in self._ask_repository(copy, partial(find_archived, revisions=revisions, now=now)) or ():
                saved = SavedState(
                    source=copy.name, until=until, backup=archived.backup, is_archived=True, host=archived.host
                )
                self._note_saved((one for one in sought if archived.has_change_after(one.revision or 0)), saved)

    def note_scheduled(self, outcomes: Iterable[CopyOutcome]) -> None:
        """Cancel the extra backup for pending mass deletions if a scheduled backup that has just been stored makes it
        unnecessary.

        After a mass deletion, a backup is needed to count the remaining keys. A scheduled backup that was taken after
        the deletion was detected serves the same purpose.
        """
        massive = [one for one in self._waiting if one.massive_at and (one.saved or one.key == MANY_KEYS)]
        for copy in outcomes:
            if copy.stored is None:
                continue
            facts = copy.stored.facts
            history = range(0) if facts is None else range(facts.compact_revision, facts.revision)
            saved = SavedState(source=copy.name, until=self.clock.now().timestamp(), backup=copy.stored.point)
            self._note_saved((one for one in massive if one.key == MANY_KEYS and one.revision in history), saved)
            self.watch.update([replace(one, needs_backup=False) for one in self.watch.present(massive)])

    def save(self) -> tuple[CopyOutcome, ...]:
        """Preserve the data from before the detected deletions, and record where it is stored. If a backup is
        attempted, return the result for each destination.
        """
        self._give_up(deletion for deletion in self._waiting if not deletion.was_backed_up and not self.is_archiving)
        if not self._waiting or self._is_left_to_archive():
            return ()
        answers = self._ask_copies()
        found = {name: answer for name, answer in answers.items() if isinstance(answer, list)}
        self._give_up(self._waiting)
        if not self._waiting or self._leave_to_other_host(found):
            return ()
        results = self._back_up(list(found)) if found else answers
        self.watch.update([replace(deletion, has_failed=True) for deletion in self._waiting])
        return tuple(_outcome_of(name, result) for name, result in results.items())

    def claim_notices(self, deletions: Sequence[Deletion]) -> list[Deletion]:
        """Return the deletions for which this host must send a notice.

        To avoid duplicates, the host claims each notice in the repositories and skips those that another host has
        already claimed. If the claims cannot be checked, the notice is sent anyway, because a duplicate is better than
        a missed notice.
        """
        noticed = {deletion.create_revision: as_time(deletion.noticed) for deletion in deletions}
        for copy in self._repositories:
            claim = partial(claim_notices, noticed=noticed, now=self.clock.now())
            of_others = self._ask_repository(copy, claim) or set()
            noticed = {revision: time for revision, time in noticed.items() if revision not in of_others}
        return [deletion for deletion in deletions if deletion.create_revision in noticed]

    @property
    def _waiting(self) -> list[Deletion]:
        return [deletion for deletion in self.watch.log.deletions if deletion.needs_backup]

    @property
    def _repositories(self) -> list[RepositoryCopy]:
        return [copy for copy in self.copies.values() if isinstance(copy, RepositoryCopy)]

    def _give_up(self, deletions: Iterable[Deletion]) -> None:
        """Stop requesting an extra backup for `deletions`. If an extra backup is due anyway, keep the requests, because
        that backup will save their data too.
        """
        if not unsaved_deletions(self.watch, self.copies.values(), self.clock.now()):
            self.watch.update([replace(deletion, needs_backup=False) for deletion in deletions])

    def _is_left_to_archive(self) -> bool:
        """Check whether the unscheduled backup that follows a deletion can be postponed, because the next run may find
        that the change archive has already saved the deleted data.
        """
        now = self.clock.now()
        is_early = (one.saved is None and abs(now - as_time(one.noticed)) < _MAX_WAIT for one in self._waiting)
        return self.is_archiving and all(is_early)

    def _ask_copies(self) -> Mapping[str, list[ExtraBackup] | errors.BackstayError]:
        """Return each destination's recent extra (unscheduled) backups, going back at most 24 hours. Also record the
        pending deletions whose data these backups have already saved.
        """
        assert self.watch.inventory is not None
        since = max(self.clock.now() - DAY, as_time(int(self.watch.inventory.since)))
        answers = self._in_each(self.copies, lambda opened: opened.extra_backups(since), self.promised.reach)
        waiting = self._waiting
        for name, backups in answers.items():
            if isinstance(backups, errors.BackstayError):
                continue
            for backup in backups:
                self._count(backup.time)
                self._note_saved(
                    (one for one in waiting if _has_state(one, backup)), self._state_in(name, backup), backup.time
                )
        return answers

    def _leave_to_other_host(self, found: Mapping[str, Sequence[ExtraBackup]]) -> bool:
        now = self.clock.now()
        midnight = now.replace(hour=0, minute=0, second=0, microsecond=0)
        for copy in (copy for copy in self._repositories if copy.name in found):
            after = max([midnight, *(backup.time for backup in found[copy.name])])
            claim = partial(claim_extra_backup, after=after, now=now, max_wait=_MAX_WAIT)
            if host := self._ask_repository(copy, claim):
                _log.info("%s is taking the extra backup", host)
                return True
        return False

    def _back_up(self, names: Sequence[str]) -> Mapping[str, Stored | errors.BackstayError]:
        taken = self.clock.now()
        # Count the attempt before starting it, so that an attempt that kills the process is not retried forever.
        self.watch.update([replace(deletion, attempts=deletion.attempts + 1) for deletion in self._waiting])
        self._count(taken)
        # A full disk must not prevent the backup. The error is reported at the end of the run.
        with suppress(errors.BackstayError):
            self.watch.store()
        results = outcome(lambda: self._read_and_store(names, taken))
        return dict.fromkeys(names, results) if isinstance(results, errors.BackstayError) else results

    def _read_and_store(self, names: Sequence[str], taken: datetime) -> dict[str, Stored | errors.BackstayError]:
        repositories = [copy.name for copy in self._repositories if copy.name in names]
        plain = [name for name in names if name not in repositories]
        results: dict[str, Stored | errors.BackstayError] = {}
        with self.open_source() as source:
            for group in (repositories, plain):
                if not any(isinstance(result, Stored) for result in results.values()):
                    results |= self._in_each(
                        group, lambda opened: opened.store(source, taken, is_extra=True), self.promised.copy_timeout
                    )
        history = range(source.saved.compact_revision, source.saved.revision + 1)
        waiting = self._waiting
        for name, stored in results.items():
            if isinstance(stored, Stored):
                backup = ExtraBackup(name=stored.point, time=taken, revision=source.saved.revision)
                self._note_saved(
                    (one for one in waiting if one.revision_to_save in history), self._state_in(name, backup)
                )
        return results

    def _count(self, backup: datetime) -> None:
        """Record the time of an extra backup. The time is truncated to whole seconds to match the file names of plain
        backups. This way, a backup that is stored at several destinations is counted only once.
        """
        times = of_last_day(
            [*map(as_time, self.watch.log.extra_backups), backup.replace(microsecond=0)], self.clock.now()
        )
        self.watch.log = replace(self.watch.log, extra_backups=tuple(time.timestamp() for time in times))

    def _note_saved(self, deletions: Iterable[Deletion], saved: SavedState, time: datetime | None = None) -> None:
        """Record that the data from before `deletions` is stored at the location `saved`.

        `time` is when the backup was taken. If another host took it, that may be before this host detected the
        deletions.
        """
        self.watch.update([_with_state(deletion, saved, time) for deletion in self.watch.present(deletions)])

    def _state_in(self, name: str, backup: ExtraBackup) -> SavedState:
        until = (backup.time + EXTRA_KEPT).timestamp()
        if isinstance(self.copies[name], RepositoryCopy):
            return SavedState(source=name, until=until, backup=backup.name, host=backup.host)
        folder, mark, query = self.locations[name].partition("?")
        return SavedState(source=f"{folder.rstrip('/')}/{backup.name}{mark}{query}", until=until, is_file=True)

    def _in_each[Result](
        self, names: Iterable[str], work: Callable[[OpenRepositoryCopy | OpenPlainCopy], Result], timeout: timedelta
    ) -> Mapping[str, Result | errors.BackstayError]:
        def job(name: str) -> Result:
            with self.copies[name].open() as opened:
                return work(opened)

        jobs = {name: partial(job, name) for name in names}
        results = self.workers.work(jobs, timeout.total_seconds())
        return {name: results[name] for name in jobs}

    def _ask_repository[Result](self, copy: RepositoryCopy, ask: Callable[[RepositoryCopy], Result]) -> Result | None:
        """Call the function `ask` with a repository. Return its result, or None if it fails or times out."""
        answer = self.workers.work({copy.name: partial(ask, copy)}, self.promised.reach.total_seconds())[copy.name]
        if isinstance(answer, errors.BackstayError):
            _log.info("%s did not respond: %s", copy.name, describe_failure(answer))
            return None
        return answer


def _with_state(deletion: Deletion, saved: SavedState, time: datetime | None) -> Deletion:
    if deletion.restored is None and all(state.source != saved.source for state in deletion.saved_states):
        deletion = deletion.saved_in((*deletion.saved_states, saved))
    if deletion.key == MANY_KEYS and time is not None:
        deletion = replace(deletion, time=min(deletion.began_by, time.timestamp()))
    return replace(deletion, needs_backup=saved.is_archived and deletion.massive_at is not None)


def _has_state(deletion: Deletion, backup: ExtraBackup) -> bool:
    """Check whether `backup` contains the data from before `deletion`.

    The range of revisions in a backup cannot be read without a key, so the answer is inferred. etcd keeps deleted data
    in its history until it is compacted, so any backup taken between the deletion and that compaction contains the
    data.
    """
    if deletion.revision is None or backup.revision < (
        deletion.restored or deletion.massive_at or deletion.revision + 1
    ):
        return False
    return not deletion.is_compacted or backup.time < as_time(deletion.noticed) + _SAME_RUN_WINDOW


def _outcome_of(name: str, result: object) -> CopyOutcome:
    if isinstance(result, Stored):
        return CopyOutcome(name, stored=result)
    assert isinstance(result, errors.BackstayError)
    return CopyOutcome(name, failure=result)


def find_archived(copy: RepositoryCopy, revisions: Collection[int], now: datetime) -> list[ArchivedRange]:
    """Return the revision ranges in the change archive that contain one of `revisions` and the change that follows it.
    Storage errors are propagated.

    The revision numbers in an archive batch are encrypted, and only the host that stored the batch can decrypt them.
    Each host therefore publishes the ranges that it finds in a signed file, which the other hosts can read.
    """
    with copy.opened() as repository:
        repository.documents = copy.documents
        state = copy.state_of(repository)
        state.lend_epochs(repository)
        lineage = state.lineage(copy.cluster)
        points = [one for one in read_catalogue(repository).points if one.lineage == lineage and not one.is_state_only]
        readable = _readable_ranges(repository, points, min(revisions))
        own = [archived for archived in readable if any(map(archived.has_change_after, revisions))]
        if len(repository.trust.writers) < 2:
            return own
        notes = TurnNotes(repository, copy.cluster)
        for archived in own:
            notes.claim_archived(archived, now, state.signing_key())
        notes.prune_notices(now)
        kept = {point.id for point in points}
        return own + [archived for archived in notes.read_archived(lineage, revisions) if archived.backup in kept]


def _readable_ranges(repository: Repository, points: Sequence[Manifest], oldest: int) -> Iterator[ArchivedRange]:
    """Yield the revision ranges in the change archive that this host can decrypt, newest first, back to revision
    `oldest`. The batch names show whether a range is complete, so only its last batch has to be read.
    """
    archive = ArchiveReader(repository, points)
    for point in reversed(points):
        index = archive.index(point.lineage)
        if not (last := index.last_of(point)) or (facts := readable_facts(repository, point)) is None:
            continue
        names = (object_names.parse_batch(blob.name) for blob in index.following(point, point.time))
        numbers = {name.number for name in names if name is not None}
        batch = checked_batch(repository, point, last[0])
        if len(numbers) == max(numbers) and not isinstance(batch, errors.BackstayError):
            yield ArchivedRange(point.id, facts.revision, batch.notes.end)
        if facts.revision <= oldest:
            return
