"""Sends a message about the end of a run, or about an archive, to the address `alert` in backstay.toml.

If sending fails, the run only warns.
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
"""A setting of the host in backstay.toml, and its value: the rest of the line, or a list up to its end or a mistake."""


def chosen_receivers(configuration: Configuration, environment: Mapping[str, str]) -> tuple[Receiver, ...]:
    """Return the receiver in the environment variable, or else those in backstay.toml. Raises `Usage`.

    A reference that cannot be resolved is skipped, so that it does not stop a backup. `status` reports it.
    """
    text = environment.get(VARIABLE, "")
    try:
        return resolve_receivers((text,) if text else configuration.receivers).receivers
    except ValueError as problem:
        raise errors.Usage(
            "the alert receiver is invalid", where=VARIABLE, why=str(problem), next_step=meant_receiver(text)
        ) from problem


def send_test(receiver: Receiver, cluster: str, access: Access, reporter: Reporter) -> bool:
    """Send a test message. Returns whether it was sent."""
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
    """The function that sends the due alert about the archives of `cluster`. Raises `Usage`."""

    def notify(problem_set: ProblemSet) -> None:
        Alerts(configuration, cluster, access, reporter).send(ARCHIVE, problem_set)

    chosen_receivers(configuration, access.environment)
    return notify


def alert_invalid_configuration(
    file: Path, problem: errors.BackstayError, cluster: str, access: Access, reporter: Reporter
) -> None:
    """Send the alert about a backstay.toml with a mistake, with the settings of those lines that can still be read."""
    with suppress(OSError, ValueError, errors.BackstayError):
        text = file.read_bytes().decode("utf-8-sig", "replace")
        settings = dict(_HOST_SETTING.findall(text))
        state = Path(_toml_text(settings["state_dir"])) if "state_dir" in settings else None
        alert = tuple(_valid_receivers(settings.get("alert", "")))
        configuration = Configuration(clusters={}, repositories={}, tiers={}, state_dir=state, alert=alert)
        access = access.of(configuration)
        # Only clusters that this host has backed up: a mistake in a first draft needs no alert.
        for directory in sorted(StateDirectory(access.state_directory).clusters.iterdir()):
            if directory.name == cluster or (not cluster and directory.name in text):
                Alerts(configuration, directory.name, access, reporter).alert_error(problem)


def _toml_text(value: str) -> str:
    return str(tomllib.loads(f"value = {value}")["value"])


def _valid_receivers(value: str) -> Iterator[str]:
    """The receivers in the value of `alert`. A mistake in one of them must not keep the alert from the others."""
    for written in re.findall(_STRING_OR_COMMENT, value) if value.startswith("[") else (value,):
        with suppress(ValueError):
            setting = _toml_text(written)
            resolve_receivers([setting])
            yield setting


class Alerts:
    """Sends the alerts of one run. If a message cannot be sent, `status` is `WARNINGS`, and that receiver gets no more."""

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
        """While set, a new trouble that a restart may explain is only noted. A later run tells it, if it has lasted."""
        self.sent_elsewhere: frozenset[str] = frozenset()
        """The alerts that other hosts of the cluster have sent."""

    def alert_killed_run(self, began: datetime | None) -> bool:
        """Tell that the last run was killed, if it was. `began` is the time of its unfinished attempt. Call this with the lock."""
        if began is not None:
            finding = RUN_KILLED.at(self._cluster, f"the run that started at {began:%Y-%m-%d %H:%M} UTC was killed")
            self.send(self._of_errors, run_problems.of_failed_run(finding, self._copies))
            return True
        if self._of_errors is BACKUPS and run_problems.INTERRUPTED in self._present_codes(CHECKS):
            self.send(CHECKS, None)
            return True
        return False

    def alert_failed_unit(self, reason: str) -> None:
        """Tell that systemd has given up on a run that had no chance to say so."""
        self.send(self._of_errors, run_problems.of_failed_run(UNIT_FAILED.at(self._cluster, reason), self._copies))

    @property
    def has_sent_error(self) -> bool:
        """Whether the last run has reported a failure itself."""
        return bool(set(self._present_codes(self._of_errors)) - {UNIT_FAILED.code})

    @property
    def has_failed_run(self) -> bool:
        """Whether a whole run has failed, and no backup has followed."""
        alarm = self._alarm(BACKUPS)
        return alarm is not None and any(not problem.copy for problem in alarm.last.present.problems)

    def alert_error(self, problem: errors.BackstayError) -> None:
        """Tell that an error has ended the run."""
        self.send(self._of_errors, run_problems.of_error(problem))

    def alert_backups(self, report: AgentReport, missed_since: datetime | None) -> None:
        """Tell whether the backups were made. `missed_since` is the time of the backup before, if that is older than the RPO."""
        self.send(BREAKS, run_problems.of_breaks(report))
        is_reported = self.send(BACKUPS, run_problems.of_backups(report))
        if missed_since is not None and report.has_saved and not is_reported:
            # Nobody was told, so no run has failed: none was started.
            text = (
                f"{socket.gethostname()} did not take a backup for {span_text(report.started - missed_since)} because "
                "the host was down or its timer did not run. A new backup has now been taken.\n"
            )
            self._send_good_news(f"Backups of {self._cluster} have resumed after missed runs", text, self._receivers)

    def expect_maintenance(self, report: AgentReport) -> None:
        """Note a trouble that the next run tells, unless this one lives to call `tell_results`."""
        for alarm in self._alarms(CHECKS).values():
            self._is_expecting = True
            alarm.note(run_problems.of_interruption(report.copies), SystemClock().now())

    def alert_maintenance(self, report: MaintenanceReport) -> None:
        """Tell how the work of a maintainer has ended."""
        self.send(MAINTENANCE, run_problems.of_maintenance(report))

    def alert_results(self, report: AgentReport, promised: Promised) -> None:
        """Tell how verification and maintenance have ended. Healthchecks also gets a message after each good backup."""
        checks = run_problems.of_checks(report)
        self.send(CHECKS, ProblemSet(unchecked=report.copies) if checks is None and self._is_expecting else checks)
        self.send(PROMISES, run_problems.of_promises(report, promised))
        self.send(RETENTION, run_problems.of_retention(report))
        if report.has_saved:
            healthchecks = [receiver for receiver in self._receivers if receiver.service is Service.HEALTHCHECKS]
            self._send_good_news(f"Backup of {self._cluster} completed", "", healthchecks)

    def alert_silent_hosts(self, silent: Sequence[Heartbeat] | None, shared: Sequence[str], *, has_turn: bool) -> None:
        """Tell that hosts have fallen silent. All others notice that at once, so it is left to the one that has the turn."""
        is_news = silent is not None and (has_turn or not silent)
        self.send(HOSTS, run_problems.of_silent_hosts(silent or (), shared) if is_news else None)

    def alert_stalled_archive(self, check: Callable[[], ProblemSet]) -> None:
        """Tell whether the archives have stopped. `look` may ask the storages, so most runs do not call it."""
        if (alarm := self._alarm(STALLED_ARCHIVE)) is not None:
            checked = alarm.last.checked
            now = SystemClock().now()
            is_due = checked is None or not checked <= now < checked + STALLED_ARCHIVE.grace_period
            self.send(STALLED_ARCHIVE, check() if is_due else None)

    def resolve_archive_alerts(self, *, keeps_changes: bool) -> None:
        """End the troubles of an archive that backstay.toml no longer asks for. If the timer `keeps_changes`, its own stays."""
        if present_problems(self._state, self._cluster, SystemClock().now()):
            return  # somebody runs `backstay archive` all the same
        for topic in (ARCHIVE, STALLED_ARCHIVE):
            codes = self._present_codes(topic)
            is_of_timer = keeps_changes and CHANGES_UNSAVED.code in codes
            self.send(topic, ProblemSet(is_switched_off=True) if codes and not is_of_timer else None)

    def open_topics(self) -> list[Topic]:
        """The topics with a trouble on this host, or with an alert from another one."""
        elsewhere = {alert.partition(" ")[0] for alert in self.sent_elsewhere}
        return [topic for topic in TOPICS if topic.name in elsewhere or self._present_codes(topic)]

    def send(self, topic: Topic, problem_set: ProblemSet | None) -> bool:
        """Send the message that is due about `topic`. Returns whether one was due. `trouble` is None if there is no news."""
        now = SystemClock().now()
        was_due = False
        is_silenced = functools.cache(self.is_silenced)
        for receiver, alarm in self._alarms(topic).items():
            is_early = self.is_restart_likely and topic in (BACKUPS, PROMISES, VERDICT) and not alarm.last.codes
            if is_early or receiver in self._failed:  # each failed attempt can take half a minute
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
        """Ask the repositories whether a silence is active."""
        now = SystemClock().now()
        silence = None if self._configured is None else current_silence(self._configured, self._access, now)
        return silence is not None and silence.is_active(now)

    def end_switched_off(self, topic: Topic) -> None:
        """Resolve the alert about work that backstay.toml no longer asks for."""
        self.send(topic, ProblemSet(is_switched_off=True) if self._present_codes(topic) else None)

    @property
    def receivers(self) -> Sequence[Receiver]:
        """Those who get the alerts."""
        return self._receivers

    def send_once(self, receiver: Receiver, message: Message) -> bool:
        """Send a message that belongs to no trouble. Returns whether it was sent."""
        try:
            if receiver not in self._failed:
                send(receiver, message, self._environment)
                note_delivered(self._state, receiver)
        except errors.BackstayError as problem:
            self._warn(receiver, problem)
        return receiver not in self._failed

    @contextmanager
    def guarding(self) -> Iterator[None]:
        """Send an alert if an error ends the `with` block, unless the error is that another run is active."""
        try:
            yield
        except Exception as defect:  # any error, because perhaps nobody reads the log of this run
            problem = defect if isinstance(defect, errors.BackstayError) else unexpected(defect)
            if not isinstance(problem, errors.RunAtWork):
                self.alert_error(problem)
            raise

    def _alarms(self, topic: Topic) -> dict[Receiver | None, Alarm]:
        """One for each receiver. The first also keeps the state for `status`, so it exists even if nobody receives alerts."""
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
        """Whether no other cluster has a trouble. At Healthchecks, all clusters share one check, which good news would reset."""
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
