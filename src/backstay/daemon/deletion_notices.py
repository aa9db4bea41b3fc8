"""Send a one-time notification about a deleted namespace or CRD. Unlike an alert, the notification is neither repeated
nor resolved.
"""

import socket
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime

from backstay.backups.agent.alert_receivers import Receiver
from backstay.backups.agent.extra_backup import ExtraBackups
from backstay.backups.agent.scheduler import AgentReport, CopyOutcome
from backstay.backups.deletions.scanner import DeletionWatch
from backstay.config.model import Cluster
from backstay.daemon.alerts import Alerts
from backstay.errors.known_values import typed_in
from backstay.jobs.backup.deletions import listed_in
from backstay.policy.retention.policy import DAY
from backstay.resolve.other_terminal import other_terminal
from backstay.resolve.repositories import Access
from backstay.text.plural import counted
lazy from backstay.backups.agent.alert_formats import Message
lazy from backstay.backups.deletions.last_states import records_of, with_last_states
lazy from backstay.backups.deletions.log import Deletion, as_time
lazy from backstay.backups.deletions.summary import ListedDeletion, notice_text
lazy from backstay.history.events import find_events


def name_last_states(watch: DeletionWatch, report: AgentReport) -> AgentReport:
    """Return a copy of `report` in which findings about a mass deletion identify the last restore point before it, if
    that is known.

    This also updates the deletion log, which keeps a deletion for as long as new backups report a retention hold
    (protection from pruning) for it.
    """
    deletions = watch.log.deletions
    stored = [outcome.stored for outcome in (*report.outcomes, *report.extra) if outcome.stored is not None]
    if not deletions or not stored:
        return report
    events = find_events(finding for backup in stored for finding in backup.findings)
    held = [deletion for event in events for deletion in records_of(event, deletions)]
    watch.update([replace(deletion, is_held=deletion in held) for deletion in deletions])

    def named(outcome: CopyOutcome) -> CopyOutcome:
        if outcome.stored is None:
            return outcome
        findings = with_last_states(outcome.stored.findings, deletions)
        return replace(outcome, stored=replace(outcome.stored, findings=findings))

    return replace(report, outcomes=tuple(map(named, report.outcomes)), extra=tuple(map(named, report.extra)))


def send_notices(extra: ExtraBackups, cluster: Cluster, access: Access, alerts: Alerts, report: AgentReport) -> None:
    """Notify each receiver of the deletions that have not been reported to it yet. If delivery fails, a later run retries."""
    watch = extra.watch
    if not watch.log.deletions:
        return
    now = extra.clock.now()
    # Skip deletions that an alert already covers, so that each event produces only one message. Claim their
    # notifications anyway, so that no other host sends them.
    events = find_events(finding for outcome in (*report.outcomes, *report.extra) for finding in outcome.findings)
    in_warning = {name for event in events for name in event.namespaces}
    for receiver in alerts.receivers:
        with typed_in(other_terminal(access)):
            listed = listed_in(watch.log.deletions, cluster, access, now, with_undone=True)
            due = [deletion for one in listed for deletion in one.deletions if _is_due(deletion, receiver, now)]
            if not due:
                continue
            claimed = [deletion for deletion in extra.claim_notices(due) if deletion.name not in in_warning]
            own = [one for one in listed if any(deletion in claimed for deletion in one.deletions)]
            if not own or alerts.send_once(receiver, _message(cluster.name, own, now)):
                watch.update([replace(deletion, told=(*deletion.told, receiver.digest)) for deletion in due])


def _is_due(deletion: Deletion, receiver: Receiver, now: datetime) -> bool:
    """Check whether `receiver` should be notified of a deletion now.

    The notification identifies the backup that preserves the deleted data, so it is postponed while another host has
    yet to take that backup. It is not postponed if the backup has failed.
    """
    is_waiting = deletion.needs_backup and not deletion.has_failed
    is_over = deletion.is_back and now - as_time(deletion.noticed) > DAY
    return deletion.deserves_notice and not is_waiting and not is_over and receiver.digest not in deletion.told


def _message(cluster: str, listed: Sequence[ListedDeletion], now: datetime) -> Message:
    kinds = Counter("namespace" if each.is_namespace else "CRD" for one in listed for each in one.deletions)
    several = " and ".join(counted(number, kind) for kind, number in kinds.items())
    what = f"{several} were" if kinds.total() > 1 else f"The {listed[0].subject} was"
    return Message(
        cluster=cluster,
        state="notice",
        subject=f"{what} deleted in {cluster}",
        text=notice_text(listed, socket.gethostname(), now),
        name="BackstayNamespaceDeleted",
    )
