"""The timeline of a repository: its restore points and the gaps between them.

Most commands that work with archived changes rely on this module. `spans` converts the timeline into the rows of
`backstay list`, and `garbage` finds the archive batches that no restore point needs.

* A restore point (`State`) is a backup, a revision in a backup's history or a revision in the change archive.
* A second is restorable if a backup was taken during it or the change archive recorded it.
* Restore points are ordered by their backup's position in the catalogue, then by revision.

Restore points are computed from signed content and object names, not from modification times. Timestamps are only
labels: if a clock shows the same second twice, that second refers to the later restore point.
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

type _Window = Window | None  # A type alias avoids triggering the lazy import.
_CLOCK_TOLERANCE = timedelta(seconds=2)
History = tuple[str, int]
"""Identifies one etcd revision history as a pair: the ID of a lineage (a chain of backups) and the number of the
history within that lineage.
"""


class State(NamedTuple):
    """A restore point, based on the backup `point`. It can be the backup itself, an older revision from the backup's
    history, or a later revision from the archived changes in `window`.
    """

    point: Manifest
    revision: int | None = None
    """The revision to restore, or None for the backup's own revision."""
    window: _Window = None
    time: datetime | None = None
    """The time of this revision according to the change archive, to the second. If the revision has no timestamp, the
    next timestamp in the archive is used. None if there is no later timestamp either.
    """
    doubt: str = ""
    """A warning that this restore point may not be the one the user intended, even though it matches `--at`."""
    since: datetime | None = None
    """If the change archive has no timestamp for this revision, the last timestamp recorded before it. Otherwise None."""

    @classmethod
    def within(cls, window: Window, revision: int, second: int | None = None) -> State:
        """Return the restore point at `revision` in `window`."""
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
        """Return the `--at` value that selects this restore point.

        If the change archive has forked, the revision alone is ambiguous, so a short hash of the archive file is
        appended. `names_file` appends the hash even without a fork.
        """
        if self.revision is None:
            return self.point.id
        address = f"{self.point.id}@{self.revision}"
        if self.window is not None and (names_file or self.window.is_branch):
            return f"{address}.{self.window.file_id(self.revision)}"
        return address


class Newest(NamedTuple):
    """The most recent restore point. If there may be later changes that cannot be read because an archive batch is
    unusable, `problem` is that batch's error.
    """

    state: State
    problem: errors.BackstayError | None = None


class ArchiveEnd(NamedTuple):
    """The time up to which all changes are archived, or None if there is no change archive. If the archive ends early
    because of an error, `problem` describes that error.
    """

    time: datetime | None = None
    problem: str = ""


def time_of(second: int) -> datetime:
    """Convert a Unix timestamp to a UTC datetime."""
    return datetime.fromtimestamp(second, UTC)


class Timeline:
    """The timeline of restore points that a list of backups provides. The backups (`points`) must be in the same order
    as in the repository's catalogue.

    Data is read lazily, so any method may raise a storage error. Corruption in the change archive does not normally
    raise an error. Instead, it shortens the restorable period and is reported in `problems`.
    """

    def __init__(self, repository: Repository, points: Sequence[Manifest]) -> None:
        self.repository, self.points = repository, points
        self._archive = ArchiveReader(repository, points)

    @property
    def has_archive(self) -> bool:
        """Whether the backups' lineages have any archived changes. This does not require a private key."""
        return self._archive.exists

    @cached_property
    def windows(self) -> Sequence[Window]:
        """All restorable windows, ordered by the backup that they follow."""
        return self._archive.windows()

    @cached_property
    def seconds(self) -> Mapping[int, Window]:
        """Maps each archived second (a Unix timestamp) to the part of the change archive (`Window`) from which it can
        be restored.
        """
        found: dict[int, Window] = {}
        for window in self.windows:
            found.update(dict.fromkeys(window.seconds, window))
        return found

    @property
    def problems(self) -> Sequence[errors.BackstayError]:
        """The errors that truncate the parts of the change archive read so far: missing, corrupt, forged or untrusted files."""
        return [problem for problem in self._archive.problems if not isinstance(problem, errors.KeyUnavailable)]

    @property
    def damage(self) -> Sequence[errors.BackstayError]:
        """The archive errors that need an operator's attention. Losses that have already been acknowledged are
        excluded. Revoking a key is deliberate, so the resulting errors are reported only until the next backup.
        """
        newest = [window.problem for point in self.points[-1:] for window in self.after(point)]
        problems = [problem for problem in self.problems if not _is_revoked(problem) or problem in newest]
        accepted = self._archive.problems_within(written_off(self.repository)) if problems else []
        return [problem for problem in problems if problem not in accepted]

    @property
    def missing_key(self) -> errors.BackstayError | None:
        """The error for a part of the change archive that none of the available keys can decrypt, or None if no such
        part has been read.
        """
        return next((problem for problem in self._archive.problems if isinstance(problem, errors.KeyUnavailable)), None)

    def facts(self, point: Manifest) -> PointFacts:
        """Return a backup's metadata. Raises `KeyUnavailable` or `ObjectDamaged` if it cannot be read."""
        return self._archive.facts(point)

    def is_locked(self, point: Manifest) -> bool:
        """Check whether the key needed to decrypt a backup is unavailable. Raises `ObjectDamaged` if the backup is corrupt."""
        try:
            self.facts(point)
        except errors.KeyUnavailable:
            return True
        return False

    def locked_after(self, time: datetime) -> Manifest | None:
        """Find archived changes that are later than `time` and cannot be decrypted. Returns the newest backup that has
        such changes, or None. The times are taken from the batch names.
        """
        for point in reversed(self.points) if self.has_archive else ():
            if point.time > time and self._archive.has_taken_over(point) and self.is_locked(point):
                return point
            if self._reaches_beyond(point, time) and self._archive.is_locked(point):
                return point
        last = next((point for point in reversed(self.points) if point.time <= time), None)
        # Batches with old-style names have only a date in the name, so it may be unknown whether they are later than
        # `time`.
        is_unknown = last is not None and self._reaches_beyond(last, time) is None
        return last if last is not None and is_unknown and self._archive.is_locked(last) else None

    def locked_beyond(self, newest: State) -> Manifest | None:
        """Look for archived changes that are newer than the last readable restore point (`newest`) but cannot be
        decrypted. Return the newest backup that is followed by such changes, or None.
        """
        return self.locked_after(max(_seen(newest), self.points[-1].time))

    def last_archived(self, point: Manifest) -> datetime | None:
        """Return the latest time covered by the change archive after the backup `point`. The time comes from the names
        of the archive batches, so no private key is needed. Return None if the names do not contain a time.
        """
        second = self._archive.index(point.lineage).last_second(point)
        return None if second is None else time_of(second)

    def abandoned_at(self, point: Manifest) -> datetime | None:
        """Return the time at which the most recently abandoned branch of the change archive ends. Only the archive
        after the backup `point` is considered. Return None if it has not forked into branches. This does not require a
        private key.
        """
        second = self._archive.index(point.lineage).abandoned_second(point)
        return None if second is None else time_of(second)

    def after(self, point: Manifest) -> tuple[Window, ...]:
        """Return the periods covered by point-in-time recovery that start at the backup `point`."""
        return self._archive.after(point)

    def at_second(self, second: int) -> State:
        """Return the restore point for `second`, which must be a key of `seconds`."""
        window = self.seconds[second]
        revision, later = window.seconds[second], window.next
        if later is not None and self.is_locked(window.point):
            facts = self.facts(later)
            if facts.compact_revision <= revision:  # The later backup's revision history contains the same data.
                return State(later, None if revision == facts.revision else revision, time=time_of(second))
        return State.within(window, revision, second)

    def at_revision(self, revision: int, points: Sequence[Manifest], *, only_backups: bool = False) -> list[State]:
        """Find the restore points at `revision` in the given backups and in the change archive that follows them.

        A restored cluster can reuse revision numbers, so the result has one restore point for each revision history
        that contains the revision. If `only_backups` is true, the result is empty unless a backup was taken at exactly
        that revision. Raises `KeyUnavailable` if one of the backups cannot be decrypted.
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
            # Rotating the embedded server's encryption key starts a new chain of backups, as a restore does. However,
            # both chains then contain the same changes, so do not list the revision twice.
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
        """Return the restore point at `revision`, or None if there is none. A restored etcd reuses revision numbers, so
        `file_id` identifies which branch of the history is meant. `State.address` generates these IDs.
        """
        for window in (window for point in points for window in self.after(point)):
            if window.start < revision <= window.end and window.file_id(revision) == file_id:
                return State.within(window, revision)
        return None

    def branch_ends(self, point: Manifest) -> list[State]:
        """Return the last restore point of each branch, oldest first, if the change archive forks after the backup
        `point`. Otherwise, return an empty list.
        """
        return [_end_of(window) for window in self.after(point) if window.is_branch and window.end > window.start]

    def hides_changes(self, state: State, second: int) -> bool:
        """Check whether changes may be missing from the archive between the restore point `state` and the Unix time
        `second`.

        The time after the newest restore point does not normally count as a gap. Neither does a period before or after
        archiving in which only backups were taken.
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
        """Return the most recent restore point: normally the last backup, or the last revision archived after it.
        Raises `KeyUnavailable` if it cannot be decrypted.
        """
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
        """Return the time up to which changes are archived. Without a private key, this is determined from the batches'
        names and hashes, or from the upload times of batches that are named by date.
        """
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
        # A gap does not lose any data if another chain or a later backup contains the changes.
        seen = max(time, self.points[-1].time)
        problems = [end.problem] if last is self.points[-1] and time == end.time else []
        problems += [other.problem for point, other in ((last, end), *others) if self._reaches_beyond(point, seen)]
        return ArchiveEnd(time, next(filter(None, problems), ""))

    @cached_property
    def histories(self) -> Mapping[str, History]:
        """The etcd revision history to which each backup belongs, keyed by backup ID.

        One lineage (chain of backups) can span several histories. This happens because a host that has lost its local
        state continues the newest lineage, even if the cluster has since been restored. A backup starts a new history
        if, compared with the previous backup:
        * its revision is lower;
        * it has the same revision but different data;
        * it has a different cluster ID; or
        * its host was reverted.

        A backup that cannot be decrypted is assigned to the previous backup's history.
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
        """Check whether two consecutive backups belong to the same revision history, without reading other backups. May
        raise `KeyUnavailable` if either cannot be decrypted.
        """
        if older.lineage != newer.lineage:
            return False
        if older is not newer and (comparison := newer.comparison) and comparison.outcome is ComparisonResult.REVERTED:
            return False
        earlier, later = self.facts(older), self.facts(newer)
        ids = {later.source.get("cluster"), earlier.source.get("cluster")} - {None}
        differs = later.revision == earlier.revision and later.state_digest != earlier.state_digest
        return later.revision >= earlier.revision and not differs and len(ids) <= 1

    def surely_continues(self, older: Manifest, newer: Manifest) -> bool:
        """Check whether the backups `older` and `newer` definitely belong to the same revision history.

        Comparing only these two backups (`continues`) is not enough, because etcd could have been wiped in between and
        then have reached a higher revision again. To rule that out, the host that took `newer` must have compared each
        of its backups with the previous one, going back at least to `older`. This check is skipped if the manifest of
        `newer` does not record a comparison.
        """
        if not self.continues(older, newer):
            return False
        if (comparison := newer.comparison) is None:
            return True
        first = self._first_of_series.get((newer.lineage, newer.writer, comparison.series), newer.sequence)
        return bool(comparison.series) and first <= older.sequence

    @cached_property
    def _first_of_series(self) -> Mapping[tuple[str, str, str], int]:
        """The sequence number of the first backup in each series, keyed by (lineage, writer, series). A series is the
        backups that a host took with the same local state directory (see `Comparison`).
        """
        comparisons = ((point, point.comparison) for point in reversed(self.points))
        return {(point.lineage, point.writer, own.series): point.sequence for point, own in comparisons if own}

    def agrees(self, window: Window, other: State, revision: int) -> bool:
        """Check whether `revision` ends with the same write in the restore point `other` as in the archive batches of
        `window`.

        Equal revision numbers are not enough, because a restored etcd reuses them for different writes.
        """
        batches = (batch for batch in window.batches if batch.notes.start < revision <= batch.notes.end)
        records = [record for batch in batches for record in batch.reader.records() if record.main == revision]
        # The batches have no records at this revision, so it must be the revision of the backup that they follow.
        # Compare the backups instead.
        if not records:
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
        # Some etcd releases drop the tombstones at the compact revision.
        return last in theirs or (
            last.tombstone and not theirs and self.facts(other.point).compact_revision == revision
        )

    def _identity(self, state: State) -> tuple[str, int]:
        """Return the backup lineage and revision that identify a restore point."""
        return state.point.lineage, state.revision or self.facts(state.point).revision

    def _beside_last(self) -> list[Manifest]:
        """Return the earlier backups that may be followed by archived changes newer than the last backup. Older chains
        of backups (lineages) are skipped if the last backup's chain has replaced them.
        """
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
        """Check whether changes may have been archived after the backup `point` that no later backup contains."""
        return self._archive.is_locked(point) or any(window.next is None for window in self.after(point))

    def _ended_before(self, window: Window, state: State) -> bool:
        """Check whether the archived changes in `window` ended before etcd was last seen at the restore point `state`.

        The window reaches a higher revision than `state`, so this means that etcd was restored to `state` and has not
        changed since. Such a restore leaves no trace in the records, so only the timestamps reveal it.
        """
        return window.last_noted is not None and time_of(window.last_noted[0]) < _seen(state) - _CLOCK_TOLERANCE

    def _reaches_beyond(self, point: Manifest, time: datetime) -> bool | None:
        """Check whether the last batch after the backup `point` is later than `time`. Returns None if the batch names
        do not contain timestamps.
        """
        last = self.last_archived(point)
        return None if last is None else last > time

    def _end_after(self, point: Manifest) -> ArchiveEnd | None:
        """Return the end of the change archive at or after the backup `point`, or None if nothing was archived there."""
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
    """Return the last time at which etcd is known to have had no changes newer than the restore point `state`."""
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
