"""Finds the last state of a repository in which some objects were whole: the answer to "what was just deleted?".

The search goes back from the running cluster, through the archive and the backups, to the newest loss among these objects, and
then to the beginning of that accident (`kube.history.losses`).

A loss counts even if the object is back by now. So a second run of a restore chooses the same state, and not an older accident.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from pathlib import Path
from typing import NamedTuple
from weakref import WeakKeyDictionary

from backstay.kube.history.losses import Loss, Losses, Scope, beginning
from backstay.kube.objects import Objects, Settings, open_objects
from backstay.kube.values import Identity, KubernetesObject
from backstay.repository.archive.timeline import State, Timeline
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.points.selection import LATEST, choose_point
from backstay.resolve.repositories import opened_repository
from backstay.resolve.sources import Sources, find_repository
from backstay.resolve.store_keys import decrypted
from backstay.sources.repository.open import open_state
from backstay.telemetry import Reporter
from backstay.text.values import Revision

IsWhole = Callable[[KubernetesObject], bool]
"""Whether the running cluster has this very object, and is not deleting it."""


class WholeState(NamedTuple):
    """A state. `at` is its name for --at. `lost` is the first object that was deleted after it; None if nothing was."""

    at: str
    time: datetime | None
    backup_time: datetime
    lost: Identity | None = None


def last_whole_state(
    sources: Sources,
    source: str,
    settings: Settings,
    scope: Scope,
    is_whole: IsWhole,
    reporter: Reporter,
    keys: Sequence[Path] = (),
) -> WholeState | None:
    """The state; None if `source` is not a repository, or if the user has chosen a state. Raises the errors of `Sources.open`."""
    named = find_repository(source, sources.access)
    if named is None or named[1] or sources.at or settings.at:
        return None
    location, _, access = named
    with opened_repository(
        location, access, reporter, read_only=True, cache=sources.cache_directory(access)
    ) as repository:
        catalogue = read_catalogue(repository)
        catalogue.require_sound()
        points = catalogue.of_cluster(sources.cluster)
        choose_point(repository, points, LATEST)  # refuses an empty repository, and several clusters
        timeline = Timeline(repository, points)
        newest, problem = timeline.newest()
        if problem is not None:
            reporter.warn(f"the newest changes in the archive cannot be read: {problem}")

        ends: WeakKeyDictionary[Losses, State] = WeakKeyDictionary()

        def opened(state: State) -> Losses:
            losses = Losses(open_objects(decrypted(open_state(repository, state), keys), settings), scope)
            ends[losses] = state
            return losses

        first = beginning(_losses(timeline, newest, opened, is_whole))
        if first is None:
            return WholeState(_name(timeline, newest, newest.revision), newest.time, newest.point.time)
        end = ends[first.losses]
        time = first.time if end.window is not None and first.revision > end.window.start else None
        return WholeState(_name(timeline, end, first.revision), time, end.point.time, first.object.identity)


def _losses(timeline: Timeline, newest: State, opened: Callable[[State], Losses], is_whole: IsWhole) -> Iterator[Loss]:
    """All losses, newest first. The history in a backup has no times."""
    ends = _ends(timeline, newest)
    end: State | None = next(ends)
    later: Objects | None = None
    later_history = None
    while end is not None:
        losses, older = opened(end), next(ends, None)
        history = timeline.histories[end.point.id]
        if later is None or history != later_history or later.revision > losses.objects.revision:
            for loss in losses.since_end(is_whole) if later is None else losses.until(later):
                yield loss._replace(time=end.time or end.point.time)
        first = _first_own(timeline, end, losses.objects, older)
        for loss in losses.after(first):
            yield loss._replace(
                time=State.within(end.window, loss.revision + 1).time if end.window is not None else None
            )
        later, later_history, end = losses.objects.at(first), history, older


def _first_own(timeline: Timeline, end: State, objects: Objects, older: State | None) -> Revision:
    """The oldest revision of `objects` to search. The changes up to this revision are found from the state `older`."""
    if end.window is not None:
        return Revision(end.window.start)
    first = objects.revision if end.point.is_state_only else max(1, objects.source.compact_revision)
    if older is not None and timeline.histories[older.point.id] == timeline.histories[end.point.id]:
        first = max(first, min(objects.revision, older.revision or timeline.facts(older.point).revision))
    return Revision(first)


def _ends(timeline: Timeline, newest: State) -> Iterator[State]:
    """The backups, and the ends of the archive's windows between them, newest first."""
    if newest.window is not None:
        yield newest
    for point in reversed(timeline.points):
        windows = timeline.after(point) if point is not timeline.points[-1] and timeline.has_archive else ()
        for window in sorted(windows, key=lambda window: window.end, reverse=True):
            if window.end > window.start:
                yield State.within(window, window.end)
        yield State(point)


def _name(timeline: Timeline, end: State, revision: int | None) -> str:
    is_backup = revision in (None, timeline.facts(end.point).revision)
    return end.point.id if is_backup else f"{end.point.id}@{revision}"
