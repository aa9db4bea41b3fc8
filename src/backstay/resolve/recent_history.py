"""Read changes that have not been backed up yet from the running etcd's revision history, which the API server compacts
every five minutes.
"""

import logging
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from datetime import datetime
from functools import cached_property
from pathlib import Path

from backstay import errors
from backstay.durable.state_directory import StateDirectory
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.kube.cluster_uid import is_same_etcd
from backstay.kube.export.facts import look_up
from backstay.kube.export.references import FIRST_NAMESPACE
from backstay.kube.history.losses import Present
from backstay.kube.objects import Objects, Settings, open_objects
from backstay.kube.safe_access import text
from backstay.resolve.clusters import host_root, listens, reach
from backstay.resolve.legacy_history import legacy_files, modification_time, with_legacy_key
from backstay.resolve.login import configured_connection
from backstay.resolve.repository_names import configured_cluster
from backstay.resolve.retention_policy import with_entry_of
from backstay.resolve.sources import Sources, find_repository
from backstay.resolve.store_keys import decrypted
from backstay.runtime.clock import SystemClock
from backstay.runtime.closeable import Closing
from backstay.sources.live import LiveSource
from backstay.sources.open import LIVE, open_direct
from backstay.sources.selection import Selection
from backstay.sources.source import Source
from backstay.text.values import Revision

COMPACTED = "etcd has compacted its history"
_OTHER_CLUSTER = "the running etcd belongs to a different cluster or has been restored"
_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class HistoryPart:
    """A range of etcd revisions that can be read from a single source.

    `source` is either `live` (the running etcd) or the path of a snapshot. The range runs from `first` to
    `objects.revision`, and `time` is the timestamp of the end of the range.
    """

    source: str
    objects: Objects
    first: Revision
    time: datetime

    def has(self, revision: int) -> bool:
        """Check whether the data at `revision` can be read from this range."""
        return self.first <= revision <= self.objects.revision


class RecentHistory(Closing):
    """The recent revision history of a running etcd.

    `sources` specifies the etcd. `present` is a callback that reads objects from the Kubernetes cluster, and is used to
    check that the etcd belongs to that cluster.

    An unreachable etcd is not an error, because the backups can still be restored. `why_missing` then contains the
    reason.
    """

    def __init__(
        self, sources: Sources, settings: Settings, keys: Sequence[Path] = (), present: Present | None = None
    ) -> None:
        self._sources = sources
        self._settings = settings
        self._keys = keys
        self._present = present
        self._opened = ExitStack()
        self.directory = StateDirectory(sources.access.state_directory).kube_restore
        self.why_missing = COMPACTED

    def after(self, backup: Objects, until: int | None = None) -> Iterator[HistoryPart]:
        """Yield the available parts of etcd's revision history between `backup` and revision `until`, newest first. The
        parts overlap only at their boundaries.
        """
        for part in self._parts():
            if not is_same_etcd(backup, part.objects) or part.objects.revision < backup.revision:
                if part.source == LIVE:
                    self.why_missing = _OTHER_CLUSTER
                continue
            first = max(part.first, backup.revision)
            last = Revision(min(part.objects.revision, until or part.objects.revision))
            if first <= last and first != until:
                yield replace(part, objects=part.objects.at(last), first=first)
                until = first

    def part_with(self, revision: int, backup: Objects) -> HistoryPart | None:
        """Return the history range that contains `revision` and comes from the same etcd as `backup`, if any."""
        having = (part for part in self._parts() if part.has(revision) and is_same_etcd(backup, part.objects))
        return next(having, None)

    def is_of_running_etcd(self, backup: Source) -> bool:
        """Check whether `backup` is known to have been taken from the running etcd."""
        objects = open_objects(decrypted(backup, self._keys), self._settings)
        return self.live is not None and is_same_etcd(objects, self.live.objects)

    def close(self) -> None:
        self._opened.close()

    def _parts(self) -> Iterator[HistoryPart]:
        if self.live is not None:
            yield self.live
        yield from self._legacy_parts

    @cached_property
    def connection(self) -> ConnectionOptions:
        """The connection options for the running etcd. Raises the same errors as `reach`."""
        sources = self._sources
        root = host_root(sources.access.environment)
        # The user did not request this connection. If backstay is working on another host's files, the local default
        # address is unlikely to be the right etcd, so do not probe it.
        probe = listens if root == Path("/") else lambda _: False
        return reach(sources.complete(sources.connection), root=root, listens=probe).options

    @cached_property
    def live(self) -> HistoryPart | None:
        """The running etcd's revision history, or None if etcd is unreachable or belongs to another cluster."""
        snapshot = self._sources.live_snapshot
        try:
            source = LiveSource(Client(self.connection)) if snapshot is None else open_direct(str(snapshot))
            live = self._open(LIVE, source, SystemClock().now())
            if self._is_of_cluster(live.objects):
                return live
            self.why_missing = _OTHER_CLUSTER
        except errors.BackstayError as problem:
            self.why_missing = (
                f"cannot read from etcd: {problem.what}. Rerun this command immediately, because etcd keeps deleted "
                "objects for only about five minutes. Either run it as root on a control-plane node or add "
                "--endpoints"
            )
        return None

    def _is_of_cluster(self, objects: Objects) -> bool:
        if (namespace := look_up(objects, FIRST_NAMESPACE)) is None:
            return False
        served = self._present(namespace) if self._present is not None else None
        return len({text(version, "metadata", "uid") for version in (namespace.json, served)} - {""}) <= 1

    @cached_property
    def _legacy_parts(self) -> list[HistoryPart]:
        found = []
        for file in legacy_files(self.directory):
            try:
                source = open_direct(str(file), unpacking=with_legacy_key(self._sources.access.unpacking(), file))
                part = self._open(str(file), source, modification_time(file))
                if self.live is None or not _is_abandoned(source, self.live.objects.source):
                    found.append(part)
            except (errors.BackstayError, OSError) as problem:
                _log.info("%s cannot be used: %s", file, problem)
        return found

    def _open(self, name: str, source: Source, time: datetime) -> HistoryPart:
        self._opened.enter_context(source)
        objects = open_objects(decrypted(source, self._keys), replace(self._settings, at=source.revision))
        return HistoryPart(source=name, objects=objects, first=Revision(max(1, source.compact_revision)), time=time)


def _is_abandoned(snapshot: Source, running: Source) -> bool:
    """Check whether the running etcd has reused the snapshot's revision numbers for other writes, which happens after a
    restore.
    """
    if running.revision < snapshot.revision:
        return True
    written = {entry.key: entry.mod_revision for entry in snapshot.keys(Selection(), sizes=False)}
    unchanged = (entry for entry in running.keys(Selection(), sizes=False) if entry.mod_revision <= snapshot.revision)
    return any(written.get(entry.key) != entry.mod_revision for entry in unchanged)


def sources_of_cluster(sources: Sources, source: str) -> Sources:
    """Return `sources` with the etcd connection and state directory that backstay.toml configures for the repository `source`."""
    if (repository := find_repository(source, sources.access)) is None:
        return sources
    location, _, access = repository
    if (cluster := configured_cluster(with_entry_of(location, access).named, sources.cluster)) is not None:
        sources = replace(sources, connection=configured_connection(cluster, sources.connection, access.environment))
    return replace(sources, access=replace(sources.access, state_directory=access.state_directory))
