"""Detects two running clusters whose backups have the same cluster name.

A restore gives a cluster a new id, and the cluster never gets its old id back. So if an old id comes back in a later backup, two
clusters are running, unless it comes back with a lower revision: an emptied etcd derives its first id from its flags again.
The id is in the sealed part of a manifest, so the check needs an identity (a private key).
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
"""Only backups from this period before the newest backup are compared. Each host makes a backup at least once a day."""
_FEWEST = 10
"""At least this many backups are compared, even if they are older than `_RECENT`."""


def conflicting_clusters(repository: Repository, points: Sequence[Manifest]) -> str:
    """The ids and endpoints of two clusters that both made some of `points`, which are sorted, oldest first.

    The text is empty if one cluster made all points, or if no identity can open the points.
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
    """Whether the host of `point` has found a break at the same endpoint. A second loss brings the id of the first one back."""
    has_break = point.comparison is not None and point.comparison.outcome is ComparisonResult.BREAK
    return has_break and before is not None and before.get("endpoint") == source.get("endpoint")


def name_conflicts(repository: Repository, points: Sequence[Manifest]) -> Mapping[str, str]:
    """The names that two clusters share, each with the result of `conflicting_clusters`."""
    found = {}
    for name in sorted({point.cluster for point in points}):
        if clusters := conflicting_clusters(repository, [point for point in points if point.cluster == name]):
            found[name] = clusters
    return found


def _source(repository: Repository, point: Manifest) -> Mapping[str, str]:
    """The source of a point; empty if the point cannot be opened. Verification reports such a point."""
    with contextlib.suppress(errors.BackstayError):
        return facts_of(repository, point).source
    return {}
