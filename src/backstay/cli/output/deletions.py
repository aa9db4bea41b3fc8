"""Formats deleted namespaces and CRDs for `status` and `kube lost`."""

from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from operator import attrgetter

from backstay.backups.agent.status import ClusterStatus
from backstay.cli.output.line_wrap import paragraph
from backstay.cli.output.tables import printable
from backstay.cli.output.times import time_plain
from backstay.text.plural import counted
lazy from backstay.backups.deletions.log import Deletion, as_time
lazy from backstay.backups.deletions.summary import MOST_SHOWN, DeletionSummary, ListedDeletion
lazy from backstay.cli.output.json_yaml import Plain


def deletions_text(cluster: ClusterStatus, *, verbose: bool) -> str:
    """Describe the largest deletions of Kubernetes objects in a cluster, or all deletions if `verbose` is set.
    Deletions that the cluster status already reports as events are not repeated.

    The result is empty if etcd was checked and there are no deletions.
    """
    if (summary := cluster.deletions) is None:
        return ""
    listed = summary.besides(cluster.events)
    shown = listed if verbose else listed[:MOST_SHOWN]
    lines = list(deletion_lines(shown, cluster.now))
    if hidden := len(listed) - len(shown):
        lines.append(f"Use -v to show {counted(hidden, 'more deletion')}.")
    if summary.not_compared:
        lines.append(paragraph(printable(summary.limit(cluster.now))))
    return "\n".join(lines)


def largest_deletions(clusters: Sequence[ClusterStatus]) -> Iterator[str]:
    """Yield a summary line for each cluster that has deletions."""
    for cluster in clusters:
        if cluster.deletions is not None and cluster.deletions.listed:
            largest, *others = cluster.deletions.listed
            more = f" and {len(others)} more" if others else ""
            yield f"{cluster.label}: DELETED: {largest.what}{more}"


def deletion_lines(
    listed: Sequence[ListedDeletion], now: datetime, command: Callable[[ListedDeletion], str] = attrgetter("restore")
) -> Iterator[str]:
    """Yield three lines for each deletion. The restore command is not wrapped so that it can be pasted."""
    for one in listed:
        yield paragraph(printable(f"DELETED: {one.what}, {one.when(now)}."))
        yield paragraph(printable(f"  {one.details(now)}"))
        yield printable(f"  To restore it:  {command(one)}")


def summary_plain(summary: DeletionSummary | None) -> Plain:
    """Return the deletions as plain data for JSON and YAML output, with stable field names. Return None if this host
    has no information about deletions.
    """
    if summary is None:
        return None
    return {
        "since": time_plain(summary.since),
        "not_compared": summary.not_compared or None,
        "listed": [_listed_plain(one, deletion) for one in summary.listed for deletion in one.deletions],
    }


def _listed_plain(listed: ListedDeletion, deletion: Deletion) -> Plain:
    return {
        "kind": "Namespace" if deletion.is_namespace else "CustomResourceDefinition",
        "name": deletion.name,
        "objects": None if deletion.contents is None else deletion.contents.objects,
        "missing": deletion.missing,
        "exists_again": deletion.exists_again,
        "deleted": None if deletion.time is None else time_plain(as_time(deletion.time)),
        "noticed": time_plain(as_time(deletion.noticed)),
        "kept_until": None if deletion.saved is None else time_plain(as_time(deletion.saved.until)),
        "at": deletion.state or None,
        "restore": str(listed.restore),
    }
