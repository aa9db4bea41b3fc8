"""The changes that no backup has: the history in the running etcd, and the snapshots in which `kube restore` has secured it.

The API server compacts etcd's history every five minutes. So a restore saves a snapshot first, before it searches or asks.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from datetime import datetime
from functools import cached_property
from pathlib import Path

from backstay import errors
from backstay.durable import LocalDisk
from backstay.durable.state_directory import StateDirectory
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.kube.cluster_uid import is_same_etcd
from backstay.kube.export.facts import look_up
from backstay.kube.export.references import FIRST_NAMESPACE
from backstay.kube.history.accidents import accidents
from backstay.kube.history.losses import Losses, Present, Scope
from backstay.kube.objects import Objects, Settings, open_objects
from backstay.kube.safe_access import text
from backstay.resolve.clusters import host_root, listens, reach
from backstay.resolve.recovery.login import configured_connection
from backstay.resolve.repository_names import configured_cluster
from backstay.resolve.secured_history import (
    modification_time,
    remove_expired,
    secured_files,
    store_secured,
    with_secured_key,
)
from backstay.resolve.sources import Sources, find_repository
from backstay.resolve.store_keys import decrypted
from backstay.runtime.clock import SystemClock
from backstay.runtime.closeable import Closing
from backstay.snapshot.save.member_choice import running_source
from backstay.snapshot.save.save import saved_without_name
from backstay.sources.live import LiveSource
from backstay.sources.open import LIVE, open_direct
from backstay.sources.source import Source
from backstay.telemetry import Reporter
from backstay.text.values import Revision

_OTHER_CLUSTER = "the running etcd belongs to another cluster, or was restored"
_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class HistoryPart:
    """Every revision from `first` up to that of `objects`, as etcd had them at `time`. `source` is `live`, or a snapshot."""

    source: str
    objects: Objects
    first: Revision
    time: datetime

    def has(self, revision: int) -> bool:
        """Whether the state at `revision` can be read."""
        return self.first <= revision <= self.objects.revision


class RecentHistory(Closing):
    """The recent history of the etcd that `sources` names. `present` reads the cluster to which that etcd must belong.

    An etcd that is out of reach is no error, because the backups can still be restored. `why_missing` then has the reason.
    """

    def __init__(
        self, sources: Sources, settings: Settings, keys: Sequence[Path] = (), present: Present | None = None
    ) -> None:
        self._sources, self._settings, self._keys, self._present = sources, settings, keys, present
        self._opened, self._backed_up = ExitStack(), Revision(0)
        self.directory = StateDirectory(sources.access.state_directory).kube_restore
        self.why_missing = "etcd has compacted its history"
        self.secured: Path | None = None
        """The snapshot that this command has saved."""

    def secure(self, reporter: Reporter) -> None:
        """Save a snapshot of the running etcd. After a failure, etcd itself is read."""
        if self._live is None:
            return
        progress, clock, scratch = reporter.watch(), SystemClock(), self._sources.access.scratch()
        try:
            with (
                running_source(self._options, clock=clock, with_others=False) as member,
                saved_without_name(scratch, member.source, disk=LocalDisk(), clock=clock, progress=progress) as saved,
            ):
                self.secured = store_secured(saved.path, self.directory, self._live.time)
        except errors.BackstayError as problem:
            progress.finish()
            reporter.warn(f"etcd's history could not be saved: {problem}")
        finally:
            progress.finish()

    def tidy(self, needed: Collection[str]) -> None:
        """Remove the old snapshots, and the new one if it has secured no deletion in any scope. The `needed` ones stay."""
        with suppress(OSError, errors.BackstayError):
            if self.secured is not None and str(self.secured) not in needed and not self._has_secured_deletion():
                self.secured.unlink()
                self.secured = None
        remove_expired(self.directory, needed)

    def _has_secured_deletion(self) -> bool:
        for part in (part for part in self._snapshots if part.source == str(self.secured)):
            for last in accidents(Losses(part.objects, Scope()).after(max(part.first, self._backed_up))):
                return self.part_with(last.last.revision, part.objects) is part
        return False

    def after(self, backup: Objects, until: int | None = None) -> Iterator[HistoryPart]:
        """The known parts of the history from `backup` up to the revision `until`, newest first and without overlaps."""
        for part in self._parts():
            if not is_same_etcd(backup, part.objects) or part.objects.revision < backup.revision:
                if part.source in (LIVE, str(self.secured)):
                    self.why_missing = _OTHER_CLUSTER
                continue
            self._backed_up = max(self._backed_up, backup.revision)
            first = max(part.first, backup.revision)
            last = Revision(min(part.objects.revision, until or part.objects.revision))
            if first <= last and first != until:
                yield replace(part, objects=part.objects.at(last), first=first)
                until = first

    def part_with(self, revision: int, backup: Objects) -> HistoryPart | None:
        """The part that has a revision after `backup`: the oldest such snapshot, or else the running etcd."""

        def fits(part: HistoryPart | None) -> bool:
            return part is not None and part.has(revision) and is_same_etcd(backup, part.objects)

        if saved := list(filter(fits, self._snapshots)):
            return saved[-1]
        return self._live if fits(self._live) else None

    def close(self) -> None:
        self._opened.close()

    def _parts(self) -> list[HistoryPart]:
        if self.secured is not None or self._live is None:
            return self._snapshots
        return [self._live, *self._snapshots]

    @cached_property
    def _options(self) -> ConnectionOptions:
        sources = self._sources
        root = host_root(sources.access.environment)
        # Nobody has asked for this connection. Beside the files of another host, our own loopback address is a wild guess.
        probe = listens if root == Path("/") else lambda _: False
        return reach(sources.complete(sources.connection), root=root, listens=probe).options

    @cached_property
    def _live(self) -> HistoryPart | None:
        try:
            live = self._open(LIVE, LiveSource(Client(self._options)), SystemClock().now())
            if self._is_of_cluster(live.objects):
                return live
            self.why_missing = _OTHER_CLUSTER
        except errors.BackstayError as problem:
            self.why_missing = (
                f"etcd cannot be read: {problem.what}. It keeps deleted objects for about five minutes, so run this "
                "command at once as root on a control-plane node, or add --endpoints"
            )
        return None

    def _is_of_cluster(self, objects: Objects) -> bool:
        if (namespace := look_up(objects, FIRST_NAMESPACE)) is None:
            return False
        served = self._present(namespace) if self._present is not None else None
        return len({text(version, "metadata", "uid") for version in (namespace.json, served)} - {""}) <= 1

    @cached_property
    def _snapshots(self) -> list[HistoryPart]:
        found = []
        for file in secured_files(self.directory):
            try:
                source = open_direct(str(file), unpacking=with_secured_key(self._sources.access.unpacking(), file))
                found.append(self._open(str(file), source, modification_time(file)))
            except (errors.BackstayError, OSError) as problem:
                _log.info("%s cannot be used: %s", file, problem)
        return found

    def _open(self, name: str, source: Source, time: datetime) -> HistoryPart:
        self._opened.enter_context(source)
        objects = open_objects(decrypted(source, self._keys), replace(self._settings, at=source.revision))
        return HistoryPart(source=name, objects=objects, first=Revision(max(1, source.compact_revision)), time=time)


def sources_of_cluster(sources: Sources, source: str) -> Sources:
    """`sources` with the etcd and the state directory that backstay.toml has for the repository `source`."""
    if (repository := find_repository(source, sources.access)) is None:
        return sources
    _, _, access = repository
    if (cluster := configured_cluster(access.named, sources.cluster)) is not None:
        sources = replace(sources, connection=configured_connection(cluster, sources.connection, access.environment))
    return replace(sources, access=replace(sources.access, state_directory=access.state_directory))
