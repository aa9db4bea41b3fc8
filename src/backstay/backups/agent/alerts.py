"""Decide when to send an alert and compose its text.

A message is normally sent when a problem begins, when it changes, once a day while it persists, and when it is
resolved. Each `Topic` is tracked separately, so that a successful backup does not resolve the alert for a failed
restore test. A problem normally stays open until the same check passes in a later run.
"""

import contextlib
import json
import logging
import socket
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

from backstay import errors
from backstay.backups.agent.alert_receivers import Receiver, Service
from backstay.backups.agent.destination import NO_DRILL_CODES
from backstay.backups.agent.etcd_health import ABSENCES, EtcdHealth
from backstay.backups.agent.problems import Problem, ProblemSet
from backstay.durable import Disk
from backstay.durable.notes import read_note, write_note
from backstay.durable.state_directory import ClusterDirectory, StateDirectory
from backstay.errors.suggest import OWN, decode_advice, encode_advice, suggest
from backstay.findings.backups import CHANGES_UNSAVED
from backstay.text.typed_json import from_json, to_json
lazy from backstay.backups.agent.alert_delivery import send
lazy from backstay.backups.agent.alert_formats import Message
lazy from backstay.backups.agent.deferred_alerts import during_silence

_log = logging.getLogger(__name__)
REMIND_AFTER = timedelta(days=1)
_REPEAT_TO_ALERTMANAGER = timedelta(minutes=1)
"""How often alerts are resent to Alertmanager. Alertmanager loses its alerts on restart, so it expects clients to
resend them and deduplicates the repeats.
"""


@dataclass(frozen=True, slots=True)
class Topic:
    """A category of alerts. `name` is the alert name in Alertmanager, and `grace_period` is how long a problem must
    persist before the alert is sent.

    The `failing` and `ok` titles have a placeholder for the cluster name, and `ok_text` has one for the host name.
    """

    name: str
    failing: str
    ok: str
    ok_text: str
    grace_period: timedelta = timedelta(0)
    left_to_others: timedelta = timedelta(0)
    """How long this host holds back an alert when another host reports that it has already sent the same alert. The
    time is usually limited because the other host's report may be false.
    """


BACKUPS = Topic(
    name="BackstayBackupFailed",
    failing="Backups of {} are failing",
    ok="Backups of {} are succeeding again",
    left_to_others=REMIND_AFTER,
    ok_text="Resolved on {}: all scheduled backups in the last run succeeded and were verified.\n",
)
CHECKS = Topic(
    name="BackstayCheckFailed",
    failing="Backup verification failed for {}",
    ok="Backup verification for {} is passing again",
    left_to_others=REMIND_AFTER,
    ok_text="Resolved on {}: the last verification and restore test passed.\n",
)
MAINTENANCE = replace(CHECKS, name="BackstayMaintenanceFailed")
RETENTION = Topic(
    name="BackstayRetentionFailed",
    failing="Backup retention is failing for {}",
    ok="Backup retention for {} is working again",
    ok_text="Resolved on {}: the retention policy was applied successfully.\n",
)
PROMISES = Topic(
    name="BackstayPromiseBroken",
    failing="Backups of {} do not meet the requirements in backstay.toml",
    ok="Backups of {} meet the configured requirements again",
    left_to_others=REMIND_AFTER,
    ok_text="Resolved on {}: the last backup meets the Object Lock requirements, is encrypted to all required "
    "recipients and includes all required files.\n",
)
HOSTS = Topic(
    name="BackstayHostMissing",
    failing="A backup host for {} has stopped reporting",
    ok="All backup hosts for {} are reporting",
    ok_text="Resolved on {}: all active backup hosts are reporting.\n",
    left_to_others=timedelta.max,
)
BREAKS = Topic(
    name="BackstayHistoryBreak",
    failing="Data loss detected in cluster {}",
    ok="The data loss alert for {} is resolved",
    ok_text="Resolved on {}: the data was restored, or the loss was acknowledged.\n",
)
_KEYS_GONE = replace(BREAKS, failing="Mass deletion detected in cluster {}", left_to_others=timedelta.max)
"""The alert for a mass deletion. It replaces the data loss alert (`BREAKS`) when the only evidence of a loss is that
many keys were deleted.
"""
ARCHIVE = Topic(
    name="BackstayArchiveFailed",
    failing="Continuous archiving for {} is failing",
    ok="Continuous archiving for {} has resumed",
    ok_text="Resolved on {}: all etcd changes are being archived again.\n",
)
STALLED_ARCHIVE = replace(
    ARCHIVE,
    name="BackstayArchiveStalled",
    failing="Continuous archiving for {} has stalled",
    grace_period=timedelta(minutes=10),
)
_UNSAVED_CHANGES = replace(
    STALLED_ARCHIVE,
    failing="etcd changes in {} are not being archived",
    ok="etcd changes in {} are being archived again",
    ok_text="Resolved on {}: etcd changes are being archived to at least one repository again.\n",
    grace_period=timedelta(0),
    left_to_others=REMIND_AFTER,
)
"""The alert topic for stalled archiving when archiving runs from a timer. Unlike `STALLED_ARCHIVE`, it alerts
immediately, because the problem has already lasted an hour by the time it is reported.
"""
VERDICT = Topic(
    name="BackstayNeedsAttention",
    failing="Backups of {} need attention",
    ok="The backup problem for {} is resolved",
    left_to_others=REMIND_AFTER,
    ok_text="Resolved on {}: the previously reported problem is no longer detected in any repository.\n",
)
DEFRAGMENTATION = Topic(
    name="BackstayDefragmentationFailed",
    failing="Scheduled defragmentation of {} did not complete",
    ok="Defragmentation of {} succeeded",
    ok_text="Resolved on {}: the last defragmentation succeeded.\n",
    left_to_others=REMIND_AFTER,
)
ETCD = Topic(
    name="BackstayEtcdAtRisk",
    failing="etcd health check failed for cluster {}",
    ok="The etcd problem in cluster {} is resolved",
    ok_text="Resolved on {}: backstay no longer detects any etcd problems.\n",
)
"""The topic for etcd health alerts. It is not included in `TOPICS`, which covers backup alerts."""
_SWITCHED_OFF = "An alert for {} was cleared by a configuration change"
# Each topic has its own state file because the agent, maintenance and archiving run as separate processes on a host.
_FILES = {
    BACKUPS: "agent",
    BREAKS: "breaks",
    HOSTS: "hosts",
    PROMISES: "promises",
    CHECKS: "checks",
    RETENTION: "retention",
    MAINTENANCE: "maintainer",
    ARCHIVE: "archive",
    STALLED_ARCHIVE: "stalled-archive",
    VERDICT: "verdict",
    DEFRAGMENTATION: "defragmentation",
}
TOPICS = tuple(_FILES)


@dataclass(frozen=True, slots=True)
class LastAlert:
    """The stored state of an alert.

    `codes` are the problem codes in the last message, which was sent at `time`. `present` contains the current
    problems, which began at `since`. `checked` is the time of the last check. It is recorded only for etcd health
    alerts and for alerts that have a grace period.
    """

    codes: tuple[str, ...] = ()
    time: datetime | None = None
    present: ProblemSet = field(default_factory=ProblemSet)
    since: datetime | None = None
    checked: datetime | None = None
    is_sent_elsewhere: bool = False
    """Whether another host has already sent an alert for the current problems."""


def due_message(
    cluster: str,
    problem_set: ProblemSet,
    last: LastAlert,
    now: datetime,
    topic: Topic = BACKUPS,
    remind_after: timedelta = REMIND_AFTER,
) -> Message | None:
    """Return the message that is due for `problem_set`: a new alert, a reminder or a resolution. Returns None if no
    message is due.
    """
    if not problem_set.codes:
        return _last_message(cluster, problem_set, topic) if last.codes else None
    is_known = set(problem_set.codes) == set(last.codes)
    if is_known and last.time is not None and timedelta(0) <= now - last.time < remind_after:
        return None
    advice_line = f"To check all repositories, run: {suggest(OWN, 'backstay status --cluster {}', cluster)}"
    if topic is ETCD:
        advice_line = f"To diagnose the problem, run this on an etcd host: {suggest(OWN, 'sudo backstay doctor')}"
    where = f"Still unresolved on {socket.gethostname()}:" if is_known else f"On {socket.gethostname()}:"
    texts = {problem.event or problem: str(problem) for problem in problem_set.problems}
    text = "\n".join([where, *texts.values(), "", advice_line, ""])
    return Message(cluster=cluster, state="failing", subject=topic.failing.format(cluster), text=text, name=topic.name)


def _last_message(cluster: str, problem_set: ProblemSet, topic: Topic) -> Message:
    """Build the message that resolves an alert."""
    subject = topic.ok
    text = topic.ok_text.format(socket.gethostname())
    if problem_set.is_switched_off:
        subject = _SWITCHED_OFF
        text = f"backstay no longer reports this problem on {socket.gethostname()} because backstay.toml has changed.\n"
    text += "".join(f"{remark}\n" for remark in problem_set.remarks)
    return Message(cluster=cluster, state="ok", subject=subject.format(cluster), text=text, name=topic.name)


def alert_file(state: Path, cluster: str, topic: Topic) -> Path:
    """Return the path of a topic's alert state file in the state directory."""
    return _topic_file(StateDirectory(state).cluster(cluster), topic)


def further_alert_file(state: Path, cluster: str, topic: Topic, receiver: Receiver) -> Path:
    """Return the path of a topic's alert state file for an additional receiver. Each receiver has its own file so that
    a failed delivery is retried only for that receiver.
    """
    return _topic_file(StateDirectory(state).cluster(cluster).further_receiver(receiver.digest), topic)


def open_problems(state: Path, cluster: str, topics: Iterable[Topic]) -> list[Problem]:
    """Return the unresolved problems that this host has recorded for a cluster, limited to the given alert topics."""
    return [problem for topic in topics for problem in read_alert(alert_file(state, cluster, topic)).present.problems]


def read_etcd_health(state: Path, cluster: str) -> EtcdHealth | None:
    """Return the result of the last etcd health check for `cluster`, or None if this host has not run one."""
    last = read_alert(alert_file(state, cluster, ETCD))
    if last.checked is None:
        return None
    return EtcdHealth(checked=last.checked, problems=last.present.problems, pending=last.present.pending)


def sent_alerts(state: Path, cluster: str) -> list[str]:
    """Return the unresolved backup alerts that this host has sent, as strings that can be compared between hosts. etcd
    health alerts are not included.
    """
    return [f"{topic.name} {code}" for topic in TOPICS for code in read_alert(alert_file(state, cluster, topic)).codes]


def has_open_problem(state: Path, cluster: str) -> bool:
    """Check whether any alert for the cluster has been sent and not yet resolved."""
    return any(read_alert(file).codes for file in _alert_files(StateDirectory(state).cluster(cluster)))


def _alert_files(directory: ClusterDirectory) -> set[Path]:
    """Return the paths of a cluster's alert state files. The file for each alert topic is included even if it does not
    exist, because a full disk may have prevented it from being created.
    """
    return {*directory.alerts(), *(_topic_file(directory, topic) for topic in TOPICS)}


def _topic_file(directory: ClusterDirectory, topic: Topic) -> Path:
    return directory.etcd_alert if topic is ETCD else directory.alert(_FILES[topic])


class Alarm:
    """Sends the alerts for one topic and cluster to `receiver`, and persists their state in `file`.

    If there is no receiver, the state is still recorded for `status` and the metrics.
    """

    def __init__(self, receiver: Receiver | None, file: Path, cluster: str, disk: Disk, topic: Topic = BACKUPS) -> None:
        self._topic = topic
        self._receiver = receiver
        self._file = file
        self._cluster = cluster
        self._disk = disk

    @property
    def last(self) -> LastAlert:
        """The alert state, as read from the state file."""
        return read_alert(self._file)

    def note(self, problem_set: ProblemSet, now: datetime, sent_elsewhere: Collection[str] = ()) -> LastAlert:
        """Record the current problems for the next call to `send`. Returns the new state even if it could not be saved."""
        before = self.last
        present = problem_set.after(before.present)
        since = (min(before.since or now, now)) if present.codes else None
        state = replace(
            before,
            present=present,
            since=since,
            checked=now if self._topic.grace_period or self._topic is ETCD else None,
            is_sent_elsewhere=since is not None
            and all(f"{self._topic.name} {code}" in sent_elsewhere for code in present.codes),
        )
        if state != before:
            with contextlib.suppress(errors.BackstayError):  # A full disk must not prevent the alert from being sent.
                self._store(state)
        return state

    def send(
        self,
        problem_set: ProblemSet | None,
        now: datetime,
        environment: Mapping[str, str],
        *,
        is_alone: bool = True,
        sent_elsewhere: Collection[str] = (),
        is_silenced: Callable[[], bool] = lambda: False,
    ) -> bool:
        """Send an alert message if one is due, and return whether it was sent. Raises `AlertUnsent` if delivery fails,
        in which case the next call retries.

        * `problem_set`: the current problems, or None to use the stored ones.
        * `is_alone`: false if the same receiver also has an open alert for another cluster.
        * `is_silenced`: a callback that checks whether alerts are silenced. It is called only if a silence would change
          the message.
        """
        state = self.last if problem_set is None else self.note(problem_set, now, sent_elsewhere)
        topic = _topic_for(state, self._topic)
        if self._receiver is None or _is_left_to_others(state, topic, self._receiver, now):
            return False
        remind_after = timedelta.max if topic is _KEYS_GONE else REMIND_AFTER
        if self._receiver.service is Service.ALERTMANAGER:
            remind_after = _REPEAT_TO_ALERTMANAGER
        message = due_message(self._cluster, state.present, state, now, topic, remind_after)
        is_early = state.since is not None and (state.checked or now) - state.since < topic.grace_period
        if message is None or (is_early and not state.codes):
            return False
        alerted: ProblemSet | None = state.present
        allowed = self._during_silence(state)
        if allowed != alerted and is_silenced():
            alerted = allowed
            message = None if alerted is None else due_message(self._cluster, alerted, state, now, topic, remind_after)
        if alerted is None or message is None:
            _log.info("alert %s is deferred by an active silence", topic.name)
            return False
        others = (file for file in _alert_files(ClusterDirectory(self._file.parent)) if file != self._file)
        is_last = is_alone and not any(read_alert(file).codes for file in others)
        _log.info("sending alert %r to %s", message.subject, self._receiver)
        send(self._receiver, replace(message, is_last=is_last), environment)
        self._store(replace(state, codes=alerted.codes, time=now))
        return True

    def _during_silence(self, state: LastAlert) -> ProblemSet | None:
        etcd = read_alert(ClusterDirectory(self._file.parent).etcd_alert).present
        has_outage = any(problem.code in ABSENCES for problem in (*etcd.problems, *etcd.pending))
        repeats = self._receiver is not None and self._receiver.service is Service.ALERTMANAGER
        return during_silence(state.present, state.codes, has_outage=has_outage, repeats=repeats)

    def _store(self, state: LastAlert) -> None:
        times = {"time": state.time, "since": state.since, "checked": state.checked}
        value = {
            "codes": state.codes,
            "sent_elsewhere": state.is_sent_elsewhere,
            "trouble": list(map(_encode_problem, state.present.problems)),
            "pending": list(map(_encode_problem, state.present.pending)),
            **{name: time.isoformat() for name, time in times.items() if time is not None},
        }
        write_note(self._disk, self._file, json.dumps(value).encode())


def _topic_for(state: LastAlert, topic: Topic) -> Topic:
    """Return the variant of the alert `topic` whose title best describes the current problems. For example, a suspected
    data loss is titled as a mass deletion so that the alert does not overstate it.
    """
    problem_set = state.present
    if problem_set.is_suspicion:
        return _KEYS_GONE
    if topic is STALLED_ARCHIVE and CHANGES_UNSAVED.code in (problem_set.codes or state.codes):
        return _UNSAVED_CHANGES
    if topic in (CHECKS, MAINTENANCE) and {problem.code for problem in problem_set.problems} <= NO_DRILL_CODES:
        return replace(topic, failing="The restore test for {} could not be run")
    return topic


def _is_left_to_others(state: LastAlert, topic: Topic, receiver: Receiver, now: datetime) -> bool:
    if receiver.service in (Service.ALERTMANAGER, Service.HEALTHCHECKS):
        return False  # These services track state and deduplicate messages themselves.
    is_recent = state.since is not None and abs(now - state.since) < topic.left_to_others
    return state.is_sent_elsewhere and is_recent and not state.codes


def read_alert(file: Path) -> LastAlert:
    """Read the alert state from `file`. Returns an empty state if the file is missing or corrupt, since a duplicate
    alert is harmless.
    """
    try:
        stored = json.loads(read_note(file))
        codes = tuple(map(str, stored["codes"]))
        problems = map(_decode_problem, stored["trouble"]) if "trouble" in stored else _earlier_problems(stored)
        time, since, checked = (
            datetime.fromisoformat(stored[name]) if name in stored else None for name in ("time", "since", "checked")
        )
        return LastAlert(
            codes=codes,
            time=time,
            present=replace(ProblemSet.of(problems), pending=tuple(map(_decode_problem, stored.get("pending", ())))),
            since=since,
            checked=checked,
            is_sent_elsewhere=bool(stored.get("sent_elsewhere")),
        )
    except OSError, ValueError, TypeError, KeyError, AttributeError:
        return LastAlert()


def _encode_problem(problem: Problem) -> dict[str, Any]:
    return {**to_json(problem), "remedy": encode_advice(problem.remedy)}


def _decode_problem(fields: Mapping[str, Any]) -> Problem:
    return from_json(Problem, {**fields, "remedy": decode_advice(fields["remedy"])}, ignores_unknown=True)


def _earlier_problems(stored: Mapping[str, Any]) -> Iterator[Problem]:
    """Yield the problems from a state file written by backstay 0.7.0 or earlier.

    After a downgrade, those releases can read only the `codes` field of the current format, which is enough to resolve
    an alert.
    """
    if "details" in stored:
        for fields, details in zip(stored["problems"], stored["details"], strict=True):
            yield _decode_problem(fields | details)
    elif "problems" in stored:
        yield from (Problem(**fields) for fields in stored["problems"])
    else:
        for key in stored.get("present", stored["codes"]):
            copy, _, code = key.rpartition(" ")
            yield Problem(copy=copy, code=code, evidence=f"an earlier run reported `{code}`")
