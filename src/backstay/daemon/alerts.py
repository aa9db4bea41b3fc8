"""Send alerts about the outcome of a run or the state of a change archive to the receivers configured as `alert` in
backstay.toml.

A delivery failure produces a warning but does not fail the run.
"""

import functools
import re
import socket
import tomllib
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from datetime import datetime
from pathlib import Path

from backstay import errors
from backstay.backups.agent import run_problems
from backstay.backups.agent.alert_receivers import (
    VARIABLE,
    Receiver,
    Service,
    meant_receiver,
)
from backstay.backups.agent.alert_references import resolve_receivers
from backstay.backups.agent.alerts import (
    ARCHIVE,
    BACKUPS,
    BREAKS,
    CHECKS,
    HOSTS,
    MAINTENANCE,
    PROMISES,
    RETENTION,
    STALLED_ARCHIVE,
    TOPICS,
    VERDICT,
    Alarm,
    Topic,
    alert_file,
    further_alert_file,
    has_open_problem,
)
from backstay.backups.agent.maintainer import MaintenanceReport
from backstay.backups.agent.objectives import Promised
from backstay.backups.agent.problems import ProblemSet
from backstay.backups.agent.scheduler import AgentReport
from backstay.backups.agent.undelivered_alerts import note_delivered, note_undelivered
from backstay.backups.archive.status_files import present_problems
from backstay.config.model import Configuration
from backstay.durable import LocalDisk
from backstay.durable.state_directory import StateDirectory
from backstay.errors import ExitStatus
from backstay.errors.known_values import typed_in
from backstay.findings.backups import CHANGES_UNSAVED, RUN_KILLED, UNIT_FAILED
from backstay.repository.notes.turns import Heartbeat
from backstay.resolve.other_terminal import other_terminal
from backstay.resolve.repositories import Access
from backstay.runtime.clock import SystemClock
from backstay.runtime.workers import unexpected
from backstay.telemetry import Reporter
from backstay.text.values import span_text
lazy from backstay.backups.agent.alert_delivery import send
lazy from backstay.backups.agent.alert_formats import Message
lazy from backstay.jobs.backup.silences import current_silence

_STRING_OR_COMMENT = r""""(?:[^"\\\n]|\\.)*"|'[^'\n]*'|#.*"""
_HOST_SETTING = re.compile(
    rf"^\s*(alert|state_dir)\s*=[ \t]*(\[(?:{_STRING_OR_COMMENT}|[\s,])*|[^\r\n]*)", re.MULTILINE
)
"""Matches the `alert` or `state_dir` setting in backstay.toml and its value. In a list value, the leading strings and
comments are matched; any other value is matched up to the end of the line.
"""


def chosen_receivers(configuration: Configuration, environment: Mapping[str, str]) -> tuple[Receiver, ...]:
    """Return the alert receiver set in the environment, or otherwise the receivers in backstay.toml. Raise `Usage` if a
    receiver is invalid.

    A `file:` receiver that cannot be resolved is skipped, so that it does not prevent a backup. `backstay status`
    reports such receivers.
    """
    text = environment.get(VARIABLE, "")
    try:
        return resolve_receivers((text,) if text else configuration.receivers).receivers
    except ValueError as problem:
        raise errors.Usage(
            "the alert receiver is invalid", where=VARIABLE, why=str(problem), next_step=meant_receiver(text)
        ) from problem


def send_test(receiver: Receiver, cluster: str, access: Access, reporter: Reporter) -> bool:
    """Send a test alert and return whether it was delivered."""
    text = f"This is a test alert. You will be notified here when backups of {cluster} fail and when they recover.\n"
    try:
        send(
            receiver,
            Message(cluster=cluster, state="test", subject=f"Test alert for {cluster}", text=text),
            access.unit_environment(cluster),
        )
    except errors.BackstayError as problem:
        reporter.warn(str(problem), code=problem.kind.code)
        note_undelivered(access.state_directory, receiver, problem.why, SystemClock().now())
        return False
    note_delivered(access.state_directory, receiver)
    reporter.note(f"a test alert was sent to {receiver}")
    return True


def archive_alarm(
    configuration: Configuration, cluster: str, access: Access, reporter: Reporter
) -> Callable[[ProblemSet], None]:
    """Return a callback that sends alerts about the change archives of `cluster`. Raise `Usage` if a receiver is invalid."""

    def notify(problem_set: ProblemSet) -> None:
        Alerts(configuration, cluster, access, reporter).send(ARCHIVE, problem_set)

    chosen_receivers(configuration, access.environment)
    return notify


def alert_invalid_configuration(
    file: Path, problem: errors.BackstayError, cluster: str, access: Access, reporter: Reporter
) -> None:
    """Send an alert about an invalid backstay.toml, using whichever `alert` and `state_dir` settings can still be parsed."""
    with suppress(OSError, ValueError, errors.BackstayError):
        text = file.read_bytes().decode("utf-8-sig", "replace")
        settings = dict(_HOST_SETTING.findall(text))
        state = Path(_toml_text(settings["state_dir"])) if "state_dir" in settings else None
        alert = tuple(_valid_receivers(settings.get("alert", "")))
        configuration = Configuration(clusters={}, repositories={}, tiers={}, state_dir=state, alert=alert)
        access = access.of(configuration)
        # Alert only for clusters that this host has already backed up. An error in a configuration that is still being
        # set up does not need an alert.
        for directory in sorted(StateDirectory(access.state_directory).clusters.iterdir()):
            if directory.name == cluster or (not cluster and directory.name in text):
                Alerts(configuration, directory.name, access, reporter).alert_error(problem)


def _toml_text(value: str) -> str:
    return str(tomllib.loads(f"value = {value}")["value"])


def _valid_receivers(value: str) -> Iterator[str]:
    """Yield the valid receivers in the `alert` setting. Invalid ones are skipped so that the remaining receivers are
    still alerted.
    """
    for written in re.findall(_STRING_OR_COMMENT, value) if value.startswith("[") else (value,):
        with suppress(ValueError):
            setting = _toml_text(written)
            resolve_receivers([setting])
            yield setting


class Alerts:
    """The alert sender for one run. If delivery to a receiver fails, `status` is set to `WARNINGS` and that receiver is
    skipped for the rest of the run.
    """

    def __init__(
        self,
        configuration: Configuration,
        cluster: str,
        access: Access,
        reporter: Reporter,
        *,
        is_silent: bool = False,
    ) -> None:
        self._environment = access.unit_environment(cluster)
        self._receivers = () if is_silent else chosen_receivers(configuration, self._environment)
        self._failed: set[Receiver | None] = set()
        self._is_silent = is_silent
        self._state = access.state_directory
        self._other_clusters = configuration.clusters.keys() - {cluster}
        self._copies = tuple(configuration.clusters[cluster].places) if cluster in configuration.clusters else ()
        self._cluster = cluster
        self._configured = configuration.clusters.get(cluster)
        self._access = access
        self._shell = other_terminal(access)
        self._reporter = reporter
        self._of_errors = MAINTENANCE if access.is_given else BACKUPS
        self._is_expecting = False
        self.status = ExitStatus.OK
        self.is_restart_likely = False
        """Whether a static pod is probably being restarted. If so, new problems that the restart could explain are
        recorded without an alert. A later run sends the alert if they persist.
        """
        self.sent_elsewhere: frozenset[str] = frozenset()
        """The alerts that the cluster's other hosts have already sent."""

    def alert_killed_run(self, began: datetime | None) -> bool:
        """Send an alert if the previous run was killed, and return whether it was. `began` is the start time of its
        unfinished attempt. The caller must hold the run lock.
        """
        if began is not None:
            finding = RUN_KILLED.at(self._cluster, f"the run that started at {began:%Y-%m-%d %H:%M} UTC was killed")
            self.send(self._of_errors, run_problems.of_failed_run(finding, self._copies))
            return True
        if self._of_errors is BACKUPS and run_problems.INTERRUPTED in self._present_codes(CHECKS):
            self.send(CHECKS, None)
            return True
        return False

    def alert_failed_unit(self, reason: str) -> None:
        """Send an alert that the systemd unit failed before the run could report the failure itself."""
        self.send(self._of_errors, run_problems.of_failed_run(UNIT_FAILED.at(self._cluster, reason), self._copies))

    @property
    def has_sent_error(self) -> bool:
        """Whether the previous run reported its own failure."""
        return bool(set(self._present_codes(self._of_errors)) - {UNIT_FAILED.code})

    @property
    def has_failed_run(self) -> bool:
        """Whether an entire run has failed and no backup has succeeded since."""
        alarm = self._alarm(BACKUPS)
        return alarm is not None and any(not problem.copy for problem in alarm.last.present.problems)

    def alert_error(self, problem: errors.BackstayError) -> None:
        """Send an alert for an error that aborted the run."""
        self.send(self._of_errors, run_problems.of_error(problem))

    def alert_backups(self, report: AgentReport, missed_since: datetime | None) -> None:
        """Send or resolve alerts about the outcome of the backups. If scheduled backups were missed, `missed_since` is
        the time of the last backup before the gap.
        """
        self.send(BREAKS, run_problems.of_breaks(report))
        is_reported = self.send(BACKUPS, run_problems.of_backups(report))
        if missed_since is not None and report.has_saved and not is_reported:
            # Backups were missed although no failure was reported, which means that the scheduled runs never started.
            text = (
                f"{socket.gethostname()} did not take a backup for {span_text(report.started - missed_since)} because "
                "the host was down or its timer did not run. A new backup has now been taken.\n"
            )
            self._send_good_news(f"Backups of {self._cluster} have resumed after missed runs", text, self._receivers)

    def expect_maintenance(self, report: AgentReport) -> None:
        """Record in advance that maintenance was interrupted, in case this run is killed. The next run reports the
        interruption unless this run gets as far as `alert_results`.
        """
        for alarm in self._alarms(CHECKS).values():
            self._is_expecting = True
            alarm.note(run_problems.of_interruption(report.copies), SystemClock().now())

    def alert_maintenance(self, report: MaintenanceReport) -> None:
        """Send or resolve alerts about the outcome of a maintenance run."""
        self.send(MAINTENANCE, run_problems.of_maintenance(report))

    def alert_results(self, report: AgentReport, promised: Promised) -> None:
        """Send or resolve alerts about verification and maintenance results. Healthchecks receivers are also pinged
        after a successful backup, unless the cluster has an open problem.
        """
        checks = run_problems.of_checks(report)
        self.send(CHECKS, ProblemSet(unchecked=report.copies) if checks is None and self._is_expecting else checks)
        self.send(PROMISES, run_problems.of_promises(report, promised))
        self.send(RETENTION, run_problems.of_retention(report))
        if report.has_saved:
            healthchecks = [receiver for receiver in self._receivers if receiver.service is Service.HEALTHCHECKS]
            self._send_good_news(f"Backup of {self._cluster} completed", "", healthchecks)

    def alert_silent_hosts(self, silent: Sequence[Heartbeat] | None, shared: Sequence[str], *, has_turn: bool) -> None:
        """Send an alert about hosts that have stopped sending heartbeats. All remaining hosts detect this at the same
        time, so to avoid duplicates, only the host that took the current backup (`has_turn`) sends the alert.
        """
        is_news = silent is not None and (has_turn or not silent)
        self.send(HOSTS, run_problems.of_silent_hosts(silent or (), shared) if is_news else None)

    def alert_stalled_archive(self, check: Callable[[], ProblemSet]) -> None:
        """Send or resolve the alert about stalled change archives. `check` may access the storage, so it is called only
        when a check is due.
        """
        if (alarm := self._alarm(STALLED_ARCHIVE)) is not None:
            checked = alarm.last.checked
            now = SystemClock().now()
            is_due = checked is None or not checked <= now < checked + STALLED_ARCHIVE.grace_period
            self.send(STALLED_ARCHIVE, check() if is_due else None)

    def resolve_archive_alerts(self, *, keeps_changes: bool) -> None:
        """Resolve the open alerts about continuous archiving once it is no longer configured.

        `keeps_changes` means that scheduled runs still archive changes periodically. Alerts about periodic archiving
        then stay open.
        """
        if present_problems(self._state, self._cluster, SystemClock().now()):
            return  # `backstay archive` is running even though it is not configured.
        for topic in (ARCHIVE, STALLED_ARCHIVE):
            codes = self._present_codes(topic)
            is_of_timer = keeps_changes and CHANGES_UNSAVED.code in codes
            self.send(topic, ProblemSet(is_switched_off=True) if codes and not is_of_timer else None)

    def open_topics(self) -> list[Topic]:
        """Return the alert topics for which this host has an unresolved problem or another host has sent an alert."""
        elsewhere = {alert.partition(" ")[0] for alert in self.sent_elsewhere}
        return [topic for topic in TOPICS if topic.name in elsewhere or self._present_codes(topic)]

    def send(self, topic: Topic, problem_set: ProblemSet | None) -> bool:
        """Send the alert for `topic` if one is due, and return whether delivery was attempted. `problem_set` contains
        the current problems for that topic, or is None if this run has no new information.
        """
        now = SystemClock().now()
        was_due = False
        is_silenced = functools.cache(self.is_silenced)
        for receiver, alarm in self._alarms(topic).items():
            is_early = self.is_restart_likely and topic in (BACKUPS, PROMISES, VERDICT) and not alarm.last.codes
            # Skip receivers that have already failed, because each attempt can take 20 seconds.
            if is_early or receiver in self._failed:
                if problem_set is not None:
                    alarm.note(problem_set, now)
                continue
            try:
                with typed_in(self._shell):
                    is_sent = alarm.send(
                        problem_set,
                        now,
                        self._environment,
                        is_alone=self._is_alone(),
                        sent_elsewhere=self.sent_elsewhere,
                        is_silenced=is_silenced,
                    )
            except errors.BackstayError as problem:
                self._warn(receiver, problem)
                was_due = True
                continue
            if is_sent and receiver is not None:
                note_delivered(self._state, receiver)
                was_due = True
        return was_due

    def is_silenced(self) -> bool:
        """Check the repositories for an active alert silence."""
        now = SystemClock().now()
        silence = None if self._configured is None else current_silence(self._configured, self._access, now)
        return silence is not None and silence.is_active(now)

    def end_switched_off(self, topic: Topic) -> None:
        """Resolve the alert for a feature that has been disabled in backstay.toml."""
        self.send(topic, ProblemSet(is_switched_off=True) if self._present_codes(topic) else None)

    @property
    def receivers(self) -> Sequence[Receiver]:
        """The configured alert receivers."""
        return self._receivers

    def send_once(self, receiver: Receiver, message: Message) -> bool:
        """Send a one-off notification that is not tied to an open alert, and return whether it was delivered."""
        try:
            if receiver not in self._failed:
                send(receiver, message, self._environment)
                note_delivered(self._state, receiver)
        except errors.BackstayError as problem:
            self._warn(receiver, problem)
        return receiver not in self._failed

    @contextmanager
    def guarding(self) -> Iterator[None]:
        """Send an alert if the `with` block raises an exception, unless the cause is that another run is active."""
        try:
            yield
        except Exception as defect:  # Alert on any exception, because the log of an unattended run may never be read.
            problem = defect if isinstance(defect, errors.BackstayError) else unexpected(defect)
            if not isinstance(problem, errors.RunAtWork):
                self.alert_error(problem)
            raise

    def _alarms(self, topic: Topic) -> dict[Receiver | None, Alarm]:
        """Return one `Alarm` per receiver. An `Alarm` sends alerts and stores their state.

        `backstay status` reads the state of the first `Alarm`, so one is created even if no receivers are configured.
        The result is empty if this sender was created with `is_silent`.
        """
        if self._is_silent:
            return {}
        first, *further = self._receivers or (None,)
        files = {first: alert_file(self._state, self._cluster, topic)}
        for receiver in filter(None, further):
            files.setdefault(receiver, further_alert_file(self._state, self._cluster, topic, receiver))
        return {receiver: Alarm(receiver, file, self._cluster, LocalDisk(), topic) for receiver, file in files.items()}

    def _alarm(self, topic: Topic) -> Alarm | None:
        return next(iter(self._alarms(topic).values()), None)

    def _present_codes(self, topic: Topic) -> tuple[str, ...]:
        alarm = self._alarm(topic)
        return () if alarm is None else alarm.last.present.codes

    def _is_alone(self) -> bool:
        """Check that no other cluster has an open problem. Clusters may share one Healthchecks check, which a success
        message would reset.
        """
        return not any(has_open_problem(self._state, name) for name in self._other_clusters)

    def _send_good_news(self, subject: str, text: str, receivers: Sequence[Receiver]) -> None:
        if not receivers or has_open_problem(self._state, self._cluster):
            return
        message = Message(
            cluster=self._cluster, state="ok", subject=subject, text=text, name=BACKUPS.name, is_last=self._is_alone()
        )
        for receiver in receivers:
            self.send_once(receiver, message)

    def _warn(self, receiver: Receiver | None, problem: errors.BackstayError) -> None:
        self._reporter.warn(str(problem), code=problem.kind.code)
        if receiver is not None and isinstance(problem, errors.AlertUnsent):
            note_undelivered(self._state, receiver, problem.why, SystemClock().now())
        self._failed.add(receiver)
        self.status = ExitStatus.WARNINGS
