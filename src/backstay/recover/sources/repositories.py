"""Finds the candidates in a repository: the last backups of each history, and the archive after them.

After a disk was emptied, a timer goes on and saves the empty cluster. Those backups begin a new history, so the backups that matter
are the last ones of the history before. Without a key, only lineages and times can be read.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Hashable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial

from backstay import errors
from backstay.crypto.key_slots import AgeIdentity
from backstay.crypto.object_encryption import ObjectClass
from backstay.durable import LocalDisk
from backstay.errors.suggest import fragment
from backstay.recover.sources.candidate import Candidate, Kind, LocalSource, NewDirectory, unreachable
from backstay.repository.archive.moments import open_chosen
from backstay.repository.archive.timeline import State, Timeline
from backstay.repository.lineage.catalogue import facts_of, readable_facts
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points.companions import CompanionFile, companions_of, contents_of
from backstay.repository.points.reader import PointReader
from backstay.repository.points.writer_state import RememberedPoint
from backstay.repository.repository import Repository
from backstay.restore.restore import plan_restore, restore
from backstay.runtime.clock import Clock
from backstay.telemetry import Progress

MOST_HISTORIES = 8
BACKUPS_PER_HISTORY = 3
"""The older ones are used if the last backup is damaged."""
_REMEMBERED_WITHIN = timedelta(minutes=30)


@dataclass(frozen=True, slots=True)
class Backups:
    """The backups of one cluster in an opened repository, oldest first. `name` is the repository as --from takes it.

    `identities` decrypt the companions. `explain` completes the error about a missing key.
    `remembered` are the backups that this host has made, whose revisions need no key.
    """

    name: str
    repository: Repository
    points: Sequence[Manifest]
    identities: Callable[[], Sequence[AgeIdentity]]
    explain: Callable[[errors.BackstayError], None]
    clock: Clock
    progress: Progress
    remembered: Sequence[RememberedPoint] = ()

    def candidates(self) -> Iterator[Candidate]:
        """The candidates, newest history first. Raises the errors of the storage."""
        for history in self._histories()[: -MOST_HISTORIES - 1 : -1]:
            count = BACKUPS_PER_HISTORY if readable_facts(self.repository, history[-1]) is not None else 1
            backups = [self.candidate(State(point)) for point in history[: -count - 1 : -1]]
            yield from self._archive(history[-1], backups[0])
            yield from backups

    def candidate(self, state: State, backup: Candidate | None = None) -> Candidate:
        """The candidate for one state. `backup` is the candidate of its backup, if there is one already."""
        point, facts = state.point, readable_facts(self.repository, state.point)
        revision = state.revision or (facts.revision if facts is not None else self._remembered_revision(point))
        is_backup = state.revision is None or (facts is not None and revision == facts.revision)
        at = point.id if is_backup else f"{point.id}@{revision}"
        return Candidate(
            name=f"{self.name}@{point.id}" + ("" if is_backup else f" at revision {revision}"),
            kind=Kind.BACKUP if state.window is None else Kind.ARCHIVE,
            options=fragment("--from {} --at {}", self.name, at),
            time=state.time or state.since or (point.time if is_backup or state.window is not None else None),
            fetch=partial(self._restore, state),
            revision=revision,
            is_dated=True,
            backup=None if is_backup else backup or self.candidate(State(point)),
            companions=partial(self._companions, point),
        )

    @contextmanager
    def explained(self) -> Iterator[None]:
        """Let a missing key in the `with` block say where the key is expected."""
        try:
            yield
        except errors.KeyUnavailable as problem:
            self.explain(problem)
            raise

    def _histories(self) -> list[list[Manifest]]:
        """The backups by history, in the order of the last backup of each."""
        try:
            histories: dict[str, Hashable] = dict(Timeline(self.repository, self.points).histories)
        except (errors.KeyUnavailable, errors.ObjectDamaged):
            histories = {point.id: point.lineage for point in self.points}
        found: dict[Hashable, list[Manifest]] = {}
        for point in self.points:
            found[histories[point.id]] = history = found.pop(histories[point.id], [])
            history.append(point)
        return list(found.values())

    def _archive(self, last: Manifest, backup: Candidate) -> Iterator[Candidate]:
        """The newest state of the archive after the backup `last`, and the damage that hides newer changes."""
        timeline = Timeline(self.repository, self.points[: self.points.index(last) + 1])
        if not timeline.has_archive:
            return
        name = f"the archive of {self.name}"
        try:
            state, problem = timeline.newest()
            locked = timeline.missing_key
        except errors.KeyUnavailable as caught:
            state, problem, locked = State(last), None, caught
        if problem is not None:
            yield unreachable(name, problem)
        if state.window is not None and state.revision is not None:
            yield self.candidate(state, backup if state.point is last else None)
        elif locked is not None and (end := timeline.archive_end().time) is not None and end > last.time:
            options = fragment("--from {}", self.name)
            self.explain(locked)
            yield replace(
                unreachable(name, locked), kind=Kind.ARCHIVE, options=options, time=end, is_dated=True, problem=""
            )

    def _remembered_revision(self, point: Manifest) -> int | None:
        """The revision of `point` if this host has noted one right after it."""
        later = [other.time for other in self.points if other.time > point.time]
        limit = min([point.time + _REMEMBERED_WITHIN, *later])
        return next((noted.revision for noted in self.remembered if point.time <= noted.time < limit), None)

    def _restore(self, state: State, new_directory: NewDirectory) -> LocalSource:
        with self.explained():
            facts_of(self.repository, state.point)  # without a key, fail before anything is written
        point, directory = open_chosen(self.repository, state), new_directory()
        plan = plan_restore(point, directory / f"{state.point.id}.db", revision=state.revision)
        restore(point, plan, disk=LocalDisk(), clock=self.clock, entropy=os.urandom, progress=self.progress)
        return LocalSource(plan.target, fetched=directory)

    def _companions(self, point: Manifest) -> Sequence[CompanionFile]:
        """The companions of `point`, or of the last backup before it that has any."""
        for earlier in reversed(self.points[: self.points.index(point) + 1]):
            if earlier.of_kind(ObjectClass.COMPANIONS):
                with self.explained():
                    reader = PointReader(self.repository, earlier)
                    listing = companions_of(reader)
                assert listing is not None
                return tuple(contents_of(reader, listing, self.identities()))
        return ()
