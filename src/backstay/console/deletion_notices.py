"""The deleted namespaces and definitions on the first page and on the page of changes. `status` prints the same ones."""

from __future__ import annotations

import shlex
from datetime import datetime

from backstay.backups.agent.status import ClusterStatus
from backstay.backups.deletions.summary import MOST_SHOWN, ListedDeletion
from backstay.console.glance import Notice, Tone
from backstay.console.site import LIVE, Dataset, Site
from backstay.console.templates import command_text
from backstay.text.plural import counted


def reaches_etcd(status: ClusterStatus | None) -> bool:
    """Whether the etcd of this cluster has just answered this host."""
    return status is not None and status.deletions is not None and not status.deletions.not_compared


def largest_deletions(site: Site, dataset: Dataset, status: ClusterStatus | None) -> list[Notice]:
    """The notices for the first page."""
    if status is None or status.deletions is None:
        return []
    listed = status.deletions.besides(status.events)
    notices = [deletion_notice(site, dataset, one, status.now) for one in listed[:MOST_SHOWN]]
    if others := listed[MOST_SHOWN:]:
        title = counted(len(others), "smaller deletion")
        notices.append(
            Notice(title=title, details="The page Changes lists them.", steps=(), between={}, tone=Tone.WARNING)
        )
    return notices


def deletion_notice(site: Site, dataset: Dataset, listed: ListedDeletion, now: datetime) -> Notice:
    """One deletion. It has a link to its objects if a readable backup has its last state."""
    deletion = listed.deletion
    between = {}
    if deletion.saved is not None and deletion.saved.backup in (
        backup.id for backup in dataset.backups if backup.keys is not None
    ):
        between = {"from": deletion.state, "to": LIVE, "ns": deletion.name if deletion.is_namespace else ""}
    cluster = ("--cluster", listed.cluster) if listed.cluster else ()
    kubeconfig = ("--kubeconfig", site.kubeconfig) if site.kubeconfig else ()
    words = ("kube", "restore", listed.source, *shlex.split(listed.choice), *cluster, *kubeconfig)
    command = command_text((*words, *dataset.options.of(words)))
    return Notice(
        title=f"Deleted: {listed.what}",
        details=f"It was {'deleted ' if deletion.time else ''}{listed.when(now)}. {listed.details(now)}",
        steps=[("Bring it back", command)],
        between=between,
        tone=Tone.WARNING,
    )
