"""Reads all retained versions of one object from the backups and change archives of all repositories, and from the
running etcd.

A week of the archive contains thousands of batches, so they are processed one backup at a time, reading only the part
of each batch that could contain the key.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import partial
from itertools import compress, count
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.blobs.wrappers.prefetch import ahead
from backstay.jobs.undelete.copy_search import copies_of
from backstay.kube.cluster_uid import is_same_etcd
from backstay.kube.objects import Objects, Settings, open_objects
from backstay.kube.objects.revision_times import Moments, moments_around
from backstay.kube.values import KubernetesObject
from backstay.repository.archive.batches import Batch
from backstay.repository.archive.reader import ArchiveReader
from backstay.repository.archive.timeline import State, Timeline, time_of
from backstay.repository.archive.windows import Window
from backstay.repository.lineage.catalogue import DAMAGE, read_catalogue
from backstay.repository.lineage.locked_backups import key_needed
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points.selection import LATEST, choose_point
from backstay.repository.repository import Repository
from backstay.resolve.point_in_time import state_name
from backstay.resolve.recent_history import HistoryPart, RecentHistory, sources_of_cluster
from backstay.resolve.repositories import opened_repository
from backstay.resolve.sources import Sources, find_repository
from backstay.resolve.store_keys import decrypted
from backstay.sources.repository.open import open_state
from backstay.telemetry import Progress, Reporter
from backstay.text.plural import counted, plural
from backstay.text.times import moment_text
from backstay.text.values import Revision

FindKeys = Callable[[Objects], Sequence[bytes]]
"""A function that returns the object's possible etcd keys at a restore point. It raises `ResourceUnknown` if the
resource type does not exist there.
"""


class KeptVersion(NamedTuple):
    """One version of an object. For a deletion, `object` is None and `deleted` is the time range in which the deletion
    happened.
    """

    revision: Revision
    object: KubernetesObject | None
    deleted: Moments = Moments("", "")
    after_backup: tuple[str, int] | None = None
    """The location of a version that was written after a backup: the ID of that backup, and a revision at which the
    version can be read.
    """
    copy: str = ""
    """The repository that contains this version, or "" if it is the repository with the newest data."""
    state: str = ""
    """The `--at` value that selects this version, or "" if the source is not a repository."""


@dataclass(slots=True, kw_only=True)
class Period:
    """The time range that was searched. `until` is None if the search included the running etcd."""

    since: datetime
    until: datetime | None
    locked: int
    """The number of backups that cannot be decrypted with the available keys."""
    has_gaps: bool = False
    problem: str = ""
    ranges: list[tuple[int, int]] = field(default_factory=list)
    """The revision ranges that were read, as (first, last) pairs."""

    @property
    def is_whole(self) -> bool:
        """Whether every change in the period was read."""
        return not (self.has_gaps or self.problem or self.locked)

    def describe(self, now: datetime) -> str:
        """Describe the period, for example `searched from 27 Dec 02:00 UTC up to the running etcd`."""
        end = "the running etcd" if self.until is None else f"{moment_text(self.until, now)} UTC"
        parts = [f"searched from {moment_text(self.since, now)} UTC up to {end}"]
        if self.locked:
            parts.append(
                f"{counted(self.locked, 'other backup')} {plural(self.locked, 'requires', 'require')} --identity"
            )
        if self.problem:
            parts.append(f"part of the history cannot be read: {self.problem}")
        elif self.has_gaps:
            parts.append("versions between backups may be missing")
        return "; ".join(parts)


class ObjectHistory(NamedTuple):
    """An object's versions, oldest first, and the period that was searched."""

    versions: Sequence[KeptVersion]
    period: Period


def read_object_history(
    sources: Sources,
    source: str,
    settings: Settings,
    find_keys: FindKeys,
    reporter: Reporter,
    keys: Sequence[Path] = (),
) -> ObjectHistory:
    """Read an object's history from the repository `source`, filling any gaps from the other repositories in `sources`.

    `keys` are the key files for an encrypted embedded server database. Raises the same errors as `Sources.open`.
    """
    history = _read_copy(sources, source, settings, find_keys, reporter, keys)
    beginnings = {copy.name: copy.oldest for copy in sources.copies.others} if sources.copies else {}
    for copy in copies_of(source, sources)[1:]:
        oldest = beginnings[copy.source]
        if history.period.is_whole and oldest is not None and oldest >= history.period.since:
            continue
        try:
            other = _read_copy(copy.sources, copy.source, settings, find_keys, reporter, keys)
        except errors.BackstayError as problem:
            reporter.warn(f"{copy.source} may contain more versions but cannot be read: {problem.what}")
            continue
        versions = [version._replace(copy=copy.source) for version in other.versions]
        history = ObjectHistory(merged(history.versions, versions), _joined(history.period, other.period))
    report_omissions(history.period, sources, source, reporter)
    return history


def report_omissions(period: Period, sources: Sources, source: str, reporter: Reporter) -> None:
    """Report recent changes that were saved but could not be read. The report is skipped if the same changes were read
    from the running etcd.
    """
    if period.until is None and not period.has_gaps:
        return
    if period.locked or period.problem or (sources.copies is not None and sources.copies.omissions):
        with suppress(*DAMAGE):  # The corruption is already reported in `period`.
            sources.report_omissions(source, reporter)


def merged(own: Sequence[KeptVersion], other: Sequence[KeptVersion]) -> Sequence[KeptVersion]:
    """Merge the lists of an object's versions from two repositories. Revision numbers are reused after etcd is
    restored, so only the versions written since the last restore are merged.
    """
    own_earlier, own_last = _split_at_restore(own)
    other_earlier, other_last = _split_at_restore(other)
    by_revision = {version.revision: version for version in own_last}
    for version in other_last:
        if by_revision.setdefault(version.revision, version).object != version.object:
            return own  # The other repository's history has diverged.
    joined = list(own_earlier or other_earlier)
    for revision in sorted(by_revision):
        if by_revision[revision].object != (joined[-1].object if joined else None):
            joined.append(by_revision[revision])
    return joined


def has_gaps(ranges: Iterable[tuple[int, int]]) -> bool:
    """Check whether there is a gap between the revision `ranges`."""
    reached = None
    for first, last in sorted(ranges):
        if reached is not None and first > reached:
            return True
        reached = max(reached or last, last)
    return False


def _split_at_restore(versions: Sequence[KeptVersion]) -> tuple[Sequence[KeptVersion], Sequence[KeptVersion]]:
    start = len(versions) - 1
    while start > 0 and versions[start - 1].revision < versions[start].revision:
        start -= 1
    return versions[: max(start, 0)], versions[max(start, 0) :]


def _joined(own: Period, other: Period) -> Period:
    ranges = [*own.ranges, *other.ranges]
    return replace(
        own,
        since=min(own.since, other.since),
        locked=max(own.locked, other.locked),
        has_gaps=has_gaps(ranges),
        ranges=ranges,
    )


def _read_copy(
    sources: Sources, source: str, settings: Settings, find_keys: FindKeys, reporter: Reporter, keys: Sequence[Path]
) -> ObjectHistory:
    named = find_repository(source, sources.access)
    assert named is not None
    location, _, access = named
    cache = sources.cache_directory(access)
    with (
        opened_repository(location, access, reporter, read_only=True, cache=cache, accepts_remains=True) as repository,
        RecentHistory(sources_of_cluster(sources, source), settings, keys) as recent,
    ):
        catalogue = read_catalogue(repository)
        points = (catalogue if sources.in_part else catalogue.require_intact()).of_cluster(sources.cluster)
        choose_point(repository, points, LATEST)  # Reject a repository that is empty or contains several clusters.
        reader = _HistoryReader(repository, points, settings, keys)
        live = recent.live  # This may prompt for a password.
        progress = reporter.watch()
        try:
            return reader.read(find_keys, live, progress)
        finally:
            progress.finish()


class _HistoryReader:
    """Reads one object's history from one repository. Versions are grouped by etcd history, because revisions are not
    comparable across a restore.
    """

    def __init__(
        self, repository: Repository, points: Sequence[Manifest], settings: Settings, keys: Sequence[Path]
    ) -> None:
        self._repository = repository
        self._settings = settings
        self._store_keys = keys
        self._timeline = Timeline(repository, points)
        self._archive = ArchiveReader(repository, points)
        self._points = [point for point in points if not self._timeline.is_locked(point)]
        if not self._points:
            raise key_needed(repository, points[-1], "read the history of an object")
        locked = len(points) - len(self._points)
        self._period = Period(since=self._points[0].time, until=self._points[-1].time, locked=locked)
        self._keys: Sequence[bytes] = ()
        self._found: dict[object, dict[Revision, KeptVersion]] = {}
        self._reached: dict[object, int] = {}

    def read(self, find_keys: FindKeys, live: HistoryPart | None, progress: Progress) -> ObjectHistory:
        last = self._points[-1]
        with self._opened(State(last)) as newest:
            if live is not None and not (
                is_same_etcd(newest, live.objects) and newest.revision <= live.objects.revision
            ):
                live = None
        self._keys = self._find_keys(find_keys, live)
        # Read etcd first, because it may compact its history while the backups are being read.
        recent = [] if live is None else self._versions_in(live.objects, live.time)
        progress.begin("reading the backups and their changes", sum(map(self._size_of, self._points)))
        for point in self._points:
            try:
                self._read_backup(point)
                self._read_archive(point)
            except DAMAGE as problem:
                self._period.problem = problem.what
            progress.advance(self._size_of(point))
        if live is not None:
            self._add(last, [one._replace(after_backup=(last.id, max(one.revision, live.first))) for one in recent])
            self._note_range(last, live.first, live.objects.revision)
            self._period.until = None
        return ObjectHistory(_in_order([[own[at] for at in sorted(own)] for own in self._found.values()]), self._period)

    def _find_keys(self, find_keys: FindKeys, live: HistoryPart | None) -> Sequence[bytes]:
        """Find the object's etcd keys, trying each backup and then the running etcd, because the CRD may have been
        deleted or may be newer than all backups.
        """
        for point in reversed(self._points):
            try:
                with self._opened(State(point)) as objects:
                    return find_keys(objects)
            except errors.ResourceUnknown:
                if point is self._points[0] and live is None:
                    raise
        assert live is not None
        return find_keys(live.objects)

    def _read_backup(self, point: Manifest) -> None:
        facts = self._timeline.facts(point)
        self._note_range(point, facts.revision if point.is_state_only else facts.compact_revision, facts.revision)
        with self._opened(State(point)) as objects:
            known = self._found.get(self._history_of(point), {})
            self._add(point, self._versions_in(objects, point.time, known))

    def _versions_in(self, objects: Objects, time: datetime, known: Collection[int] = ()) -> list[KeptVersion]:
        """Return the object's versions that are stored in `objects`, skipping the revisions in `known`.

        If there are none, the object may have been deleted and the record of its deletion compacted. The result is then
        a placeholder deletion at the latest revision.
        """
        stored = [past for key in self._keys for past in objects.versions(key)]
        unknown = Moments("", _stamp(time))
        if not stored:
            return [KeptVersion(objects.revision, None, unknown)]
        new = [past for past in stored if past.revision not in known]
        deletions = {past.revision for past in new if past.object is None}
        exact = deletions and {past.revision for key in self._keys for past in objects.history(key)}
        moments = moments_around(objects, deletions & exact)
        return [KeptVersion(past.revision, past.object, moments.get(past.revision, unknown)) for past in new]

    def _read_archive(self, point: Manifest) -> None:
        # An `ArchiveReader` caches batches in memory, so create a new one for each backup.
        has_batches = self._archive.index(point.lineage).may_follow(point)
        archive = ArchiveReader(self._repository, self._timeline.points) if has_batches else self._archive
        for window in archive.after(point):
            self._add(point, list(self._archived_versions(window)))
            self._note_range(point, window.start, window.end)
            if window.problem is not None:
                self._period.problem = window.problem.what
            if window.last_noted is not None and self._period.until is not None:
                self._period.until = max(self._period.until, time_of(window.last_noted[0]))

    def _archived_versions(self, window: Window) -> Iterator[KeptVersion]:
        calls = (partial(self._has_key, batch) for batch in window.batches)
        answers = ahead(calls, self._repository.store.features().reads_at_once)
        having = tuple(batch for batch, answer in zip(window.batches, answers, strict=True) if answer())
        if not having and window.next is None:
            return
        with self._opened(State(window.point, window.end, replace(window, batches=having))) as objects:
            for past in (past for key in self._keys for past in objects.versions(key) if past.revision > window.start):
                version = KeptVersion(past.revision, past.object, after_backup=(window.point.id, past.revision))
                version = version._replace(state=State(window.point, past.revision, window).address())
                yield (
                    version if past.object is not None else version._replace(deleted=_moments_in(window, past.revision))
                )

    def _has_key(self, batch: Batch) -> bool:
        return any(True for key in self._keys for _ in batch.reader.of_key(key))

    def _add(self, point: Manifest, versions: Sequence[KeptVersion]) -> None:
        found = self._found.setdefault(self._history_of(point), {})
        for version in versions:
            found.setdefault(version.revision, version._replace(state=self._state_with(version, point)))

    def _state_with(self, version: KeptVersion, point: Manifest) -> str:
        if version.after_backup is not None:
            return version.state or "{}@{}".format(*version.after_backup)
        facts = self._timeline.facts(point)
        first = facts.revision if point.is_state_only else facts.compact_revision
        return state_name(point.id, facts.revision, max(version.revision, first))

    def _note_range(self, point: Manifest, first: int, last: int) -> None:
        self._period.ranges.append((first, last))
        history = self._history_of(point)
        reached = self._reached.get(history, first)
        self._period.has_gaps |= first > reached
        self._reached[history] = max(reached, last)

    def _history_of(self, point: Manifest) -> object:
        """Return an identifier for the etcd revision history that a backup belongs to. A backup that `repair` stored to
        replace a lost one belongs to the same chain of backups as the lost one.
        """
        return point.original[0], self._timeline.histories[point.id][1]

    def _size_of(self, point: Manifest) -> int:
        batches = self._archive.index(point.lineage).following(point, point.time)
        return sum(run.size for run in point.runs) + sum(blob.size for blob in batches)

    @contextmanager
    def _opened(self, state: State) -> Iterator[Objects]:
        with open_state(self._repository, state) as opened:
            yield open_objects(decrypted(opened, self._store_keys), self._settings)


def _in_order(histories: Sequence[Sequence[KeptVersion]]) -> list[KeptVersion]:
    """Combine an object's versions from before and after each restore of etcd into one list.

    The history of a restored etcd starts with versions that are already in the list. Only the last of these duplicates
    is kept, because it is the version that the restore brought back.
    """
    ordered: list[KeptVersion] = []
    for versions in histories:
        seen = {version.revision: version.object for version in ordered}
        is_new = (one.revision not in seen or seen[one.revision] != one.object for one in versions)
        repeated = next(compress(count(), is_new), len(versions))
        for version in versions[max(0, repeated - 1) :]:
            if version.object != (ordered[-1].object if ordered else None):
                ordered.append(version)
    return ordered


def _moments_in(window: Window, revision: int) -> Moments:
    before = window.second_before(revision)
    reached = window.second_of(revision)
    return Moments(
        _stamp(window.point.time if before is None else time_of(before)),
        "" if reached is None else _stamp(time_of(reached)),
    )


def _stamp(time: datetime) -> str:
    return f"{time:%Y-%m-%dT%H:%M:%S}Z"
