"""The deletions on the first page and on the page of changes. `status` and `kube lost` print the same ones."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from datetime import datetime

from backstay import errors
from backstay.backups.agent.status import ClusterStatus
from backstay.backups.deletions.summary import MOST_SHOWN, ListedDeletion
from backstay.console.glance import Notice, Tone
from backstay.console.member_summary import member_row
from backstay.console.request_context import Moment, Visit
from backstay.console.restore_commands import named_back
from backstay.console.site import FRESH_SECONDS, LIVE, Dataset, Site
from backstay.console.source_cache import State
from backstay.console.templates import command_text
from backstay.kube.history.whole_state import LostObjects
from backstay.kube.restore.other_losses import naming, summary
from backstay.text.plural import counted


def reaches_etcd(site: Site, dataset: Dataset) -> bool:
    """Whether the etcd of this cluster has just answered this host."""
    status = site.status_of(dataset)
    if status is not None and status.deletions is not None:
        return not status.deletions.not_compared
    members = site.members_behind(dataset, status)
    return isinstance(members, list) and any(not member_row(member).trouble for member in members)


def archived_deletions(visit: Visit, live: State, listed: Sequence[ListedDeletion]) -> list[Notice]:
    """The last deletions of single objects in all kept days. A comparison with a backup lacks their last changes.

    The search can take minutes, so the page first only offers it.
    """
    site = visit.site
    status = site.status_of(visit.dataset)
    if status is None or status.archived is None:
        return []
    namespace = visit.given("ns")
    if not visit.given("search"):
        details = "This page compares two states. A search also finds what came and went between them, or earlier."
        between = {"from": visit.given("from"), "to": LIVE, "ns": namespace, "search": "1"}
        return [Notice(title="Search all kept days", details=details, steps=(), between=between, tone=Tone.UNKNOWN)]
    name = (visit.dataset.name, "deletions", namespace, int(site.clock.monotonic() / FRESH_SECONDS))
    try:
        found = visit.cache.remembered(
            name, lambda: site.last_deletions(visit.dataset, live.objects, namespace or None)
        )
    except errors.KeyUnavailable:
        return []  # the page says that it needs a key for the earlier days
    except errors.BackstayError as problem:
        visit.remarks += (f"Earlier days were not searched for deletions: {problem.what}.",)
        return []
    if not found:
        visit.remarks += ("The last deletion in the kept days, if there is one, has left nothing missing.",)
    told = {one.deletion.key.encode() for one in listed}
    return [_notice_of_objects(visit, lost) for lost in found if told.isdisjoint(obj.key for obj in lost.objects)]


def _notice_of_objects(visit: Visit, lost: LostObjects) -> Notice:
    return Notice(
        title=f"Deleted: {summary(lost.objects)}",
        details="This command restores the last stored state before that.",
        steps=[("Bring it back", named_back(visit, naming(lost.objects), Moment(lost.at)))],
        between={} if visit.given("from") == lost.at else {"from": lost.at, "to": LIVE},
        tone=Tone.WARNING,
    )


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
