"""The timeline of a repository: the states that can be restored, and the gaps between them.

Every command that lists, restores, verifies, copies or deletes archived changes asks this module, and has no rule of its own.
`spans` turns it into the rows of `backstay list`, and `garbage` finds the batches that no state needs.

    a state is      a backup, a revision in the history of a backup, or a revision in a window of the archive
    a second is     restorable if a backup was made in it, or if a window has noted it
    the order is    that of the backups in the catalogue, and then that of revisions

The timeline is computed from signed contents and from names. Modification times are not used, and a time is only a label of a
state: a clock may show the same second twice, and then the second means the later state.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from functools import cached_property
from typing import NamedTuple

from backstay import errors
from backstay.errors.suggest import fragment
from backstay.formats.comparison import ComparisonResult
from backstay.repository.archive.reader import ArchiveReader
from backstay.repository.lineage.manifest import Manifest, PointFacts
from backstay.repository.points.store_keys import has_store_keys
from backstay.repository.repository import Repository
lazy from backstay.repository.archive.windows import Window
lazy from backstay.repository.lineage.stale_backups import without_outdated
lazy from backstay.repository.notes.write_offs import written_off
lazy from backstay.repository.points.reader import PointReader

type _Window = Window | None  # an alias does not resolve the lazy import
_CLOCK_TOLERANCE = timedelta(seconds=2)
History = tuple[str, int]
"""A lineage, and the number of a history in it."""


class State(NamedTuple):
    """A state that can be restored: the backup `point`, an older revision in its history, or a newer revision in `window`."""

    point: Manifest
    revision: int | None = None
    """None for the revision of `point`."""
    window: _Window = None
    time: datetime | None = None
    """A second in which the archive saw this state, or the first one after it; None if there is no such second."""
    doubt: str = ""
    """Why the state may not be the one that the user wants, although it fits `--at`."""
    since: datetime | None = None
    """For a revision of the archive that no second has noted: the last known time before it."""

    @classmethod
    def within(cls, window: Window, revision: int, second: int | None = None) -> State:
        """The state at a revision of a window."""
        second = second if window.seconds.get(second or 0) == revision else window.second_of(revision)
        time = None if second is None else time_of(second)
        if revision == window.start:
            return cls(window.point, time=time)
        since = None
        if second is None or window.seconds[second] != revision:
            before = window.second_before(revision)
            since = window.point.time if before is None else time_of(before)
        return cls(window.point, revision, window.up_to(revision), time, since=since)

    def address(self, *, names_file: bool = False) -> str:
        """Return the value of `--at` that selects this state. In a fork, or with `names_file`, it also identifies the branch."""
        if self.revision is None:
            return self.point.id
        address = f"{self.point.id}@{self.revision}"
        if self.window is not None and (names_file or self.window.is_branch):
            return f"{address}.{self.window.file_id(self.revision)}"
        return address


class Newest(NamedTuple):
    """The newest state that can be restored. `problem` is the error of a batch behind which newer changes may lie."""

    state: State
    problem: errors.BackstayError | None = None


class ArchiveEnd(NamedTuple):
    """The archive has every change up to `time`, which is None without an archive. `problem` tells why it ends there."""

    time: datetime | None = None
    problem: str = ""


def time_of(second: int) -> datetime:
    """The time of a second since 1970."""
    return datetime.fromtimestamp(second, UTC)


class Timeline:
    """The timeline of the backups `points`, which are in the order of the catalogue.

    Everything is read when it is first needed, so all methods raise the errors of the storage. Damage is not raised: it shortens a
    window, and is in `problems`.
    """

    def __init__(self, repository: Repository, points: Sequence[Manifest]) -> None:
        self.repository, self.points = repository, points
        self._archive = ArchiveReader(repository, points)

    @property
    def has_archive(self) -> bool:
        """Whether changes between these backups were ever archived. Needs no identity."""
        return self._archive.exists

    @cached_property
    def windows(self) -> Sequence[Window]:
        """All windows, in the order of their backups."""
        return self._archive.windows()

    @cached_property
    def seconds(self) -> Mapping[int, Window]:
        """The window that restores each noted second."""
        found: dict[int, Window] = {}
        for window in self.windows:
            found.update(dict.fromkeys(window.seconds, window))
        return found

    @property
    def problems(self) -> Sequence[errors.BackstayError]:
        """Why the parts of the archive that were read so far end early: missing, damaged, forged and distrusted files."""
        return [problem for problem in self._archive.problems if not isinstance(problem, errors.KeyUnavailable)]

    @property
    def damage(self) -> Sequence[errors.BackstayError]:
        """The `problems` that somebody should look into. A revocation is deliberate, so it matters only until the next backup."""
        newest = [window.problem for point in self.points[-1:] for window in self.after(point)]
        problems = [problem for problem in self.problems if not _is_revoked(problem) or problem in newest]
        accepted = self._archive.problems_within(written_off(self.repository)) if problems else []
        return [problem for problem in problems if problem not in accepted]

    @property
    def missing_key(self) -> errors.BackstayError | None:
        """The error of a part of the archive that no given identity decrypts; None if there was no such part so far."""
        return next((problem for problem in self._archive.problems if isinstance(problem, errors.KeyUnavailable)), None)

    def facts(self, point: Manifest) -> PointFacts:
        """The facts of a backup. Raises `KeyUnavailable`, `ObjectDamaged`."""
        return self._archive.facts(point)

    def is_locked(self, point: Manifest) -> bool:
        """Whether no available key decrypts a backup. Raises `ObjectDamaged`."""
        try:
            self.facts(point)
        except errors.KeyUnavailable:
            return True
        return False

    def locked_after(self, time: datetime) -> Manifest | None:
        """The newest backup with archived changes after `time` that no available key decrypts. The names of batches tell that."""
        for point in reversed(self.points) if self.has_archive else ():
            if point.time > time and self._archive.has_taken_over(point) and self.is_locked(point):
                return point
            if self._reaches_beyond(point, time) and self._archive.is_locked(point):
                return point
        last = next((point for point in reversed(self.points) if point.time <= time), None)
        is_unknown = last is not None and self._reaches_beyond(last, time) is None  # dated batches
        return last if last is not None and is_unknown and self._archive.is_locked(last) else None

    def locked_beyond(self, newest: State) -> Manifest | None:
        """`locked_after` for the newest state that can be read."""
        return self.locked_after(max(_seen(newest), self.points[-1].time))

    def last_archived(self, point: Manifest) -> datetime | None:
        """The last second of any batch after `point`; None if the names of the batches do not tell. Needs no identity."""
        second = self._archive.index(point.lineage).last_second(point)
        return None if second is None else time_of(second)

    def abandoned_at(self, point: Manifest) -> datetime | None:
        """Return when the last abandoned branch after `point` ends, or None if the archive is not forked. Needs no identity."""
        second = self._archive.index(point.lineage).abandoned_second(point)
        return None if second is None else time_of(second)

    def after(self, point: Manifest) -> tuple[Window, ...]:
        """The windows that begin at `point`."""
        return self._archive.after(point)

    def at_second(self, second: int) -> State:
        """The state of a second that is in `seconds`."""
        window = self.seconds[second]
        revision, later = window.seconds[second], window.next
        if later is not None and self.is_locked(window.point):
            facts = self.facts(later)
            if facts.compact_revision <= revision:  # the history of the later backup has the same state
                return State(later, None if revision == facts.revision else revision, time=time_of(second))
        return State.within(window, revision, second)

    def at_revision(self, revision: int, points: Sequence[Manifest], *, only_backups: bool = False) -> list[State]:
        """One state with this revision for each history that has it, in `points` or in the archive after them.

        With `only_backups`, the revision must be that of a backup. Raises `KeyUnavailable` if one of `points` is locked.
        """
        found: dict[object, State] = {}
        for point in points:
            facts, history = self.facts(point), self.histories[point.id]
            if facts.revision == revision:
                found[history] = State(point)
            elif max(1, facts.compact_revision) <= revision < facts.revision:
                found.setdefault(history, State(point, revision))
        if only_backups:
            return list(found.values()) if any(state.revision is None for state in found.values()) else []
        is_in_backup = bool(found)
        for point in points if self.has_archive else ():
            facts, history = self.facts(point), self.histories[point.id]
            # A new key of a store that encrypts its values begins a lineage too, but the changes stay the same.
            if facts.revision >= revision or (is_in_backup and has_store_keys(facts.source)):
                continue
            for window in self.after(point):
                if revision > window.end:
                    continue
                other = found.get(history)
                if other is None:
                    found[history] = State.within(window, revision)
                elif window.batches and not self.agrees(window, other, revision):
                    found[window.file_id(revision)] = State.within(window, revision)
                elif other.revision is not None and other.time is None:
                    found[history] = other._replace(time=State.within(window, revision).time)
        return list(found.values())

    def in_file(self, revision: int, points: Sequence[Manifest], file_id: str) -> State | None:
        """Return the state at `revision` in the branch that `State.address` has identified, or None if there is none."""
        for window in (window for point in points for window in self.after(point)):
            if window.start < revision <= window.end and window.file_id(revision) == file_id:
                return State.within(window, revision)
        return None

    def branch_ends(self, point: Manifest) -> list[State]:
        """Return the last state of each branch after `point`, oldest first. The list is empty unless the archive is forked."""
        return [_end_of(window) for window in self.after(point) if window.is_branch and window.end > window.start]

    def hides_changes(self, state: State, second: int) -> bool:
        """Whether a gap of the archive lies between `state` and `second`, so that etcd may have changed meanwhile.

        The time after the newest state is no gap, and neither is the time between backups before or after the whole archive.
        """
        seen = int((state.time or state.point.time).timestamp())
        if seen >= second:
            return False
        if any(window.problem is not None for window in self.after(state.point)):
            return True
        noted = min((other for other in self.seconds if other > second), default=None)
        if state.time is None and (noted is None or min(self.seconds) > second):
            return False
        later = [State(point) for point in self.points if point.time.timestamp() >= second + 1][:1]
        later += [] if noted is None else [self.at_second(noted)]
        following = min(later, key=lambda other: other.time or other.point.time, default=None)
        return following is not None and self._identity(following) != self._identity(state)

    def newest(self) -> Newest:
        """The newest state: the last backup, or the last archived revision that continues it. Raises `KeyUnavailable`."""
        last = without_outdated(self.repository, self.points)[-1]
        own = self.after(last)
        best = _end_of(own[-1]) if own else State(last)
        others = [window for point in self._beside_last() for window in self.after(point) if window.next is None]
        for window in (*(window for window in own[:-1] if window.is_branch), *others):
            revision = self._identity(best)[1]
            if not window.start <= revision < window.end or not self.agrees(window, best, revision):
                continue
            if not self._ended_before(window, best):
                best = _end_of(window)
            elif all(other.next != last for other in self.after(window.point)):
                best = best._replace(doubt=_rolled_back(window, revision))
        revision, seen = self._identity(best)[1], _seen(best)
        hiding = [
            window for window in others if window.start <= revision < window.reach and not _is_revoked(window.problem)
        ]
        hiding += [window for window in own if best.point is last or self._reaches_beyond(last, seen) is not False]
        problem = next((window.problem for window in hiding if window.problem is not None), None)
        if problem is None and not self.is_locked(last) and (locked := self.locked_beyond(best)) is not None:
            best = best._replace(doubt=best.doubt or _locked_archive(locked))
        return Newest(best, problem)

    def archive_end(self) -> ArchiveEnd:
        """How far the archive reaches. Needs no identity: without one, the names and the hashes of the batches tell that."""
        ends = ((point, self._end_after(point)) for point in reversed(self.points) if self.has_archive)
        last, end = next(((point, end) for point, end in ends if end is not None), (None, None))
        if last is None or end is None or end.time is None:
            return ArchiveEnd()
        followed = [point for point in self._beside_last() if self._may_be_followed(point)]
        others = [(point, other) for point in followed if (other := self._end_after(point)) is not None]
        time = max([end.time, *(other.time for _, other in others if other.time is not None)])
        if not any(self._archive.is_locked(point) for point, _ in (*others, (self.points[-1], end))):
            with suppress(errors.KeyUnavailable):
                return ArchiveEnd(time, str(self.newest().problem or ""))
        # Nothing is lost behind a gap if another chain or a later backup has the changes.
        seen = max(time, self.points[-1].time)
        problems = [end.problem] if last is self.points[-1] and time == end.time else []
        problems += [other.problem for point, other in ((last, end), *others) if self._reaches_beyond(point, seen)]
        return ArchiveEnd(time, next(filter(None, problems), ""))

    @cached_property
    def histories(self) -> Mapping[str, History]:
        """The history of each backup, by its id. A locked backup counts to the history of the backup before it.

        A writer that has lost its memory continues the newest lineage, even if the cluster was restored meanwhile. So a lineage can
        contain several histories. A new history begins at a point that has a lower revision than the point before it, or the same
        revision with a different state, or a different cluster id, or whose host was reverted.
        """
        found: dict[str, History] = {}
        before: dict[str, Manifest] = {}
        numbers: Counter[str] = Counter()
        for point in sorted(self.points, key=lambda point: (point.lineage, point.sequence)):
            if not self.is_locked(point):
                numbers[point.lineage] += not self.continues(before.get(point.lineage, point), point)
                before[point.lineage] = point
            found[point.id] = point.lineage, numbers[point.lineage]
        return found

    def continues(self, older: Manifest, newer: Manifest) -> bool:
        """Whether a backup and the one after it have the same history. Reads no other backup. Raises `KeyUnavailable`."""
        if older.lineage != newer.lineage:
            return False
        if older is not newer and (comparison := newer.comparison) and comparison.outcome is ComparisonResult.REVERTED:
            return False
        earlier, later = self.facts(older), self.facts(newer)
        ids = {later.source.get("cluster"), earlier.source.get("cluster")} - {None}
        differs = later.revision == earlier.revision and later.state_digest != earlier.state_digest
        return later.revision >= earlier.revision and not differs and len(ids) <= 1

    def surely_continues(self, older: Manifest, newer: Manifest) -> bool:
        """As `continues`, but the host of `newer` must also have compared its backups since `older`, or since an earlier one.

        Otherwise etcd may have been emptied in between, and have counted past the revision of `older`.
        """
        if not self.continues(older, newer):
            return False
        if (comparison := newer.comparison) is None:
            return True
        first = self._first_of_series.get((newer.lineage, newer.writer, comparison.series), newer.sequence)
        return bool(comparison.series) and first <= older.sequence

    @cached_property
    def _first_of_series(self) -> Mapping[tuple[str, str, str], int]:
        """The lowest sequence of each series, by lineage, writer and series."""
        comparisons = ((point, point.comparison) for point in reversed(self.points))
        return {(point.lineage, point.writer, own.series): point.sequence for point, own in comparisons if own}

    def agrees(self, window: Window, other: State, revision: int) -> bool:
        """Whether `other` has the same records of `revision` as the batches of `window`.

        Numbers prove nothing: a restored etcd uses the same revisions again.
        """
        batches = (batch for batch in window.batches if batch.notes.start < revision <= batch.notes.end)
        records = [record for batch in batches for record in batch.reader.records() if record.main == revision]
        if not records:  # `revision` is that of the backup below the window
            return (
                other.window is None and self.facts(other.point).state_digest == self.facts(window.point).state_digest
            )
        holder = other.point if other.window is None else other.window.next
        if holder is not None:
            reader = PointReader(self.repository, holder)
            runs = [*reader.chain(), *reader.histories()]
        else:
            assert other.window is not None
            runs = [batch.reader for batch in other.window.batches if batch.notes.start < revision <= batch.notes.end]
        last = max(records, key=lambda record: record.sub)
        theirs = [record for run in runs for record in run.of_key(last.key) if record.main == revision]
        # Some releases of etcd drop the deletions of the revision at which they compact.
        return last in theirs or (
            last.tombstone and not theirs and self.facts(other.point).compact_revision == revision
        )

    def _identity(self, state: State) -> tuple[str, int]:
        """The lineage and the revision of a state."""
        return state.point.lineage, state.revision or self.facts(state.point).revision

    def _beside_last(self) -> list[Manifest]:
        """The backups whose batches may reach beyond the last backup, unless etcd has left their lineage."""
        last, left = self.points[-1], set[str]()
        parents = {point.lineage: point.parent.lineage for point in self.points if point.parent is not None}
        lineage = last.lineage
        while (lineage := parents.get(lineage, "")) and lineage not in left:
            left.add(lineage)
        points = [point for point in self.points if point.lineage not in left and point.cluster == last.cluster]
        by_key: dict[tuple[str, str], list[str]] = {}
        for point in points:
            by_key.setdefault((point.lineage, point.writer), []).append(point.id)
        wanted = {name for own in by_key.values() for name in own[-2:]}
        for lineage in {point.lineage for point in points}:
            wanted.update(f"{lineage}-{root}" for root in self._archive.index(lineage).busy_roots())
        return [point for point in points if point.id in wanted and point is not last]

    def _may_be_followed(self, point: Manifest) -> bool:
        """Whether `point` may have batches that no later backup has taken over."""
        return self._archive.is_locked(point) or any(window.next is None for window in self.after(point))

    def _ended_before(self, window: Window, state: State) -> bool:
        """Whether etcd was seen in `state` after the end of `window`, although the window has later revisions.

        Then etcd was restored to this very revision, and has not changed since. The records agree, so only clocks can tell.
        """
        return window.last_noted is not None and time_of(window.last_noted[0]) < _seen(state) - _CLOCK_TOLERANCE

    def _reaches_beyond(self, point: Manifest, time: datetime) -> bool | None:
        """Whether any batch after `point` has a second after `time`; None if the names of the batches do not tell."""
        last = self.last_archived(point)
        return None if last is None else last > time

    def _end_after(self, point: Manifest) -> ArchiveEnd | None:
        """How far the archive reaches from `point` on; None if it has nothing there."""
        windows = self.after(point)
        if not self._archive.is_locked(point):
            if not windows:
                return ArchiveEnd(point.time) if self._archive.has_taken_over(point) else None
            noted = next(filter(None, (window.last_noted for window in reversed(windows))), None)
            return ArchiveEnd(time_of(noted[0]) if noted else point.time, str(windows[-1].problem or ""))
        index = self._archive.index(point.lineage)
        if (end := index.intact_end(point)) is None:
            return ArchiveEnd(index.dated_arrival)
        gap = f"the change archive has a gap: batch {end.broken} after backup {point.id} is missing or corrupt"
        return ArchiveEnd(time_of(end.second) if end.second else point.time, gap if end.broken else "")


def _is_revoked(problem: errors.BackstayError | None) -> bool:
    return isinstance(problem, errors.WriterRevoked)


def _end_of(window: Window) -> State:
    return State.within(window, window.end, None if window.last_noted is None else window.last_noted[0])


def _seen(state: State) -> datetime:
    """The last time at which etcd had `state` or an older one."""
    return state.time or state.since or state.point.time


def _locked_archive(point: Manifest) -> str:
    return (
        f"the change archive may contain newer changes after backup {point.id}, but none of the available keys can "
        "decrypt them; to include them, specify a private key with --identity"
    )


def _rolled_back(window: Window, revision: int) -> str:
    other = fragment("--at {}", State.within(window, window.end).address())
    return (
        f"the change archive also contains revisions higher than {revision}, although their timestamps are earlier "
        "than this restore point. This means that either etcd was restored in the meantime or a clock was wrong. To "
        f"restore the higher revisions, use `{other}`"
    )
