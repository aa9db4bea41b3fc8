"""Finds the last restore point in a repository at which the selected objects were intact, to determine what was just
deleted or changed.

The search goes back in time from the running cluster through etcd's history, the change archive and the backups. It
groups deletions and edits into incidents (`kube.history.accidents`).

A deletion still counts after the object has been recreated. Rerunning a restore therefore selects the same restore
point instead of moving on to an older incident.

If an object was recreated with the wrong content, users often delete it so that it can be restored. Their own deletion
is then the latest incident, so the search also offers earlier incidents that deleted a different version of the object.

The data in a scheduled or manual backup is assumed to be good. An extra backup is taken after an incident, so normally
only its revision history is used.

The search normally stops at the first backup that cannot be decrypted (`repository.lineage.locked_backups`). It may
skip an extra backup, however, because another host may have taken that backup for an unrelated namespace. It does so
only if it can still find the exact restore point before the deletion of an object that the user specified.
"""

import difflib
from bisect import bisect_left
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import cached_property, partial
from itertools import chain, cycle, dropwhile, pairwise, takewhile
from pathlib import Path
from weakref import WeakKeyDictionary

from backstay import errors
from backstay.errors.suggest import fragment
from backstay.jobs.undelete.recent_losses import Comparison, RecentLosses
from backstay.jobs.undelete.relevance import Relevance
from backstay.kube.export.references import Reference
from backstay.kube.history.accidents import Accident, BeyondHorizon, EarlierChanges, accidents, deletions_around
from backstay.kube.history.losses import Horizon, Loss, Losses, Present, Scope
from backstay.kube.history.revocations import revoked_before
from backstay.kube.history.whole_state import Gap, LostObjects, StateChoice, Version, WholeState
from backstay.kube.objects import Objects, Settings, open_objects
from backstay.repository.archive.timeline import State, Timeline
from backstay.repository.archive.windows import Window
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.locked_backups import key_needed, of_other_history
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points.extra_backups import extra_backups
from backstay.repository.points.selection import LATEST, choose_point
from backstay.repository.repository import Repository
from backstay.repository.retention.break_holds import has_most_keys_back, open_breaks
from backstay.repository.retention.pins import explaining_sweeps, reserved
from backstay.resolve.breaks import warn_of_breaks
from backstay.resolve.point_in_time import live_state_name, name_within
from backstay.resolve.recent_history import COMPACTED, RecentHistory
from backstay.resolve.repositories import opened_repository
from backstay.resolve.sources import Sources, find_repository
from backstay.resolve.store_keys import decrypted
from backstay.sources.repository.open import open_state
from backstay.sources.repository.replaced_versions import ReplacedVersions
from backstay.telemetry import Reporter
from backstay.text.values import Revision

_MOST_LISTED = 5


class StateSearch:
    """A search for incidents in one repository. Read errors are propagated."""

    def __init__(
        self,
        repository: Repository,
        timeline: Timeline,
        newest: State,
        read: Callable[[State], Objects],
        history: RecentHistory,
        skipped: Sequence[Manifest] = (),
        *,
        has_unread_changes: bool = False,
    ) -> None:
        self.has_unread_changes = has_unread_changes
        """Whether the change archive contains unreadable changes after `newest`."""
        self._skipped = skipped
        """The extra (unscheduled) backups that cannot be decrypted and were therefore omitted from `timeline`."""
        self._history, self._recent = history, RecentLosses(history)
        self._repository, self._timeline, self._newest, self._read = repository, timeline, newest, read
        self._extra = extra_backups(repository, timeline.points)
        self._ends: WeakKeyDictionary[Losses, State] = WeakKeyDictionary()
        self._starts: WeakKeyDictionary[Losses, Revision] = WeakKeyDictionary()
        self._sought: Collection[bytes] = ()
        """The etcd keys to search for in earlier deletions and edits. Set after the most recent incident has been identified."""

    def newest(self) -> WholeState:
        """Return the repository's newest restore point. Where possible, the extra (unscheduled) backups at the end of
        the timeline are ignored.
        """
        return self._unless_archive_is_locked(self._newest_readable())

    def choose(self, scope: Scope, present: Present) -> StateChoice:
        """Select the restore point just before the last incident that affected the objects to be overwritten. If there
        is no such incident, use the last incident that affected any object in `scope`.
        """
        self._sought = ()
        try:
            newest = self._open(self._newest, scope)
            choice = self._choose(newest, scope, present)
        except BeyondHorizon as beyond:
            raise self._key_needed(scope, beyond.unfinished) from None
        if not choice.likely.recent_source:
            self._unless_archive_is_locked(choice.likely)
        if choice.accident is None or not choice.accident.is_named or choice.likely.gap is not None:
            self._unless_skipped(choice.likely)
        points = self._timeline.points
        if choice.accident is None:
            return replace(choice, read_since=points[len(self._behind_horizon)].time)
        first = choice.accident.first
        is_in_last = self._ends[first.losses].point.id == points[-1].id
        has_passed_it = first.revision >= self._timeline.facts(points[-1]).revision
        reaches_present = self._recent.continues(newest)
        return replace(choice, is_after_last_backup=is_in_last and has_passed_it, reaches_present=reaches_present)

    def choose_for_comparison(self, scope: Scope, present: Present) -> StateChoice:
        """Select the restore point to compare the cluster with. If something was deleted, this is the same as `choose`.
        Otherwise, the restore point must be old enough to show what was changed or created:

        * If the last backup was taken before the last edit, use that backup.
        * If it was taken after the last edit, use the restore point just before the edit.
        * If there were no edits, use the oldest backup searched.
        """
        choice = self.choose(scope, present)
        if choice.accident is not None:
            return choice
        edit = next(self.accidents(replace(scope, with_edits=True), present, ()), None)
        if edit is not None and self.backups_since(edit.first):
            return StateChoice(likely=self.state_before(edit), accident=edit)
        readable = self._timeline.points[len(self._behind_horizon) :]
        regular = [point for point in readable if point.id not in self._extra]
        backup = regular[-1] if edit is not None and regular else readable[0]
        state = WholeState(at=backup.id, time=None, backup_time=backup.time, gap=choice.likely.gap)
        return replace(choice, likely=state, read_since=backup.time)

    def choose_for_copy(self, scope: Scope, present: Present) -> StateChoice:
        """Select the restore point from which to copy a namespace.

        This works like `choose`, but does not search further back if the newest saved restore point contains the
        objects in `scope`. Copying a namespace should not bring back objects that were deleted long ago.
        """
        if not self._open(self._newest_regular, scope).has_scope():
            return self.choose(scope, present)
        newest = self._open(self._newest, scope)
        found = list(_up_to_horizon(accidents(self._after_newest_regular(newest, scope, present))))
        self._unless_skipped(self.state_before(found[0]) if found else self._newest_readable())
        if not found:
            return StateChoice(likely=replace(self.newest(), gap=self._last_gap(newest)))
        passed_over = self._recent.passed_over(found, found[0].state_before, present, self._name_before)
        return StateChoice(likely=replace(self.state_before(found[0]), passed_over=passed_over))

    def accidents(self, scope: Scope, present: Present, sought: Collection[bytes]) -> Iterator[Accident]:
        """Return the readable incidents, newest first. Incidents that do not affect any key in `sought` may be omitted."""
        self._sought = sought
        return _up_to_horizon(accidents(self._losses(self._open(self._newest, scope), scope, present)))

    def backups_since(self, loss: Loss) -> int:
        """Return the number of scheduled or manual backups taken since `loss`."""
        if self._recent.is_own(loss.losses):
            return 0
        own = self._ends[loss.losses].point
        later = list(takewhile(lambda point: point.id != own.id, reversed(self._timeline.points)))
        if loss.revision < self._timeline.facts(own).revision:
            later.append(own)
        return sum(point.id not in self._extra for point in later)

    @cached_property
    def _newest_regular(self) -> State:
        """The newest restore point, ignoring any extra (unscheduled) backups at the end of the timeline.

        An extra backup is used after all if the backup before it cannot be decrypted, or if etcd's revision history is
        not continuous between the two.
        """
        state = self._newest
        for older in reversed(self._timeline.points[:-1]):
            if state.window is not None or state.point.id not in self._extra:
                break
            if self._timeline.is_locked(older) or not self._timeline.continues(older, state.point):
                break
            state = State(older)
        return state

    def _after_newest_regular(self, newest: Losses, scope: Scope, present: Present) -> Iterator[Loss | Horizon]:
        if self._newest.window is not None or not newest.is_extra:
            return self._after_end(newest, scope, partial(Losses.since_end, present=present))
        losses = self._losses(newest, scope, present)
        return takewhile(lambda loss: isinstance(loss, Horizon) or not self.backups_since(loss), losses)

    def _last_gap(self, newest: Losses) -> Gap | None:
        """Return the period for which the repository may be missing changes, or None. Gaps before the newest regular
        restore point (`_newest_regular`) are ignored.
        """
        points = self._timeline.points
        start = self._newest_regular.point
        extras = pairwise(points[points.index(start) :]) if newest.is_extra else ()
        since = next((older.time for older, newer in extras if not self._has_all_changes(older, newer)), None)
        return self._gap_after(newest) if since is None else Gap(since=since, why=self._history.why_missing)

    def _newest_readable(self) -> WholeState:
        newest = self._newest_regular
        return WholeState(at=self._name(newest, newest.revision), time=newest.time, backup_time=newest.point.time)

    def _unless_archive_is_locked(self, state: WholeState) -> WholeState:
        if (locked := self._timeline.locked_beyond(self._newest)) is not None:
            raise key_needed(self._repository, locked, "read the latest changes", at=state.at)
        return state

    def _unless_skipped(self, state: WholeState) -> None:
        """Raise `KeyUnavailable` if the search skipped a later backup because it could not be decrypted. That backup
        may contain a better restore point.
        """
        if self._skipped and self._skipped[-1].time > state.backup_time:
            raise key_needed(self._repository, self._skipped[-1], "read a later extra backup", at=state.at)

    def _key_needed(self, scope: Scope, unfinished: Accident | None) -> errors.BackstayError:
        if unfinished is not None:
            purpose = f"find the start of the incident in which {unfinished}"
            at = self.state_before(unfinished).at
        else:
            purpose = "search older backups for the most recent loss of these objects"
            at = self._newest_readable().at if self._open(self._newest_regular, scope).has_scope() else ""
            if not at and (meant := self._meant_namespace(scope)):
                purpose += f"; or did you mean `{fragment('-n {}', meant)}`?"
        return key_needed(self._repository, self._behind_horizon[-1], purpose, at=at)

    def _meant_namespace(self, scope: Scope) -> str:
        """Guess which namespace the user meant: one with a similar name, or one that contains a requested object.
        Return "" if there is none.
        """
        identities = [head.identity for head in self._open(self._newest_regular, scope).objects.heads()]
        others = [identity for identity in identities if identity.namespace not in ("", scope.namespace)]
        names = {name for _, name in scope.requests}
        having = sorted({identity.namespace for identity in others if identity.name in names})
        similar = difflib.get_close_matches(
            scope.namespace or "", {identity.namespace for identity in others}, cutoff=0.75
        )
        return next(iter([*similar, *having]), "")

    def _choose(self, newest: Losses, scope: Scope, present: Present) -> StateChoice:
        found = accidents(self._losses(newest, scope, present))
        passed: list[Accident] = []
        older: list[Accident] = []
        for accident in found:
            if accident.has_overwritten or not scope.overwritten:
                break
            passed = [*passed, accident][:_MOST_LISTED]
        else:
            if not passed:
                return StateChoice(likely=replace(self._newest_readable(), gap=self._last_gap(newest)))
            accident, older, passed = passed[0], passed[1:], []
        likely = self.state_before(accident)
        unsearched = ""
        try:
            likely = replace(likely, passed_over=self._passed_over(accident, newest, scope, present))
        except errors.BackstayError as problem:
            unsearched = str(problem)
        undone = (
            next((earlier for earlier in found if earlier.has_overwritten), None) if accident.may_be_restore else None
        )
        if undone is not None and accident.undoes(undone):
            listed = [self.state_before(each) for each in (*passed, accident, undone)]
        elif self.backups_since(accident.first) and (passed or not accident.is_named):
            listed = [self._newest_readable(), *(self.state_before(each) for each in (*passed, accident))]
        elif (scope.overwritten or scope.prunes) and (backup := self._backup_within(accident)) is not None:
            listed = [backup, likely]
        else:
            listed = []
        choice = StateChoice(likely=likely, accident=accident, alternatives=_distinct(listed), unsearched=unsearched)
        return self._with_earlier_deletions(choice, accident, chain(older, filter(None, [undone]), found))

    def _passed_over(
        self, accident: Accident, newest: Losses, scope: Scope, present: Present
    ) -> tuple[LostObjects, ...]:
        """Return the objects that were deleted in earlier incidents and are still missing.

        The search normally goes back as far as the newest backup. If `status` still warns about an earlier deletion, it
        goes back to the backup before that deletion.
        """
        repository, timeline = self._repository, self._timeline
        holds = (hold for hold in open_breaks(repository) if hold.is_for_deletion)
        held = {point for hold in holds if not has_most_keys_back(repository, hold) for point in hold.points}
        reported = [
            timeline.facts(point).revision
            for point, alarming in pairwise(timeline.points)
            if point.id in held and timeline.facts(alarming).revision <= accident.first.revision
        ]
        losses: Iterable[Loss | Horizon] = ()
        if reported:
            losses = takewhile(lambda loss: loss.revision >= min(reported), self._losses(newest, scope, present))
        elif not self.backups_since(accident.first):
            losses = self._after_newest_regular(newest, scope, present)
        return self._recent.passed_over(
            _up_to_horizon(accidents(losses)), accident.state_before, present, self._name_before
        )

    def _with_earlier_deletions(self, choice: StateChoice, last: Accident, earlier: Iterator[Accident]) -> StateChoice:
        """Add alternative restore points to `choice` if an object was deleted more than once.

        An object may have been deleted, recreated with different content and then deleted again in the most recent
        incident (`last`). The user may want the older version, so the restore points just before the earlier deletions
        are offered too, up to a limit.
        """
        versions = {key: [loss] for key, loss in last.deletions.items()}
        self._sought = versions.keys()
        try:
            for accident in _up_to_horizon(earlier) if versions else ():
                others = [
                    loss
                    for key, loss in accident.deletions.items()
                    if key in versions
                    and all(loss.losses.differs(loss.object, seen.object.json) for seen in versions[key])
                ]
                for loss in others:
                    versions[loss.object.key].append(loss)
                if others:
                    obj = others[0].object
                    likely = replace(choice.likely, version=Version(object=versions[obj.key][0].object))
                    other = replace(self.state_before(accident), version=Version(object=obj))
                    states = _distinct((*(choice.alternatives or (likely,)), other))
                    choice = replace(choice, alternatives=states, deleted_twice=obj.identity)
                if len(choice.alternatives) >= _MOST_LISTED:
                    break
        except errors.BackstayError as problem:  # An unreadable old backup must not prevent restoring from a newer one.
            return replace(choice, unsearched=str(problem))
        return choice

    def _backup_within(self, accident: Accident) -> WholeState | None:
        """Return a backup that was taken during the incident but before any of the objects to be overwritten was
        affected, or None. The user may want to restore from this backup.
        """
        begin, hit = accident.first, accident.first_overwritten
        point = self._ends[hit.losses].point
        if point.id in self._extra or not begin.revision < self._timeline.facts(point).revision <= hit.revision:
            return None
        return WholeState(at=point.id, time=None, backup_time=point.time, accident=str(Accident(hit)))

    def _earlier_changes(self, accident: Accident) -> EarlierChanges | None:
        """Return the edits and creations just before an incident that may have been part of it, or None.

        These matter because a restore point chosen from the revision history can fall in the middle of a faulty change.
        If the restore point is itself a backup, it is assumed to be good.
        """
        losses, revision = accident.first.losses, accident.first.revision
        end = self._ends[losses]
        if revision == self._timeline.facts(end.point).revision and not self._recent.is_own(losses):
            return None
        start = self._start_of(losses) or revision

        def is_near(older: int) -> bool:
            return accident.first.follows(_timed(accident.first._replace(revision=Revision(older)), end.window))

        near = start + bisect_left(range(start, revision), True, key=is_near)
        changes = (_timed(change, end.window) for change in losses.edits_and_additions(Revision(near), revision))
        found = list(filter(accident.may_begin_with, changes))
        if not found:
            return None
        objects = {Reference.to(change.object.identity): change.change for change in reversed(found)}
        return EarlierChanges(objects=objects, at=self._name_in(losses, found[0].revision))

    def state_before(self, accident: Accident) -> WholeState:
        """Return the last restore point before an incident found by this search."""
        first = accident.first
        end = self._ends[first.losses]
        time = first.time if end.window is not None and first.revision > end.window.start else None
        is_recent = first.revision != self._timeline.facts(end.point).revision or self._recent.is_own(first.losses)
        nearby = self._deletions_around(accident)
        return WholeState(
            at=self._name_before(first),
            time=time,
            backup_time=end.point.time,
            accident=str(accident),
            accident_time=accident.time,
            earlier=self._earlier_changes(accident),
            recent_source=self._recent.source_of(first) if is_recent else "",
            gap=self._gap_after(first.losses) if first.is_in_gap else None,
            whole_accident=None if nearby is None else self._lost_objects(nearby, first.losses),
            revoked=revoked_before(accident, nearby or ()),
            newer=self._recent.lost_objects(accident.newer_versions(), self._name_before),
        )

    def _start_of(self, losses: Losses) -> Revision | None:
        return self._starts.get(losses) or self._recent.start_of(losses)

    def _gap_after(self, losses: Losses) -> Gap | None:
        if self._recent.continues(losses):
            return None
        end = self._ends[losses]
        since = self._recent.time_of(losses) or end.time or end.point.time
        later = next((point for point in self._timeline.points if point.time > since), None)
        if later is None:
            return Gap(since=since, why=self._history.why_missing)
        return Gap(
            since=since, until=later.time, why=COMPACTED if later.id in self._extra else "no backup contains them"
        )

    def _deletions_around(self, accident: Accident) -> list[Loss] | None:
        """Return the deletions in all namespaces around `accident`, or None if no single history segment covers it."""
        losses = accident.first.losses
        start = self._start_of(losses)
        if accident.first.is_in_gap or losses is not accident.last.losses or start is None:
            return None
        end = self._ends[losses]
        everywhere = (_timed(loss, end.window) for loss in losses.everywhere().after(start))
        return deletions_around(accident, everywhere)

    def _lost_objects(self, deletions: Sequence[Loss], losses: Losses) -> LostObjects:
        return self._recent.lost_objects(deletions, lambda loss: self._name_in(losses, loss.revision)) or LostObjects()

    def _name_before(self, loss: Loss) -> str:
        return self._name_in(loss.losses, loss.revision)

    def _name_in(self, losses: Losses, revision: int) -> str:
        return live_state_name(revision) if self._recent.is_own(losses) else self._name(self._ends[losses], revision)

    def _name(self, end: State, revision: int | None) -> str:
        return name_within(end, self._timeline.facts(end.point).revision, revision)

    def _losses(self, losses: Losses, scope: Scope, present: Present) -> Iterator[Loss | Horizon]:
        """Return the deletions and edits that can be read and may be relevant to the search, newest first. Those found
        in a backup's revision history usually do not have timestamps.
        """
        relevance = Relevance(lambda: self._sought)
        return relevance.noting(self._read_losses(losses, scope, present, relevance))

    def _read_losses(
        self, losses: Losses, scope: Scope, present: Present, relevance: Relevance
    ) -> Iterator[Loss | Horizon]:
        yield from self._after_end(losses, scope, partial(Losses.since_end, present=present))
        if self._recent.is_abandoned(losses):
            return
        for end, older in self._intervals(losses, scope):
            if self._ends[losses] != end:
                losses = self._open(end, scope)
            first = self._starts[losses] = self._first_own(end, losses.objects, older)
            if older is None and self._behind_horizon:
                yield from self._down_to_horizon(losses, end.point, first)
                return
            found = self._recent.within(losses, first, is_oldest=older is None)
            if end.window is not None:
                found = relevance.unless_irrelevant(found, losses, first)
            yield from (_timed(loss, end.window) for loss in found)
            if older is not None:
                later, losses = losses.objects, self._open(older, scope)
                if self._may_differ(older, end, first - losses.objects.revision):
                    yield from self._after_end(losses, scope, partial(Losses.until, later=later.at(first)), first)

    def _after_end(self, stored: Losses, scope: Scope, compare: Comparison, until: int | None = None) -> Iterator[Loss]:
        """Yield the objects that were deleted or changed between a restore point in the repository and a later restore
        point. See `RecentLosses.after`.
        """
        end = self._ends[stored]
        for loss in self._recent.after(stored, scope, compare, until):
            self._ends.setdefault(loss.losses, State(end.point))
            yield loss._replace(time=end.time or end.point.time) if loss.losses is stored else loss

    def _may_differ(self, older: State, end: State, gap: int) -> bool:
        """Check whether the restore point `older` may contain objects that do not appear in the revision history of the
        later restore point `end`. `gap` is the number of revisions between `older` and the start of that history.
        """
        if gap > 0 or not self._timeline.continues(older.point, end.point):
            return True
        is_other_backup = older.point.id != end.point.id
        return gap == 0 and is_other_backup and not self._timeline.surely_continues(older.point, end.point)

    @cached_property
    def _behind_horizon(self) -> Sequence[Manifest]:
        """The backups up to and including the newest one that cannot be decrypted. Empty if all backups can be decrypted."""
        points = self._timeline.points
        count = next((count for count in range(len(points), 0, -1) if self._timeline.is_locked(points[count - 1])), 0)
        return points[:count]

    def _down_to_horizon(self, losses: Losses, point: Manifest, first: Revision) -> Iterator[Loss | Horizon]:
        """Yield the deletions and edits in the revision history of the oldest readable backup. Their timestamps come
        from the part of the change archive that leads up to that backup.
        """
        timeline, behind = self._timeline, self._behind_horizon
        windows = (window for older in reversed(behind) if timeline.has_archive for window in timeline.after(older))
        window = next((window for window in windows if window.next == point), None)
        for loss in self._recent.within(losses, first):
            yield _timed(loss, window if window is not None and loss.revision >= window.start else None)
        if first == 1 and of_other_history((point,), behind, point) is None:
            # etcd has never been compacted, so its whole history has been searched. The backups that cannot be
            # decrypted would add nothing.
            return
        if window is None:
            time = max(filter(None, (behind[-1].time, timeline.last_archived(behind[-1]))))
        else:
            time = behind[-1].time if first <= window.start else State.within(window, first).time or point.time
        yield Horizon(first, time)

    def _open(self, state: State, scope: Scope) -> Losses:
        losses = Losses(self._read(state), scope, is_extra=state.window is None and state.point.id in self._extra)
        self._ends[losses] = state
        return losses

    def _intervals(self, newest: Losses, scope: Scope) -> Iterator[tuple[State, State | None]]:
        """Yield pairs of consecutive restore points, newest first. The restore points used are the backups and the end
        of each archived period between them.

        Opening a restore point is slow, so a pair may be skipped if nothing in `scope` changed between its two points.
        """
        timeline = self._timeline
        if self._newest.window is not None:
            yield self._newest, State(timeline.points[-1])
        versions = ReplacedVersions(self._repository, newest.concerns, newest.seek)
        was_quiet = False
        oldest = timeline.points[-1]
        for newer, older in pairwise(reversed(timeline.points)):
            if timeline.is_locked(older):
                break
            is_quiet = (
                bool(scope.namespace or scope.requests or self._sought)
                and timeline.surely_continues(older, newer)
                and not any(
                    self._is_sought(old.key) and newest.may_be_loss(old, new)
                    for old, new in versions.between(older, newer)
                )
                and (self._has_all_changes(older, newer) or not self._window_ends(older))
            )
            # Skip the interval between two backups only if neither it nor the next interval has relevant changes. An
            # incident in the next interval may have begun just before the backup, with objects that the user did not
            # select.
            if not (is_quiet and was_quiet):
                yield from pairwise((State(newer), *self._window_ends(older), State(older)))
            was_quiet, oldest = is_quiet, older
        yield State(oldest), None

    def _is_sought(self, key: bytes) -> bool:
        return not self._sought or key in self._sought

    def _has_all_changes(self, older: Manifest, newer: Manifest) -> bool:
        facts = self._timeline.facts
        return not newer.is_state_only and facts(newer).compact_revision <= facts(older).revision

    def _window_ends(self, point: Manifest) -> list[State]:
        windows = self._timeline.after(point) if self._timeline.has_archive else ()
        newest_first = sorted(windows, key=lambda window: window.end, reverse=True)
        return [State.within(window, window.end) for window in newest_first if window.end > window.start]

    def _first_own(self, end: State, objects: Objects, older: State | None) -> Revision:
        """Return the oldest revision to search in the restore point `end`. Earlier revisions are searched as part of
        the previous restore point, `older`.
        """
        if end.window is not None:
            return Revision(end.window.start)
        timeline = self._timeline
        first = objects.revision if end.point.is_state_only else max(1, objects.source.compact_revision)
        if older is not None and timeline.continues(older.point, end.point):
            first = max(first, min(objects.revision, older.revision or timeline.facts(older.point).revision))
        return Revision(first)


@contextmanager
def state_search(
    sources: Sources,
    source: str,
    settings: Settings,
    reporter: Reporter,
    history: RecentHistory,
    keys: Sequence[Path] = (),
) -> Iterator[StateSearch]:
    """Open the repository `source` and yield a `StateSearch` for it. Raises the same errors as `Sources.open`."""
    named = find_repository(source, sources.access)
    assert named is not None
    location, _, access = named
    cache = sources.cache_directory(access)
    with opened_repository(
        location, access, reporter, read_only=True, may_pin=sources.may_pin, cache=cache
    ) as repository:
        catalogue = read_catalogue(repository)
        catalogue.require_intact()
        points = catalogue.of_cluster(sources.cluster)
        choose_point(repository, points, LATEST)  # Reject a repository that is empty or contains several clusters.
        warn_of_breaks(repository, access, sources.cluster, reporter, with_deletions=False)
        timeline = Timeline(repository, points)
        if skipped := _locked_extras(repository, timeline):
            points = tuple(point for point in points if point not in skipped)
            timeline = Timeline(repository, points)
        if timeline.is_locked(points[-1]):
            raise key_needed(repository, points[-1], "read the latest backup")
        newest, problem = timeline.newest()
        if problem is not None:
            reporter.warn(f"the latest changes in the change archive cannot be read: {problem}")
        with explaining_sweeps(repository), ExitStack() as one, ExitStack() as other:
            slots = cycle((one, other))  # The search keeps two restore points open at a time.

            def read(state: State) -> Objects:
                pins = next(slots)
                pins.close()
                pins.enter_context(reserved(repository, state.point, since=catalogue.last_of(state.point.lineage)))
                # Closing a restore point only frees its cache.
                opened = pins.enter_context(open_state(repository, state))
                return open_objects(decrypted(opened, keys), settings)

            yield StateSearch(
                repository, timeline, newest, read, history, skipped, has_unread_changes=problem is not None
            )


def _locked_extras(repository: Repository, timeline: Timeline) -> list[Manifest]:
    """Return the extra (unscheduled) backups that the search may skip although they cannot be decrypted.

    Only the unbroken run of extra backups at the end of the timeline is considered, starting from its first readable
    backup. Nothing may be skipped if the repository has a change archive, because reading the archive requires every
    backup.
    """
    extra = extra_backups(repository, timeline.points)
    last = list(takewhile(lambda point: point.id in extra, reversed(timeline.points)))
    locked = list(filter(timeline.is_locked, dropwhile(timeline.is_locked, reversed(last))))
    return [] if locked and timeline.has_archive else locked


def _distinct(states: Iterable[WholeState]) -> tuple[WholeState, ...]:
    return tuple({state.at: state for state in states}.values())


def _up_to_horizon(found: Iterator[Accident]) -> Iterator[Accident]:
    """Yield the readable incidents. The start of the oldest one may be missing."""
    try:
        yield from found
    except BeyondHorizon as beyond:
        yield from filter(None, [beyond.unfinished])


def _timed(loss: Loss, window: Window | None) -> Loss:
    """Return a copy of `loss` with its time looked up in `window`, the part of the change archive that covers it. If
    `window` is None, the copy has no time.
    """
    return loss._replace(time=State.within(window, loss.revision + 1).time if window is not None else None)
