"""Reads every retained version of all objects for `kube search --history`, from all repositories, their change archives
and the running etcd.
"""

import hashlib
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime

from backstay import errors
from backstay.formats.mvcc import KeyValue
from backstay.jobs.undelete.copy_search import Copy, copies_of
from backstay.jobs.undelete.object_history import Period, has_gaps, report_omissions
from backstay.kube.cluster_uid import is_same_etcd
from backstay.kube.objects import Objects, open_objects
from backstay.kube.safe_access import text
from backstay.kube.values import KubernetesObject
from backstay.repository.archive.timeline import State, Timeline, time_of
from backstay.repository.lineage.catalogue import DAMAGE, read_catalogue
from backstay.repository.lineage.locked_backups import key_needed
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points.selection import LATEST, choose_point
from backstay.repository.repository import Repository
from backstay.resolve.kube_settings import KubeSettings
from backstay.resolve.recent_history import HistoryPart, RecentHistory, sources_of_cluster
from backstay.resolve.repositories import opened_repository
from backstay.resolve.sources import find_repository
from backstay.resolve.store_keys import decrypted
from backstay.sources.repository.open import open_state
from backstay.telemetry import Reporter

Versions = Callable[[Objects, Callable[[KeyValue], bool]], Iterator[KubernetesObject]]
"""A function that yields the matching object versions from a restore point and its revision history. Its second
argument is a filter that selects the key-value pairs to decode.

It raises `ResourceUnknown` if the resource type does not exist at that restore point.
"""


class KeptObjects:
    """A scan of all object versions in the repository `source`. After `read`, `period` describes the time range covered."""

    def __init__(self, kube: KubeSettings, source: str, versions: Versions, reporter: Reporter) -> None:
        self._kube = kube
        self._source = source
        self._versions = versions
        self._reporter = reporter
        self._settings = kube.settings()
        self._seen: set[tuple[bytes, int, str]] = set()
        self._digests: set[bytes] = set()
        self._ranges: list[tuple[int, int]] = []
        self._times: list[datetime] = []
        self._locked: set[datetime] = set()
        self._problem = ""
        self._has_read_etcd = False
        self._unknown_type: errors.BackstayError | None = None
        self._knows_type = False

    @property
    def period(self) -> Period:
        return Period(
            since=min(self._times),
            until=None if self._has_read_etcd else max(self._times),
            locked=len(self._locked - set(self._times)),
            has_gaps=has_gaps(self._ranges),
            problem=self._problem,
        )

    def read(self) -> Iterator[KubernetesObject]:
        """Yield each object version once. Raises `ResourceUnknown` if the resource type does not exist in any backup,
        or any error from opening `source`.
        """
        kube = self._kube
        first, *others = copies_of(self._source, kube.sources)
        with RecentHistory(sources_of_cluster(kube.sources, self._source), self._settings, kube.store_keys) as recent:
            yield from self._in_copy(first, recent.live)
        for copy in others:
            try:
                yield from self._in_copy(copy, None)
            except errors.BackstayError as problem:
                self._problem = f"{copy.source}: {problem.what}"
        if self._unknown_type is not None and not self._knows_type:
            raise self._unknown_type
        report_omissions(self.period, kube.sources, self._source, self._reporter)

    def _in_copy(self, copy: Copy, live: HistoryPart | None) -> Iterator[KubernetesObject]:
        named = find_repository(copy.source, copy.sources.access)
        assert named is not None
        location, _, access = named
        cache = copy.sources.cache_directory(access)
        with opened_repository(location, access, self._reporter, read_only=True, cache=cache) as repository:
            points = read_catalogue(repository).require_intact().of_cluster(copy.sources.cluster)
            choose_point(repository, points, LATEST)  # Reject a repository that is empty or contains several clusters.
            timeline = Timeline(repository, points)
            readable = [point for point in points if not timeline.is_locked(point)]
            if not readable:
                raise key_needed(repository, points[-1], "search the history")
            self._locked.update(point.time for point in points if point not in readable)
            # Read etcd first, because it may compact its history while the backups are being read.
            if live is not None:
                yield from self._in_etcd(repository, readable[-1], live)
            for point in reversed(readable):
                try:
                    yield from self._at_backup(repository, points, point)
                except DAMAGE as problem:
                    self._problem = problem.what

    def _in_etcd(self, repository: Repository, last: Manifest, live: HistoryPart) -> Iterator[KubernetesObject]:
        with self._opened(repository, State(last)) as newest:
            self._has_read_etcd = is_same_etcd(newest, live.objects) and newest.revision <= live.objects.revision
        if self._has_read_etcd:
            self._ranges.append((live.first, live.objects.revision))
            yield from self._new_in(live.objects)

    def _at_backup(
        self, repository: Repository, points: Sequence[Manifest], point: Manifest
    ) -> Iterator[KubernetesObject]:
        # A `Timeline` caches archive batches in memory, so create a new one for each backup.
        timeline = Timeline(repository, points)
        facts = timeline.facts(point)
        self._times.append(point.time)
        self._ranges.append((facts.revision if point.is_state_only else facts.compact_revision, facts.revision))
        with self._opened(repository, State(point)) as objects:
            yield from self._new_in(objects)
        for window in timeline.after(point):
            if window.problem is not None:
                self._problem = window.problem.what
            if window.last_noted is not None:
                self._times.append(time_of(window.last_noted[0]))
            if window.end > window.start:
                self._ranges.append((window.start, window.end))
                with self._opened(repository, State.within(window, window.end)) as objects:
                    yield from self._new_in(objects)

    def _new_in(self, objects: Objects) -> Iterator[KubernetesObject]:
        try:
            for obj in self._versions(objects, self._is_unread):
                version = obj.key, obj.mod_revision, text(obj.json, "metadata", "uid")
                if version not in self._seen:
                    self._seen.add(version)
                    yield obj
        except errors.ResourceUnknown as unknown:  # The CRD was created after this restore point or deleted before it.
            self._unknown_type = unknown
        else:
            self._knows_type = True

    def _is_unread(self, item: KeyValue) -> bool:
        """Check whether `item` has not been seen before. The value is compared too, because a restored etcd reuses
        revision numbers.
        """
        digest = hashlib.sha256(b"%d %d %b" % (item.mod_revision, len(item.key), item.key))
        digest.update(item.value)
        count = len(self._digests)
        self._digests.add(digest.digest())
        return len(self._digests) > count

    @contextmanager
    def _opened(self, repository: Repository, state: State) -> Iterator[Objects]:
        with open_state(repository, state) as opened:
            yield open_objects(decrypted(opened, self._kube.store_keys), self._settings)
