"""The page that lists all clusters with their backup status, most urgent first."""

from collections import Counter
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.agent.status import ClusterStatus
from backstay.backups.agent.status_summary import beside_backups, headline, is_unconfirmed, urgency
from backstay.console.backup_list import Backup
from backstay.console.backup_summary import Headline, verdict
from backstay.console.responses import Page
from backstay.console.site import Dataset, Site
from backstay.runtime.workers import of_all_clusters


class Line(NamedTuple):
    """A row in the list of clusters. `newest` is the cluster's latest backup, and `tasks` is the number of open problems."""

    dataset: Dataset
    verdict: Headline
    newest: Backup | None
    tasks: int
    status: ClusterStatus | None = None


def page(site: Site) -> Page:
    """Render the page `/` for a console with several clusters."""
    lines = sorted(of_all_clusters(partial(_line, site, dataset) for dataset in site.datasets.values()), key=_sort_key)
    names = Counter(line.dataset.cluster for line in lines if line.dataset.config)
    labels = {
        own.name: f"{own.cluster} ({Path(own.config).stem})" if own.config and names[own.cluster] > 1 else own.name
        for own in site.datasets.values()
    }
    return Page("clusters.html", {"lines": lines, "labels": labels, "title": _title(lines), "now": site.clock.now()})


def _title(lines: Sequence[Line]) -> str:
    failing = sum(bool(line.tasks) for line in lines)
    unconfirmed = sum(is_unconfirmed(line.status) for line in lines if line.status is not None and not line.tasks)
    if failing or unconfirmed:
        return headline(failing, len(lines), unconfirmed)
    unproven = sum(not line.verdict.is_verified for line in lines)
    if unproven:
        return f"The latest backup has not been verified yet for {unproven} of {len(lines)} clusters"
    return f"All {len(lines)} clusters have verified backups"


def _sort_key(line: Line) -> tuple[object, ...]:
    """Return a sort key that orders clusters in the same way as `backstay status`."""
    return (not line.tasks, urgency(line.status) if line.status is not None else (), line.dataset.name)


def _overview(site: Site, dataset: Dataset) -> tuple[Sequence[Backup], ClusterStatus | None]:
    """Return a cluster's backups and status. The status of a configured cluster already includes a list of backups,
    which is reused to avoid reading the repository twice.
    """
    status = site.status_of(dataset) if dataset.config else None
    own = (
        next((copy.state for copy in status.copies if copy.name == dataset.source), None)
        if status is not None
        else None
    )
    if own is None or not own.listed:
        return site.overview(dataset)
    return [Backup(name, time, name, None, None, None, level) for name, time, level in own.listed], status


def _line(site: Site, dataset: Dataset) -> Line:
    if not dataset.is_repository:
        return Line(dataset, Headline("Single data source, no backups"), None, 0)
    try:
        backups, status = _overview(site, dataset)
    except errors.BackstayError as problem:
        return Line(dataset, Headline(problem.what), None, 1)
    newest, tasks = backups[-1] if backups else None, len(status.problems) if status is not None else 0
    summary = verdict(backups, status, site.clock.now())
    if status is not None and (others := beside_backups(status)):
        summary = summary._replace(sentence=f"{summary.sentence}; {others}")
        tasks += 1
    return Line(dataset, summary, newest, tasks, status)
