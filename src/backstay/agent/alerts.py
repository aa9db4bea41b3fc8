"""Decides when to send an alert about failed backups, and what it says.

A message is sent when a run fails, when the failures change, once a day while they last, and when backups work again. A run in
which nothing was due has no news, so it sends at most the daily reminder.

    STATE/clusters/<cluster>/alert-agent          JSON: the failures in the agent's last message, and the time of the message
    STATE/clusters/<cluster>/alert-maintainer     the same for the maintainer
    STATE/clusters/<cluster>/alert-archive        the same for the archives
"""

from __future__ import annotations

import json
import socket
from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from pathlib import Path

from backstay import errors
from backstay.agent.alert_delivery import Message, send
from backstay.agent.alert_receivers import Receiver
from backstay.agent.maintainer import MaintenanceReport
from backstay.agent.scheduler import AgentReport
from backstay.durable import Disk, rewrite
from backstay.errors.findings import Severity
from backstay.errors.suggest import OWN, suggest
from backstay.runtime.quick_dataclass import dataclass

REMIND_AFTER = timedelta(days=1)


@dataclass(frozen=True, slots=True)
class Trouble:
    """The failures of a run: `codes` show whether they are the same as before, `lines` are for people. Both may be empty."""

    codes: tuple[str, ...] = ()
    lines: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Topic:
    """The words of the messages about one kind of work. The titles have a place for the cluster, and `ok_text` for the host."""

    failing: str
    ok: str
    ok_text: str


BACKUPS = Topic(
    "Backups of {} fail", "Backups of {} work again", "The last run on {} saved and verified everything that was due.\n"
)
ARCHIVE = Topic(
    "The archive of {} fails", "The archive of {} works again", "On {}, the archive stores every change again.\n"
)


@dataclass(frozen=True, slots=True)
class LastAlert:
    """The last message: the codes that it was about, and its time."""

    codes: tuple[str, ...] = ()
    time: datetime | None = None


def trouble_of(report: AgentReport | MaintenanceReport) -> Trouble | None:
    """What failed in a run; None if nothing was due, because then nobody knows whether backups work."""
    found: list[tuple[str, str]] = []
    if isinstance(report, AgentReport):
        if not report.due:
            return None
        if report.source_failure is not None:
            found.append((report.source_failure.kind.code, f"etcd could not be read: {report.source_failure}"))
        for copy_outcome in report.outcomes:
            for problem in filter(None, (copy_outcome.failure, copy_outcome.care_failure)):
                found.append((f"{copy_outcome.name} {problem.kind.code}", f"{copy_outcome.name}: {problem}"))
            found += [
                (f"{copy_outcome.name} {one.code}", str(one))
                for one in copy_outcome.findings
                if one.severity is Severity.ERROR
            ]
    else:
        for outcome in report.outcomes:
            findings = outcome.result.findings if outcome.result is not None else ()
            found += [(f"{outcome.name} {one.code}", str(one)) for one in findings if one.severity is Severity.ERROR]
            if outcome.failure is not None:
                found.append((f"{outcome.name} {outcome.failure.kind.code}", f"{outcome.name}: {outcome.failure}"))
    return Trouble(tuple(code for code, _ in found), tuple(line for _, line in found))


def trouble_with(problem: errors.BackstayError) -> Trouble:
    """The `Trouble` of a run that `problem` has ended."""
    return Trouble((problem.kind.code,), (str(problem), f"Next: {problem.next_step}"))


def due_message(
    cluster: str, trouble: Trouble | None, told: LastAlert, now: datetime, topic: Topic = BACKUPS
) -> Message | None:
    """The message that is due now, if any."""
    if trouble is None:
        if not told.codes or told.time is None or now - told.time < REMIND_AFTER:
            return None
        trouble = Trouble(told.codes, ("Backups still fail, as the last message said.",))
    if not trouble.codes:
        text = topic.ok_text.format(socket.gethostname())
        return Message(cluster, "ok", topic.ok.format(cluster), text) if told.codes else None
    if trouble.codes == told.codes and told.time is not None and now - told.time < REMIND_AFTER:
        return None
    look = suggest(OWN, "backstay status --cluster {}", cluster)
    text = "\n".join([f"On {socket.gethostname()}:", *trouble.lines, "", f"The state of all copies: {look}", ""])
    return Message(cluster, "failing", topic.failing.format(cluster), text)


class Alarm:
    """Sends the alerts about one cluster to `receiver`, and stores the last one in `file`."""

    def __init__(self, receiver: Receiver, file: Path, cluster: str, disk: Disk, topic: Topic = BACKUPS) -> None:
        self._topic = topic
        self._receiver, self._file, self._cluster, self._disk = receiver, file, cluster, disk

    def tell(self, trouble: Trouble | None, now: datetime, environment: Mapping[str, str]) -> None:
        """Send the message that is due, if any. Raises `ALERT_UNSENT`; then the next run tries again."""
        message = due_message(self._cluster, trouble, self._last_alert(), now, self._topic)
        if message is None:
            return
        send(self._receiver, message, environment)
        codes: Sequence[str] = trouble.codes if trouble is not None else self._last_alert().codes
        rewrite(self._disk, self._file, json.dumps({"codes": codes, "time": now.isoformat()}).encode(), mode=0o600)

    def _last_alert(self) -> LastAlert:
        try:
            said = json.loads(self._file.read_bytes())
            return LastAlert(tuple(map(str, said["codes"])), datetime.fromisoformat(said["time"]))
        except (OSError, ValueError, TypeError, KeyError):
            return LastAlert()  # no message was sent yet, or the file is damaged: one message too many does no harm
