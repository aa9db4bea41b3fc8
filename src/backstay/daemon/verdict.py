"""Assesses backup health, as shown by `backstay status`, and passes the result to the alerts, the metrics and the audit
log.

The assessment normally queries the repositories after a run that attempted a backup. Other runs query them only
periodically or when something has changed.
"""

import hashlib
from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path

from backstay import errors
from backstay.backups.agent import run_problems, unsaved_changes
from backstay.backups.agent.alerts import BREAKS, STALLED_ARCHIVE, TOPICS, VERDICT, open_problems
from backstay.backups.agent.auth_changes import read_auth_memory
from backstay.backups.agent.journal import RunMemory
from backstay.backups.agent.key_custody import KeyCustody
from backstay.backups.agent.last_verdict import (
    LastVerdict,
    entry_of,
    is_news,
    is_outdated,
    read_last_verdict,
    store_last_verdict,
)
from backstay.backups.agent.metrics import problem_labels
from backstay.backups.agent.objectives import Promised
from backstay.backups.agent.problems import ProblemSet
from backstay.backups.agent.repository_destination import RepositoryCopy
from backstay.backups.agent.scheduler import AgentReport
from backstay.backups.agent.status import ARCHIVE_PAUSE, ClusterStatus
from backstay.backups.archive.status_files import read_reports
from backstay.config.model import Cluster
from backstay.daemon.alerts import Alerts
from backstay.durable import LocalDisk
from backstay.findings.backups import PROBLEM_OPEN
from backstay.jobs.backup.destinations import Wiring, recorded_promise
from backstay.jobs.backup.etcd_answer import EtcdAnswer
from backstay.jobs.status.configured import cluster_status, kept_changes, problems_of_host
from backstay.repository.record.entries import Entry
from backstay.runtime.workers import ThreadedWorkers
from backstay.telemetry import SilentReporter
lazy from backstay.backups.agent.record_spool import RecordSpool, entries_of_killed_run, entries_of_run
lazy from backstay.findings.catalogue import route_of

_SILENT = (errors.CopyLate, errors.StorageUnreachable)
"""Errors after which the assessment does not query a repository again, to avoid a second timeout."""


class RunVerdict:
    """The backup health assessment for one run on `cluster`. `config` is the path of the configuration file."""

    def __init__(self, cluster: Cluster, promise: Promised, config: Path, state: Path, alerts: Alerts) -> None:
        self._cluster = cluster
        self._promise = promise
        self._config = config
        self._state = state
        self._alerts = alerts
        self._last = read_last_verdict(state, cluster.name)
        self._was_paused = all(report.paused for report in kept_changes(cluster, state).values())

    @property
    def earlier_rpo(self) -> timedelta:
        """The RPO at the time of the last health assessment, which may predate a change to backstay.toml."""
        promise = None if self._last is None else self._last.recorded.promise
        return self._promise.rpo if promise is None else promise.rpo

    def note_killed_run(self, began: datetime) -> None:
        """Queue the operations record entries for a killed run. The caller must hold the run lock."""
        self._spool().add(entries_of_killed_run(began, self._cluster.places))

    def add_to_record(self, entries: Sequence[Entry]) -> None:
        """Queue `entries` for the audit log, to be written later by the `renew` method. The caller must hold the run lock."""
        if entries:
            self._spool().add(entries)

    def renew(
        self, report: AgentReport, etcd: EtcdAnswer, wiring: Wiring, now: datetime, ask_other_hosts: Callable[[], None]
    ) -> ClusterStatus | None:
        """Compute and return a new health assessment if one is due, send the resulting alerts, and add the run to the
        operations record. The caller must hold the run lock.
        """
        has_news = bool(report.due) or any(outcome.findings for outcome in (*report.extra, *report.restarts))
        if not has_news and (
            report.turn_of or not is_outdated(self._last, self._basis(etcd, report.memory, now), self._promise, now)
        ):
            return None
        spool = self._spool()
        spool.add(entries_of_run(report, self._cluster.plain_copies))
        # Postpone the assessment while another host is taking the backup. Until that host finishes, the repositories
        # that it shares with this host would appear out of date.
        if report.turn_of:
            return None
        wiring = replace(wiring, reporter=SilentReporter(), reads_only_new=True)
        silent = {outcome.name: outcome.failure for outcome in report.outcomes if isinstance(outcome.failure, _SILENT)}
        status = cluster_status(self._cluster, self._promise, wiring, unreachable=silent, is_own_run=True)
        if status.problems and not report.due:
            ask_other_hosts()
        self._alert_unsaved_changes(status, report, etcd)
        self._notify(status, has_worked=bool(report.due))
        entry = entry_of(status, recorded_promise(self._cluster, self._promise), is_outage=etcd.is_lasting_outage)
        if self._last is None or is_news(entry, self._last.recorded):
            spool.add([entry])
        else:
            entry = self._last.recorded
        self._last = LastVerdict(
            time=now,
            basis=self._basis(etcd, report.memory, now),
            troubles=tuple(problem_labels(status)),
            recorded=entry,
        )
        store_last_verdict(self._state, self._cluster.name, self._last, LocalDisk())
        copies = (copy for copy in wiring.copies(self._cluster, self._promise) if isinstance(copy, RepositoryCopy))
        answering = [copy for copy in copies if copy.name not in silent]
        spool.send(answering, ThreadedWorkers(), self._promise.reach.total_seconds())
        return status

    def problem_labels(self, memory: RunMemory) -> Sequence[tuple[str, str]]:
        """Return the metric labels for the current problems. These come from the last backup health assessment, and
        from any run that exited before it could update that assessment.
        """
        own = problems_of_host(self._cluster, self._state, memory, is_running=False)
        labels = ((problem.copy, code) for problem in own for code in (PROBLEM_OPEN.code, problem.code))
        return [*(self._last.troubles if self._last is not None else ()), *labels]

    def _notify(self, status: ClusterStatus, *, has_worked: bool) -> None:
        self._alerts.send(BREAKS, run_problems.of_held_breaks(status))
        reported = [problem.key for problem in open_problems(self._state, self._cluster.name, (VERDICT,))]
        problem_set = run_problems.of_verdict(status, self._alerts.open_topics(), reported)
        # Between backups, alert only on persistent or urgent problems so that a storage restart does not trigger an
        # alert.
        if not has_worked:
            seen = self._last.troubles if self._last is not None else ()
            lasting = [
                problem
                for problem in problem_set.problems
                if (problem.copy, problem.code) in seen or route_of(problem.code).is_immediate
            ]
            problem_set = ProblemSet.of(lasting, problem_set.unchecked)
        self._alerts.send(VERDICT, problem_set)

    def _alert_unsaved_changes(self, status: ClusterStatus, report: AgentReport, etcd: EtcdAnswer) -> None:
        """Send an alert if changes are not being archived.

        A host that was powered off gets one run to catch up first. No new alert is sent if an etcd outage or the
        failure of all backups is covered by its own alert.
        """
        if self._promise.changes_kept is None:
            return
        problem_set = run_problems.of_unsaved_changes(status)
        is_etcd_alerted = self._cluster.watch and not etcd.serves_here
        are_backups_alerted = all(report.memory.of(name).failures for name in report.copies)
        if (
            problem_set is not None
            and problem_set.problems
            and (is_etcd_alerted or are_backups_alerted or not self._was_paused)
        ):
            problem_set = None
        self._alerts.send(STALLED_ARCHIVE, problem_set)

    def _basis(self, etcd: EtcdAnswer, memory: RunMemory, now: datetime) -> str:
        """Return a digest of the locally known inputs to the health assessment, so that changes can be detected without
        querying the repositories.
        """
        name = self._cluster.name
        problems = open_problems(self._state, name, (topic for topic in TOPICS if topic is not VERDICT))
        archives = read_reports(self._state, name).items() if self._promise.changes_kept is None else ()
        fresh = [copy for copy, archive in archives if archive.until and now - archive.until <= ARCHIVE_PAUSE]
        reports = kept_changes(self._cluster, self._state)
        unsaved = (self._was_paused, etcd.serves_here) if unsaved_changes.is_behind(reports, now) else ()
        auth = read_auth_memory(self._state, name)
        auth = auth and auth.after_backup(memory.newest_backup)
        corrupt = [copy for copy, own in memory.copies.items() if own.corrupt_runs]
        keys = sorted(problem.key for problem in problems)
        setup = (KeyCustody(self._state).summary(now), len(self._alerts.receivers))
        seen = repr((keys, fresh, unsaved, etcd.is_lasting_outage, auth and auth.noticed, corrupt, setup))
        return hashlib.sha256(self._config.read_bytes() + seen.encode()).hexdigest()

    def _spool(self) -> RecordSpool:
        repositories = [name for name in self._cluster.places if name not in self._cluster.plain_copies]
        return RecordSpool(self._state, self._cluster.name, repositories, LocalDisk())
