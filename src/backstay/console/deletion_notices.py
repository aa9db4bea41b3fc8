"""Notices about deleted objects for the overview page and the Changes page. `status` and `kube lost` report the same deletions."""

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
from backstay.console.site import FRESH_SECONDS, LIVE, Dataset, Incident, Site
from backstay.console.source_cache import State
from backstay.console.templates import command_text
from backstay.kube.history.whole_state import LostObjects
from backstay.kube.restore.other_losses import naming, summary
from backstay.text.plural import counted


def reaches_etcd(site: Site, dataset: Dataset) -> bool:
    """Check whether this cluster's etcd passed the most recent check from this host."""
    status = site.status_of(dataset)
    if status is not None and status.deletions is not None:
        return not status.deletions.not_compared
    members = site.members_behind(dataset, status)
    return isinstance(members, list) and any(not member_row(member).problem for member in members)


def last_incident(visit: Visit, present: State, *, is_running: bool) -> Incident:
    """Find the most recent incident in which objects were deleted, as `kube lost` does.

    The result is cached for a short time, and is recomputed if the cluster's current state changes. Read errors are
    propagated.
    """
    site = visit.site
    namespace = visit.given("ns")
    period = int(site.clock.monotonic() / FRESH_SECONDS)
    name = (visit.dataset.name, "incident", namespace, is_running, period, visit.newest.name, present.objects.revision)
    return visit.cache.remembered(name, lambda: site.last_incident(visit.dataset, present.objects, namespace or None))


def archived_deletions(
    visit: Visit, present: State, listed: Sequence[ListedDeletion], first: Moment, last: Moment
) -> list[Notice]:
    """Return notices about deletions that the current comparison does not show. Comparing two points in time misses
    objects that were deleted earlier, or that were both created and deleted in between, so this function searches the
    backups for them.

    The search can take minutes, so it runs only if the URL has the `search` parameter. Otherwise, the result is at most
    one notice, with a link that starts the search.
    """
    if not visit.given("search"):
        status = visit.site.status_of(visit.dataset)
        if status is None or status.archived is None or not last.is_running:
            return []
        details = (
            "This page compares only two points in time. To find objects that were deleted before this period, or "
            "that were both created and deleted during it, search the backups."
        )
        between = {"from": first.name, "to": LIVE, "ns": visit.given("ns"), "search": "1"}
        return [
            Notice(title="Search all retained backups", details=details, steps=(), between=between, tone=Tone.UNKNOWN)
        ]
    try:
        incident = last_incident(visit, present, is_running=last.is_running)
    except errors.KeyUnavailable:
        return []  # The page already reports that a private key is needed to read earlier backups.
    except errors.BackstayError as problem:
        visit.remark(f"Earlier backups were not searched for deletions: {problem.what}.")
        return []
    reported = {one.deletion.key.encode() for one in listed}
    notices = [
        _notice_of_objects(visit, lost, last)
        for lost in incident.missing
        if visit.named(lost.at) != first and reported.isdisjoint(obj.key for obj in lost.objects)
    ]
    if incident.undone:
        notices.append(_notice_of_undone(visit, incident))
    elif not incident.missing and visit.named(incident.before) != first:
        visit.remark(
            "A search of all retained backups did not find any deleted objects that are still missing from the cluster."
        )
    return notices


def _notice_of_undone(visit: Visit, incident: Incident) -> Notice:
    between = {"from": incident.before, "to": incident.after, "ns": visit.given("ns")} if incident.after else {}
    return Notice(
        title="The most recent deletion has been undone",
        details=f"The {incident.undone}. These objects exist again.",
        steps=(),
        between=between,
        tone=Tone.GOOD,
    )


def _notice_of_objects(visit: Visit, lost: LostObjects, present: Moment) -> Notice:
    return Notice(
        title=f"Deleted: {summary(lost.objects)}",
        details="This command restores the objects as they were last saved before the deletion.",
        steps=[("To restore", named_back(visit, naming(lost.objects), Moment(lost.at)))],
        between={"from": lost.at, "to": present.name},
        tone=Tone.WARNING,
    )


def largest_deletions(site: Site, dataset: Dataset, status: ClusterStatus | None) -> list[Notice]:
    """Return notices about the largest deletions for the overview page."""
    if status is None or status.deletions is None:
        return []
    listed = status.deletions.besides(status.events)
    notices = [deletion_notice(site, dataset, one, status.now) for one in listed[:MOST_SHOWN]]
    if others := listed[MOST_SHOWN:]:
        title = counted(len(others), "smaller deletion")
        notices.append(
            Notice(title=title, details="See the Changes page for the list.", steps=(), between={}, tone=Tone.WARNING)
        )
    return notices


def deletion_notice(site: Site, dataset: Dataset, listed: ListedDeletion, now: datetime) -> Notice:
    """Build the notice for one deletion. The notice links to the deleted objects if a readable backup contains their
    last version.
    """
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
        steps=[("To restore", command)],
        between=between,
        tone=Tone.WARNING,
    )
