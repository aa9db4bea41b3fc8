"""Sends the one notice about a deleted namespace. It is no trouble: it has no reminder and no end."""

from __future__ import annotations

import socket
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime

from backstay.backups.agent.alert_formats import Message
from backstay.backups.agent.alert_receivers import Receiver
from backstay.backups.agent.extra_backup import ExtraBackups
from backstay.backups.agent.scheduler import AgentReport
from backstay.backups.deletions.summary import ListedDeletion, notice_text
from backstay.config.model import Cluster
from backstay.daemon.alerts import Alerts
from backstay.errors.known_values import typed_in
from backstay.history.events import find_events
from backstay.resolve.deletions import listed_in
from backstay.resolve.other_terminal import other_terminal
from backstay.resolve.repositories import Access


def send_notices(extra: ExtraBackups, cluster: Cluster, access: Access, alerts: Alerts, report: AgentReport) -> None:
    """Tell each receiver about the deletions that it has not heard of. One that fails gets its notice from a later run."""
    watch = extra.watch
    if not watch.log.deletions:
        return
    now = extra.clock.now()
    # One event gets one message. The notice is still claimed, so that no other host sends it.
    events = find_events(finding for outcome in (*report.outcomes, *report.extra) for finding in outcome.findings)
    in_warning = {name for event in events for name in event.namespaces}
    for receiver in alerts.receivers:
        with typed_in(other_terminal(access)):
            due = [one for one in listed_in(watch, cluster, access, now) if _is_due(one, receiver)]
            if not due:
                continue
            claimed = extra.claim_notices([one.deletion for one in due])
            own = [one for one in due if one.deletion in claimed and one.deletion.name not in in_warning]
            if not own or alerts.send_once(receiver, _message(cluster.name, own, now)):
                watch.update([replace(one.deletion, told=(*one.deletion.told, receiver.digest)) for one in due])


def _is_due(listed: ListedDeletion, receiver: Receiver) -> bool:
    """The notice says where the last state is, so it waits for another host's backup. It does not wait after a failure."""
    deletion = listed.deletion
    is_waiting = deletion.needs_backup and not deletion.has_failed
    return deletion.deserves_notice and not is_waiting and receiver.digest not in deletion.told


def _message(cluster: str, listed: Sequence[ListedDeletion], now: datetime) -> Message:
    what = f"{len(listed)} namespaces were" if listed[1:] else f"The {listed[0].subject} was"
    return Message(
        cluster=cluster,
        state="notice",
        subject=f"{what} deleted in {cluster}",
        text=notice_text(listed, socket.gethostname(), now),
        name="BackstayNamespaceDeleted",
    )
