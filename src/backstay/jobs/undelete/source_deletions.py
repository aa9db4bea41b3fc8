"""Lists the namespaces and CRDs that have been deleted from a cluster. The user selects the cluster by specifying its
backups.

The host that takes the backups keeps a log of these deletions. Other hosts find them by comparing the last week's
backups with etcd, which requires the decryption key.
"""

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from datetime import datetime

from backstay import errors
from backstay.backups.deletions.contents import contents_in
from backstay.backups.deletions.inventory import DEFINITIONS, LONG_AGO, NAMESPACES
from backstay.backups.deletions.log import Deletion
from backstay.backups.deletions.summary import DeletionSummary, list_deletions
from backstay.config.model import Cluster
from backstay.history.fingerprint import KeyTable, key_hash, keys_of_pods
from backstay.jobs.backup.deletions import deletion_summary
from backstay.kube.cluster_uid import is_same_etcd
from backstay.kube.objects import Objects
from backstay.policy.retention.policy import EXTRA_KEPT
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points.extra_backups import extra_backups
from backstay.resolve.repositories import opened_repository
from backstay.resolve.sources import Sources, find_repository
from backstay.runtime.clock import SystemClock
from backstay.sources.selection import Selection
from backstay.sources.source import Source
from backstay.telemetry import SilentReporter

OpenBackup = Callable[[str], AbstractContextManager[Objects]]


def deletions_of(source: str, sources: Sources, live: Objects, open_backup: OpenBackup) -> DeletionSummary | None:
    """Summarise the deletions between the backups in `source` and the running cluster (`live`). Return None if the
    source is not a repository and this host does not track deletions for it. May raise storage errors.
    """
    if (configuration := sources.access.find_configuration()) is not None:
        named = (cluster for cluster in configuration.clusters.values() if sources.cluster in ("", cluster.name))
        clusters = [cluster for cluster in named if _is_copy_of(cluster, source)]
        access = sources.access.of(configuration)
        if len(clusters) == 1 and (summary := deletion_summary(clusters[0], access, sources.connection)):
            return summary
    return _deletions_in_backups(source, sources, live, open_backup)


def _is_copy_of(cluster: Cluster, source: str) -> bool:
    return source in cluster.places or os.path.realpath(source) in map(os.path.realpath, cluster.places.values())


def _deletions_in_backups(
    source: str, sources: Sources, live: Objects, open_backup: OpenBackup
) -> DeletionSummary | None:
    if (found := find_repository(source, sources.access)) is None:
        return None
    location, _, access = found
    with opened_repository(location, access, SilentReporter(), read_only=True) as repository:
        points = read_catalogue(repository).of_cluster(sources.cluster)
        extra = extra_backups(repository, points)
    since = now = SystemClock().now()
    present = _namespaces_and_definitions(live.source)
    seen = set(present.items())
    deletions: list[Deletion] = []
    not_compared = ""
    for point in _backups_of_week([point for point in points if point.id not in extra], now):
        try:
            with open_backup(point.id) as backup:
                if not is_same_etcd(backup, live):
                    break
                gone = sorted(_namespaces_and_definitions(backup.source).items() - seen)
                seen.update(gone)
                new = [
                    Deletion(
                        key=key,
                        create_revision=revision,
                        created=LONG_AGO,
                        noticed=since.timestamp(),
                        was_backed_up=True,
                        exists_again=key in present,
                    )
                    for key, revision in gone
                ]
                deletions[:0] = _with_contents(new, backup.source, live.source)
        except errors.BackstayError as problem:
            not_compared = problem.what
            break
        since = point.time
    listed = list_deletions(deletions, source, sources.cluster)
    return DeletionSummary(listed=listed, since=since, not_compared=not_compared)


def _backups_of_week(points: Sequence[Manifest], now: datetime) -> Iterator[Manifest]:
    """Yield the last and the first backup of each day in the past week, newest first. The newest backup from before
    that week is included too.
    """
    days: dict[int, list[Manifest]] = {}
    for point in reversed(points):
        days.setdefault(point.time.toordinal(), []).append(point)
        if now - point.time > EXTRA_KEPT:
            break
    for last, *earlier in days.values():
        yield from (last, *earlier[-1:])


def _namespaces_and_definitions(source: Source) -> dict[str, int]:
    """Map the etcd key of each namespace and CRD to its create revision."""
    return {
        entry.key.decode(errors="backslashreplace"): entry.create_revision
        for directory in (*NAMESPACES, *DEFINITIONS)
        for entry in source.keys(Selection(prefix=directory.encode()), sizes=False)
    }


def _with_contents(deletions: Sequence[Deletion], backup: Source, live: Source) -> Iterator[Deletion]:
    if not deletions:
        return
    table = KeyTable.of(backup.keys(Selection(), sizes=False), lambda _: True, keys_of_pods(backup))
    found = contents_in(table, deletions)
    for deletion in deletions:
        contents = found[deletion.key]
        selections = (Selection(prefix=directory.encode()) for directory in contents.directories)
        back = {key_hash(entry.key) for selection in selections for entry in live.keys(selection, sizes=False)}
        yield replace(deletion, contents=contents.without(back))
