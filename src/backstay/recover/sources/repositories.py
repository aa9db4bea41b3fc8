"""Finds recovery candidates in a repository: the latest backups of each revision history, and the change archive that
follows them.

After a disk is wiped, scheduled backups continue and save the empty cluster. Those backups start a new history, so the
useful backups are the last ones of the previous history. Without a private key, only metadata such as timestamps can be
read.
"""

import os
from collections.abc import Callable, Collection, Hashable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial

from backstay import errors
from backstay.backups.companions.usable import with_lost_files
from backstay.backups.deletions.lacks import deletion_notices, doubt_about_extra_backup
from backstay.backups.deletions.log import Deletion
from backstay.backups.restore.restore import plan_restore, restore
from backstay.crypto.key_slots import AgeIdentity
from backstay.crypto.object_encryption import ObjectClass
from backstay.durable import LocalDisk
from backstay.formats.assessment import Answer
from backstay.history.last_backups import LastBackup
from backstay.history.retained import points_before_gaps, released_backups
from backstay.history.spares import lineages_of_spares
from backstay.recover.sources.candidate import Candidate, Kind, LocalSource, NewDirectory, unreachable
from backstay.recover.sources.unread_backup import open_unread
from backstay.repository.archive.moments import open_chosen
from backstay.repository.archive.timeline import State, Timeline
from backstay.repository.lineage.catalogue import DAMAGE, facts_of, read_catalogue, readable_facts
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.lineage.stale_backups import hidden_by_stale
from backstay.repository.points.companions import CompanionFile, companions_of, contents_of
from backstay.repository.points.extra_backups import regular_backups
from backstay.repository.points.reader import PointReader
from backstay.repository.repository import Repository
from backstay.repository.retention.break_holds import (
    has_most_keys_back,
    read_break_holds,
    recovery_that_released,
    with_extra_backups,
)
from backstay.repository.retention.pins import reserved
from backstay.runtime.clock import Clock
from backstay.sources.repository.open import open_state
from backstay.telemetry import Progress
from backstay.verdict.source_options import SourceOptions

MOST_HISTORIES = 8
BACKUPS_PER_HISTORY = 3
"""The number of backups to consider at the end of each recent revision history. The older ones are fallbacks in case
the latest is corrupt.

This many scheduled backups are considered too, because the most recent backups may all be unscheduled ones that depend
on the same full backup.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Backups:
    """The backups of one cluster in an open repository, oldest first.

    * `name`: the repository as specified with --from
    * `identities`: a function that returns the private keys for decrypting the control-plane files
    * `explain`: a function that adds details to an error about a missing key
    * `remembered`: the backups for which this host stores a summary of the data (a fingerprint)
    * `rolled_back`: the recoveries that this host has rolled back
    """

    name: str
    repository: Repository
    points: Sequence[Manifest]
    identities: Callable[[], Sequence[AgeIdentity]]
    explain: Callable[[errors.BackstayError], None]
    clock: Clock
    progress: Progress
    remembered: Sequence[LastBackup] = ()
    rolled_back: Collection[str] = ()
    is_last_resort: bool = False
    deletions: Sequence[Deletion] = ()
    """The deletions recorded on this host."""

    def candidates(self) -> Iterator[Candidate]:
        """Yield the recovery candidates, starting with the most recent revision history. Histories from spare machines
        come last. Storage errors are propagated.
        """
        catalogue = read_catalogue(self.repository)
        released = released_backups(self.repository, catalogue, rolled_back=self.rolled_back)
        held, proven = set[str](), set[str]()
        with_last_state = set[str]()
        with suppress(*DAMAGE):  # Corrupt retention holds are reported by `backstay status`.
            for hold in read_break_holds(self.repository):
                if hold.release is None or recovery_that_released(hold) in self.rolled_back:
                    held.update(hold.points)
                    if not has_most_keys_back(self.repository, hold):
                        (extended,) = with_extra_backups(self.repository, [hold], self.points)
                        with_last_state.update(extended.points[len(hold.points) :][-BACKUPS_PER_HISTORY:])
                    if not hold.is_suspicion and not has_most_keys_back(self.repository, hold):
                        proven.update(hold.points)
        uncompared = {
            point.id
            for cluster in {point.cluster for point in self.points}
            for point in points_before_gaps(self.repository, catalogue, cluster, self.remembered)
        }
        known = held | with_last_state | uncompared | ({backup.id for backup in self.remembered} - released)
        known |= hidden_by_stale(self.points) - released
        of_spares = self._of_spares()
        histories = sorted(self._histories(), key=lambda history: history[-1].lineage not in of_spares)
        for number, history in enumerate(reversed(histories)):
            # If an older revision history ends with a backup whose retention hold was lifted, the cluster has abandoned
            # that history. Use its backups only as a last resort.
            is_settled = number > 0 and history[-1].id in released
            is_settled |= self._is_old_import(history[-1]) and held.isdisjoint(point.id for point in history)
            backups = replace(
                self, is_last_resort=self.is_last_resort or is_settled or history[-1].lineage in of_spares
            )
            last = self._last_backups(history) if number < MOST_HISTORIES else set()
            later: Candidate | None = None
            for age, point in enumerate(reversed(history)):
                if point.id in known or point.id in last:
                    later = replace(
                        backups.candidate(State(point)),
                        is_held=point.id in held,
                        may_have_deletion=point.id in with_last_state,
                        is_suspected=point.id in held - proven,
                        is_before_gap=point.id in uncompared,
                        successor=None if point.id in known else later,
                    )
                    is_released = any(one.id in released for one in history[-1 - age :])
                    later.is_released = is_released and not (later.is_held or later.is_before_gap)
                    yield from (
                        backups._archive(point, later) if later.is_held or later.may_have_deletion or not age else ()
                    )
                    yield later

    def without_spares(self, *, unless: str) -> Backups:
        """Return a copy of this list without the backups taken on spare machines. If the --at value (`unless`) selects
        one of those backups, its chain of backups is kept.
        """
        lineages = {lineage for lineage in self._of_spares() if not lineage.startswith(unless.partition("-")[0])}
        return replace(self, points=[point for point in self.points if point.lineage not in lineages])

    def saved_files(self) -> Iterator[Callable[[], Sequence[CompanionFile]]]:
        """Return a loader function for each distinct set of control-plane files, newest first. Backups share a set
        until one of the files changes.
        """
        sets = {run.name: point for point in self.points for run in point.of_kind(ObjectClass.COMPANIONS)}
        return (partial(self._companions, point) for point in reversed(sets.values()))

    def _last_backups(self, history: Sequence[Manifest]) -> set[str]:
        regular = regular_backups(self.repository, history)
        return {point.id for point in (*history[-BACKUPS_PER_HISTORY:], *regular[-BACKUPS_PER_HISTORY:])}

    def _is_old_import(self, point: Manifest) -> bool:
        """Check whether the backup `point` is an imported snapshot that is older than one of the backups taken by a
        host.

        A backup's origin cannot be read without a private key. In that case, a backup that was not compared with its
        predecessor is assumed to be an import. The earliest backstay releases did not compare backups, so their backups
        can be mistaken for imports.
        """
        if point.comparison is not None or any(backup.id == point.id for backup in self.remembered):
            return False
        facts = readable_facts(self.repository, point)
        is_import = facts is None or facts.source.get("kind") == "import"
        return is_import and any(later.comparison is not None and later.time > point.time for later in self.points)

    def _of_spares(self) -> set[str]:
        return lineages_of_spares(self.repository, self.points, [backup.id for backup in self.remembered])

    def candidate(self, state: State, backup: Candidate | None = None) -> Candidate:
        """Describe a restore point as a candidate source for a recovery. If the backup on which the restore point is
        based already has a candidate, pass that as `backup`.
        """
        point, facts = state.point, readable_facts(self.repository, state.point)
        revision = state.revision or (facts.revision if facts is not None else None)
        is_backup = state.revision is None or (facts is not None and revision == facts.revision)

        doubt = partial(doubt_about_extra_backup, self.repository, point, self.deletions)

        def at_revision(earlier: int) -> Candidate:
            if state.window is not None and earlier >= state.window.start:
                return self.candidate(State.within(state.window, earlier), backup)
            return self.candidate(State(point, earlier), backup)

        return Candidate(
            name=f"{self.name}@{point.id}" + ("" if is_backup else f" at revision {state.address().partition('@')[2]}"),
            kind=Kind.BACKUP if state.window is None else Kind.ARCHIVE,
            options=SourceOptions(self.name, point.id if is_backup else state.address()),
            fetch=partial(self._restore, state),
            id=point.id,
            time=state.time or state.since or (point.time if is_backup or state.window is not None else None),
            revision=revision,
            keys=facts.keys if facts is not None and is_backup else None,
            backup=None if is_backup else backup or self.candidate(State(point)),
            is_last_resort=self.is_last_resort,
            history=partial(open_state, self.repository, state) if state.window is not None else None,
            at_revision=at_revision,
            open_unread=partial(open_unread, self.repository, state) if is_backup == (state.window is None) else None,
            companions=partial(self._completed_companions, point),
            is_incomplete=point.assessment.complete is Answer.NO,
            extra_backup_warning=doubt if is_backup else str,
            deletion_notices=partial(deletion_notices, self.deletions, self.points, point, revision or 0),
        )

    @contextmanager
    def explained(self) -> Iterator[None]:
        """Add the expected location of the private key to any `KeyUnavailable` error raised in the `with` block."""
        try:
            yield
        except errors.KeyUnavailable as problem:
            self.explain(problem)
            raise

    def _histories(self) -> list[list[Manifest]]:
        """Group the backups by revision history, ordering the groups by their most recent backup."""
        try:
            histories: dict[str, Hashable] = dict(Timeline(self.repository, self.points).histories)
        except errors.ObjectDamaged:
            histories = {point.id: point.lineage for point in self.points}
        found: dict[Hashable, list[Manifest]] = {}
        for point in self.points:
            # A repair stored this backup as a replacement for a lost one.
            if (lineage := point.original[0]) != point.lineage:
                beside = [other for other in self.points if other.lineage == lineage] or [point]
                histories[point.id] = histories[min(beside, key=lambda other: abs(other.time - point.time)).id]
            found[histories[point.id]] = history = found.pop(histories[point.id], [])
            history.append(point)
        return list(found.values())

    def _archive(self, last: Manifest, backup: Candidate) -> Iterator[Candidate]:
        """Yield the latest restore point in the change archive that follows the backup `last`. If corruption makes
        later changes unreadable, also yield a placeholder that reports the problem.
        """
        timeline = Timeline(self.repository, self.points[: self.points.index(last) + 1])
        # If this backup is on hold, for example after a mass deletion, the changes that followed it may be stored with
        # the next backup. Look for them there.
        if backup.is_held:
            windows = (window for window in Timeline(self.repository, self.points).after(last) if window.next)
            yield from (self.candidate(State.within(window, window.end), backup) for window in windows)
        if not timeline.has_archive or self.is_last_resort:
            return
        name = f"the change archive in {self.name}"
        try:
            state, problem = timeline.newest()
            locked = timeline.missing_key if timeline.is_locked(last) or timeline.locked_beyond(state) else None
        except errors.KeyUnavailable as caught:
            state, problem, locked = State(last), None, caught
        if problem is not None:
            yield replace(unreachable(name, problem), id=last.id)
        if state.window is not None and state.revision is not None:
            yield self.candidate(state, backup if state.point is last else None)
        yield from (
            self.candidate(one, backup) for one in timeline.branch_ends(last) if one.address() != state.address()
        )
        if locked is not None and (end := timeline.archive_end().time) is not None and end > last.time:
            options = SourceOptions(self.name)
            self.explain(locked)
            yield replace(unreachable(name, locked), kind=Kind.ARCHIVE, options=options, time=end, id=last.id)

    def _restore(self, state: State, new_directory: NewDirectory) -> LocalSource:
        with self.explained():
            facts_of(self.repository, state.point)  # Fail before writing anything if the private key is missing.
        directory = new_directory()
        with reserved(self.repository, state.point), self.explained():
            point = open_chosen(self.repository, state)
            plan = plan_restore(point, directory / f"{state.point.id}.db", revision=state.revision)
            restore(point, plan, disk=LocalDisk(), clock=self.clock, entropy=os.urandom, progress=self.progress)
        return LocalSource(plan.target, fetched=directory, is_read_back=True)

    def _completed_companions(self, point: Manifest) -> Sequence[CompanionFile]:
        """Return the control-plane files of the backup `point`. If the backup is missing a static pod manifest or a key
        file, that file is taken from the same host's last complete backup.
        """
        own = self._companions(point)
        before = (one for one in self.points[: self.points.index(point)] if one.writer == point.writer)
        complete = [one for one in before if one.assessment.complete in (Answer.YES, Answer.ELSEWHERE)]
        if point.assessment.complete is not Answer.NO or not complete:
            return own
        try:
            return with_lost_files(own, self._companions(complete[-1]))
        except (errors.KeyUnavailable, *DAMAGE):
            return own  # The plan reports that the backup is incomplete.

    def _companions(self, point: Manifest) -> Sequence[CompanionFile]:
        """Return the control-plane files of `point`, or of the most recent earlier backup that has any."""
        for earlier in reversed(self.points[: self.points.index(point) + 1]):
            if earlier.of_kind(ObjectClass.COMPANIONS):
                with self.explained():
                    reader = PointReader(self.repository, earlier)
                    listing = companions_of(reader)
                assert listing is not None
                return tuple(contents_of(reader, listing, self.identities()))
        return ()
