"""Detect two running clusters that back up under the same cluster name.

A restore assigns a new cluster ID, so a cluster does not normally return to an earlier ID. If an earlier ID reappears
in a later backup, two clusters must be running.

The exception is a wiped etcd, which derives its original ID from its flags again. An ID is therefore not reported if it
reappears together with evidence of data loss, such as a lower revision.

The check requires a private key because the ID is in the manifest's encrypted section.
"""

import contextlib
from collections.abc import Mapping, Sequence
from datetime import timedelta

from backstay import errors
from backstay.formats.comparison import ComparisonResult
from backstay.repository.lineage.catalogue import facts_of
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import Repository

_RECENT = timedelta(days=3)
"""How far back from the newest backup to compare backups. A cluster is normally backed up at least once a day."""
_FEWEST = 10
"""The minimum number of backups to compare, even if they are older than `_RECENT`."""


def conflicting_clusters(repository: Repository, points: Sequence[Manifest]) -> str:
    """Detect backups from two different clusters in `points`, and describe the ID and endpoint of each cluster.
    `points` must be sorted oldest first.

    Return an empty string if all backups come from one cluster or if they cannot be decrypted.
    """
    sources: dict[str, Mapping[str, str]] = {}
    revisions: dict[str, int] = {}
    last = ""
    for number, point in enumerate(points, start=1):
        if number <= len(points) - _FEWEST and points[-1].time - point.time > _RECENT:
            continue
        source = _source(repository, point)
        cluster = source.get("cluster", "")
        if not cluster:
            continue
        revision = facts_of(repository, point).revision
        was_emptied = (
            revision == 1 or revision < revisions.get(cluster, 0) or _is_loss(point, source, sources.get(last))
        )
        revisions[cluster] = revision
        if cluster in sources and cluster != last and not was_emptied:
            return " and ".join(
                f"{cluster_id} at {sources[cluster_id].get('endpoint', '?')}" for cluster_id in (cluster, last)
            )
        sources[cluster], last = source, cluster
    return ""


def _is_loss(point: Manifest, source: Mapping[str, str], before: Mapping[str, str] | None) -> bool:
    """Check whether a backup's changed cluster ID is explained by data loss rather than by a second cluster with the
    same name. This is the case if the backup recorded evidence of data loss and came from the same endpoint as the
    previous backup.

    The ID alone cannot distinguish the two cases, because etcd derives the same ID each time it loses its data.
    """
    has_break = point.comparison is not None and point.comparison.outcome is ComparisonResult.BREAK
    return has_break and before is not None and before.get("endpoint") == source.get("endpoint")


def name_conflicts(repository: Repository, points: Sequence[Manifest]) -> Mapping[str, str]:
    """Map each cluster name that is used by two clusters to the description from `conflicting_clusters`."""
    found = {}
    for name in sorted({point.cluster for point in points}):
        if clusters := conflicting_clusters(repository, [point for point in points if point.cluster == name]):
            found[name] = clusters
    return found


def _source(repository: Repository, point: Manifest) -> Mapping[str, str]:
    """Return a backup's source metadata, or an empty mapping if it cannot be read. Verification reports unreadable
    backups separately.
    """
    with contextlib.suppress(errors.BackstayError):
        return facts_of(repository, point).source
    return {}
