"""A scheduled run on an agent host, which takes the backups. The agent does not need a private key that can decrypt them."""

import functools
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path

from backstay import errors
from backstay.backups.agent.alerts import DEFRAGMENTATION, read_etcd_health, sent_alerts
from backstay.backups.agent.corruption_watch import CorruptionWatch
from backstay.backups.agent.destination import CopyState
from backstay.backups.agent.due import Triggers, working_copies
from backstay.backups.agent.extra_backup import ExtraBackups, archiving_copies, unsaved_deletions
from backstay.backups.agent.journal import CopyMemory
from backstay.backups.agent.metrics import (
    AGENT,
    LAST_SUCCESS,
    etcd_samples,
    exposition,
    problem_samples,
    silence_samples,
)
from backstay.backups.agent.outage import count_run
from backstay.backups.agent.own_maintenance import expecting_drills, is_due, maintain_own, maintain_without_drills
from backstay.backups.agent.repository_destination import RepositoryCopy
from backstay.backups.agent.run_problems import copies_to_recheck, failing_copies
from backstay.backups.agent.scheduler import Agent, AgentPlan, AgentReport
from backstay.backups.agent.timer_archive import TimerArchive
from backstay.backups.agent.turns import Turns
from backstay.backups.archive.status_files import read_reports
from backstay.backups.assessment.checks import has_better_files, lacks_manifest
from backstay.backups.deletions.scanner import DeletionWatch
from backstay.config.model import Configuration
from backstay.daemon.alerts import Alerts, archive_alarm
from backstay.daemon.auth_watch import AuthWatch
from backstay.daemon.base_run import BaseRun
from backstay.daemon.deletion_notices import name_last_states, send_notices
from backstay.daemon.options import RunOptions, RunResult
from backstay.daemon.verdict import RunVerdict
from backstay.durable.room import MOVE_SCRATCH
from backstay.etcd.connection_options import ConnectionOptions
from backstay.findings.backups import RUN_KILLED
from backstay.jobs.backup.deletions import scan_for_deletions
from backstay.jobs.backup.destinations import ConfiguredCopy
from backstay.jobs.backup.etcd_answer import EtcdAnswer, ask_etcd
from backstay.policy.schedule import Why
from backstay.resolve.clusters import host_root, reach
from backstay.resolve.connection_options import ConnectionSettings, password_required
from backstay.resolve.login import configured_connection
from backstay.runtime.workers import ThreadedWorkers, outcome
from backstay.telemetry import Reporter, SilentReporter
lazy from backstay.backups.agent.restore_test import restore_as_test
lazy from backstay.backups.agent.stalled_archives import stalled_archives
lazy from backstay.backups.create.live_snapshot import ReadCluster, read_cluster
lazy from backstay.backups.restore.restore import RestoredPoint
lazy from backstay.daemon.archive_threads import Archives
lazy from backstay.daemon.defragmentation import ScheduledDefragmentation
lazy from backstay.daemon.etcd_watch import EtcdWatch
lazy from backstay.jobs.backup.running_history import has_other_history
lazy from backstay.jobs.backup.silences import current_silence
lazy from backstay.jobs.status.timer import has_timer
lazy from backstay.resolve.manual_etcd import configuration_in_use, remember_start
lazy from backstay.snapshot.preferred_members import with_majority_first

_RESTART_TAKES = timedelta(minutes=5)
_BETWEEN_RETESTS = timedelta(hours=1)
_REFUSALS = (
    errors.EndpointTls.kind,
    errors.AuthenticationFailed.kind,
    errors.PermissionDenied.kind,
    errors.CredentialsInvalid.kind,
    errors.CredentialsUnreadable.kind,
)


class AgentRun(BaseRun):
    """The phases of an agent's scheduled run, which `single_run` calls in order."""

    role = AGENT

    def __init__(self, options: RunOptions, file: Path, configuration: Configuration, reporter: Reporter) -> None:
        super().__init__(options, file, configuration, reporter)
        self._verdict = RunVerdict(self._cluster, self._promise, file, self._state, self._alerts)
        self._restored: RestoredPoint | None = None
        self._previous_backup: datetime | None = None
        self._lacked_manifest = False
        self._has_checked = False
        self._has_unsaved_auth = False
        self._connect = functools.cache(self._reach)
        self._alerts_in_heartbeat: list[str] | None = None

    def plan(self) -> AgentPlan:
        """Return the backups that are due, without changing anything."""
        self._check()
        unsaved = unsaved_deletions(self._deletions, self._copies, self._clock.now()) if self._has_checked else []
        is_extra_due = any(one.massive_at or one.restored or not self._is_archiving() for one in unsaved)
        return replace(self._agent().plan(self._memory), is_extra_due=is_extra_due)

    @contextmanager
    def keeping_changes(self) -> Iterator[None]:
        """If `keep_changes` is in effect, archive the changes since the previous run and continue archiving throughout
        the block.
        """
        if self._timer_archive is None:
            yield
            return
        self._timer_archive.catch_up()
        with self._timer_archive.meanwhile():
            yield

    def resume_changes(self, report: AgentReport) -> AgentReport:
        """Resume change archiving after this run's backups. If a repository's change archive needs a new backup to
        restart, this may take an extra one and add it to `report`.
        """
        archive = self._timer_archive
        if archive is None:
            return report
        tried = {*report.due, *(copy.name for copy in report.extra)}
        working = working_copies({name: self._memory.of(name) for name in self._cluster.places if name not in tried})
        # A backup taken while a static pod is restarting would be missing the pod's manifest and trigger an alert.
        if archive.has_ended and not report.turn_of and not lacks_manifest(self._copies[0].settings):
            report = replace(report, restarts=archive.restart(working, lambda: self._read_cluster(self._connect())))
        if any(copy.stored for copy in (*report.outcomes, *report.extra, *report.restarts)):
            archive.catch_up()
        return replace(report, with_new_changes=tuple(name for name in report.copies if name in archive.extended))

    def check_deletions(self) -> None:
        """Detect deletions since the previous run, and check whether the change archive contains the last version of
        the deleted data.
        """
        self._check()
        if self._has_checked:
            self._extra_backups().find_in_archive()

    def save_deleted(self, report: AgentReport, *, has_backed_up: bool = False) -> AgentReport:
        """After deletions have been detected, take an extra backup of the deleted data if needed, and send a
        notification. Return a copy of `report` that includes any extra backup.

        Set `has_backed_up` if the backups in `report` were taken after the deletions were detected.
        """
        if not self._has_checked:
            return report
        extra = self._extra_backups()
        if has_backed_up:
            extra.note_scheduled(report.outcomes)
        report = replace(report, extra=(*report.extra, *extra.save()))
        report = name_last_states(self._deletions, report)
        with self._as_warning("this host could not save the list of namespaces: "):
            # Save before notifying. Otherwise, if the disk is full, every run would resend the notification.
            self._deletions.store()
            send_notices(extra, self._cluster, self._access, self._alerts, report)
            self._deletions.store()
        return report

    def back_up(self) -> AgentReport:
        """Take the backups that are due, unless it is another host's turn, and save the results in the agent's state."""
        self._previous_backup = self._memory.newest_backup
        at_once = self._options.is_manual or self._journal.is_requested
        if self._defragmentation is not None:
            may_wait = self._options.is_service or has_timer(self._cluster, self._access)
            at_once |= self._defragmentation.prepare(may_wait=may_wait)
        self._check_for_corruption(at_once=at_once)
        self._has_unsaved_auth = self._check_auth(at_once=at_once)
        before = self._memory
        drilled = expecting_drills(self._promise, self._cluster.places, before, self._clock.now(), at_once=at_once)
        report = self._agent(self._turns, drilled).run(before, at_once=at_once)
        if Why.ALERT in report.due.values():
            report = replace(report, memory=replace(report.memory, last_retest=report.started))
        self._save_memory(report.memory, before)
        self._journal.clear_request()
        return report

    def alert_about_backups(self, report: AgentReport) -> None:
        """Send alerts about failed or missed backups, data loss and hosts that have stopped reporting, normally
        skipping any that another host sent.
        """
        self._read_heartbeats(copy.name for copy in report.outcomes if copy.failure is None)
        self._alerts.is_restart_likely = self._notice_restart(report)
        self._alerts.alert_backups(report, self._missed_since(report.started))
        shared = [name for name in self._cluster.places if self._turns.is_shared(name)]
        self._alerts.alert_silent_hosts(self._turns.silent_hosts(self._clock.now()), shared, has_turn=report.has_saved)

    def put_heartbeats(self, report: AgentReport) -> None:
        """Write this host's heartbeats, which inform the other hosts of this run and the alerts that it sent. This is
        skipped if another host is taking the current backup, or if the heartbeats are already up to date.
        """
        sent = sent_alerts(self._state, self._cluster.name)
        if report.turn_of or sent == self._alerts_in_heartbeat:
            return
        # Manual runs do not recur, and a pod can be scheduled on any node. In both cases, the other hosts must not
        # expect regular heartbeats from this host.
        is_pod = "KUBERNETES_SERVICE_HOST" in self._access.environment
        is_regular = not (self._options.is_manual or is_pod)
        self._turns.put_heartbeats(report.memory, sent, self._clock.now(), may_join=is_regular)
        self._alerts_in_heartbeat = sent

    def drill_and_delete(self, report: AgentReport) -> AgentReport:
        """If `maintain = true`, run drills on the new backups and delete expired backups. Return `report` with the
        results added.
        """
        if not self._promise.maintains or not any(map(is_due, report.outcomes)):
            return report
        # The backups are now complete. If the run is killed from here on, report a failed verification rather than a
        # failed backup.
        self._alerts.expect_maintenance(report)
        self._journal.end_attempt(self.role)
        copies = _repositories(self._copies_with_drill(self._note_restore))
        if report.memory.unfinished_drill is not None:
            report = maintain_without_drills(copies, report, self._clock)
        begun = replace(report.memory, unfinished_drill=self._clock.now())
        self._save_memory(begun, before=report.memory)
        maintained = maintain_own(self._promise, copies, report, self._clock)
        ended = replace(maintained.memory, unfinished_drill=None)
        self._save_memory(ended, before=begun)
        return replace(maintained, memory=ended)

    def alert_about_checks(self, report: AgentReport) -> None:
        """Send alerts about failed verifications, drills and deletions, and about anything missing from the new backups."""
        self._alerts.alert_results(report, self._promise)

    def defragment(self, report: AgentReport) -> None:
        """Run the scheduled defragmentation if this host claimed it during `back_up`, and send any resulting alert."""
        if self._cluster.defragment is None:
            self._alerts.end_switched_off(DEFRAGMENTATION)
        elif self._defragmentation is not None:
            # If the run is killed after this point, its backups are already complete.
            self._journal.end_attempt(self.role)
            self._defragmentation.carry_out(report)
            self._verdict.add_to_record(self._defragmentation.entries)

    def renew_verdict(self, report: AgentReport) -> None:
        """Update the health assessment that `status` shows, and send alerts for problems that no other alert covers."""
        # The work is complete and reported, even if the run is killed after this point.
        self._journal.end_attempt(self.role)
        ask_other_hosts = functools.partial(self._read_heartbeats, self._cluster.places)
        now = self._clock.now()
        renew = functools.partial(self._verdict.renew, report, self._etcd_answer, self._wiring, now, ask_other_hosts)
        with self._as_warning("the backup status could not be checked: "):
            status = outcome(renew)
            if isinstance(status, errors.BackstayError):
                raise status
            if status is not None:
                self._note_corruption({copy.name: copy.state for copy in status.copies if copy.state is not None})

    def keep_archives(self, archives: Archives | None) -> None:
        """Start continuous archiving if backstay runs as a service. Also send an alert if archiving has stalled, even
        if another process does the archiving.
        """
        if not self._promise.has_archive:
            self._alerts.resolve_archive_alerts(keeps_changes=self._promise.changes_kept is not None)
            return
        name = self._cluster.name
        copies = _repositories(self._copies)
        if archives is not None:
            notify = archive_alarm(self._configuration, name, self._access, self._reporter)
            archives.keep(name, copies, self._reach, self._state, notify)
        self._alerts.alert_stalled_archive(lambda: stalled_archives(self._state, name, copies, self._clock.now()))

    def result(self, report: AgentReport) -> RunResult:
        """Return the result of the run for the command's output."""
        return RunResult(report=report, role=self.role, restored=self._restored, status=self._status_of(report))

    def watch_etcd(self) -> None:
        """Check etcd's health if a check is due or etcd did not respond. This never prompts for a password."""
        if self._options.is_backup:
            return
        begun = self._clock.monotonic()
        root = host_root(self._access.environment)
        watch = EtcdWatch(
            cluster=self._cluster,
            reach=self._reach_unattended,
            state=self._state,
            root=root,
            alerts=Alerts(self._configuration, self._cluster.name, self._access, self._reporter),
            clock=self._clock,
        )
        watch.keep(
            self._etcd_answer,
            at_once=self._options.is_manual,
            is_outage_alerted=self._has_reported_outage(),
            last_backup=self._memory.newest_backup,
        )
        self.watch_seconds = self._clock.monotonic() - begun

    def publish_metrics(self) -> None:
        name = self._cluster.name
        measured = self._samples(read_reports(self._state, name))
        measured += problem_samples(name, self._verdict.problem_labels(self._memory))
        measured += etcd_samples(name, read_etcd_health(self._state, name) if self._cluster.watch else None)
        if self._metrics_file() or self._gateway:
            measured += silence_samples(name, current_silence(self._cluster, self._access, self._clock.now()))
        if file := self._metrics_file():
            self._write_metrics(file, exposition(measured))
        # Replacing a Pushgateway group deletes the values that are not pushed again. Replace the group only if this run
        # knows the last backup time of every repository, so that none of these times is lost.
        known = sum(sample.metric is LAST_SUCCESS for sample in measured)
        self._push_metrics(measured, replaces_group=known == len(self._cluster.places))

    @functools.cached_property
    def _etcd_answer(self) -> EtcdAnswer:
        """The result of probing etcd after this run has finished its work. It is cached because each probe updates the
        count of runs that saw an outage, and a run must be counted only once.
        """
        answer = self._ask_etcd()
        return answer._replace(failed_runs=count_run(self._state, self._cluster.name, is_outage=answer.is_outage))

    def _ask_etcd(self) -> EtcdAnswer:
        return ask_etcd(self._cluster, self._state, self._reach_unattended)

    def _reach_unattended(self) -> ConnectionOptions:
        return reach(password_required(self._connection()), root=host_root(self._access.environment)).options

    def _has_reported_outage(self) -> bool:
        """Check whether the last backup failed because etcd was unreachable or refused access, in which case the backup
        alert already reports the error.
        """
        kind = errors.catalogue().get(self._memory.source_problem)
        return kind is not None and (
            kind.exit_status is errors.EndpointUnreachable.kind.exit_status or kind in _REFUSALS
        )

    def _needs_retest(self) -> bool:
        """Check whether to retry a backup after a failed run, so that a success can resolve the open alert.

        These retries are limited to one per hour, because a fault that recurs after every backup could otherwise
        overload etcd.
        """
        last = self._memory.last_retest
        if not self._alerts.has_failed_run or (last is not None and abs(self._clock.now() - last) < _BETWEEN_RETESTS):
            return False
        return self._ask_etcd().serves_here

    def _working_repositories(self) -> list[RepositoryCopy]:
        working = working_copies({name: self._memory.of(name) for name in self._cluster.places})
        quiet = replace(self._wiring, reporter=SilentReporter(), reads_only_new=True)
        return [copy for copy in _repositories(quiet.copies(self._cluster, self._promise)) if copy.name in working]

    def _check_for_corruption(self, *, at_once: bool) -> None:
        watch = CorruptionWatch(self._promise, self._state, self._cluster.places)
        now = self._clock.now()
        states = watch.changed_states(self._working_repositories(), self._memory, now, at_once=at_once)
        self._note_corruption(states)
        for name, state in states.items():
            if state.points == 0 and self._memory.of(name).last_good is not None:  # The repository has been recreated.
                emptied = replace(self._memory.of(name), runs=(), own=None, points=None)
                self._save_memory(self._memory.with_copy(name, emptied), before=self._memory)

    def _note_corruption(self, states: Mapping[str, CopyState]) -> None:
        """Mark the runs that produced corrupt backups as failed, so that those backups are replaced."""
        memory = self._memory
        for name, state in states.items():
            memory = memory.with_copy(name, memory.of(name).without_corrupt(state.newest, state.corrupt_times))
        if memory != self._memory:
            self._save_memory(memory, before=self._memory)

    def _check_auth(self, *, at_once: bool) -> bool:
        watch = AuthWatch(
            cluster=self._cluster.name,
            state=self._state,
            copies=self._working_repositories(),
            connect=self._connect,
            clock=self._clock,
        )
        return watch.is_backup_due(self._memory.newest_backup, is_requested=at_once)

    def _check(self) -> None:
        if self._cluster.notice_deletions:
            self._has_checked = not scan_for_deletions(self._deletions, self._cluster, self._state, self._connect)

    def _extra_backups(self) -> ExtraBackups:
        return ExtraBackups(
            watch=self._deletions,
            promised=self._promise,
            copies={copy.name: copy for copy in self._copies},
            locations=self._cluster.places,
            open_source=lambda: self._read_cluster(self._connect()),
            clock=self._clock,
            workers=ThreadedWorkers(),
            is_archiving=self._is_archiving(),
        )

    def _is_archiving(self) -> bool:
        """Check whether a continuous or periodic change archive is expected to preserve deleted data. Periodic
        archiving does not count while it is paused.
        """
        copies = archiving_copies(self._promise, _repositories(self._copies))
        if self._promise.changes_kept is None:
            return bool(copies)
        reports = read_reports(self._state, self._cluster.name)
        return any(not reports[copy.name].paused for copy in copies if copy.name in reports)

    def _report_killed_run(self) -> None:
        if began := self._journal.unfinished_attempt(self.role):
            self._verdict.note_killed_run(began)
            self._pause_after_killed_run(began)
        super()._report_killed_run()

    def _pause_after_killed_run(self, began: datetime) -> None:
        """Count repeated killed runs as failures to delay the retry. Otherwise the cause, such as running out of
        memory, would recur every minute.
        """
        copies = {name: self._memory.of(name).after_killed_run(began, RUN_KILLED.code) for name in self._cluster.places}
        self._save_memory(replace(self._memory, copies=copies), before=self._memory)
        if not working_copies(copies):  # The scheduled retry replaces the pending backup request.
            self._journal.clear_attempted_request(self.role)

    def _finish_failed_run(self) -> None:
        self.watch_etcd()
        super()._finish_failed_run()

    @functools.cached_property
    def _copies(self) -> list[ConfiguredCopy]:
        return self._wiring.copies(self._cluster, self._promise)

    @functools.cached_property
    def _timer_archive(self) -> TimerArchive | None:
        if self._promise.changes_kept is None:
            return None
        # Suppress output, because cron would send it as email.
        quiet = replace(self._wiring, reporter=SilentReporter())
        return TimerArchive(
            promised=self._promise,
            copies=_repositories(quiet.copies(self._cluster, self._promise)),
            state=self._state,
            connect=self._connect,
            pass_on=self._deletions.add_archived,
            clock=self._clock,
            workers=ThreadedWorkers(),
        )

    @functools.cached_property
    def _defragmentation(self) -> ScheduledDefragmentation | None:
        if self._cluster.defragment is None or self._options.is_backup or self._options.is_test:
            return None
        root = host_root(self._access.environment)
        return ScheduledDefragmentation(self._cluster, self._connect, self._state, root, self._alerts, self._clock)

    @functools.cached_property
    def _deletions(self) -> DeletionWatch:
        return DeletionWatch(self._state, self._cluster.name)

    @functools.cached_property
    def _turns(self) -> Turns:
        failing = failing_copies(self._state, self._cluster.name, self._cluster.places)
        return Turns(self._promise, _repositories(self._copies), ThreadedWorkers(), failing)

    def _agent(self, turns: Turns | None = None, drilled: Collection[str] = ()) -> Agent[ReadCluster]:
        """Create the `Agent` that takes the backups. `drilled` lists the repositories in which a restore test of the
        new backup is expected, so the agent need not read it back from them.
        """
        return Agent(
            self._promise,
            [_prepared(copy, self._memory.of(copy.name), is_drilled=copy.name in drilled) for copy in self._copies],
            lambda: self._read_cluster(self._connect()),
            clock=self._clock,
            workers=ThreadedWorkers(),
            find_triggers=self._find_triggers,
            before_work=self._begin_work,
            recheck=copies_to_recheck(self._state, self._cluster.name),
            turns=turns,
            defers_checks=self._options.is_backup,
        )

    def _begin_work(self) -> None:
        self._journal.begin_attempt(self.role, self._clock.now())
        self._lacked_manifest = lacks_manifest(self._copies[0].settings)

    def _notice_restart(self, report: AgentReport) -> bool:
        """Check whether an operator may be restarting a static pod by temporarily moving its manifest, as the kubeadm
        documentation recommends.

        The result is true for a grace period (`_RESTART_TAKES`) that starts when the manifest is first found to be
        missing. Putting the manifest back does not end the period early, because the pod needs time to start and the
        backup has to be retried.
        """
        now = self._clock.now()
        since = self._memory.manifest_missed
        if since is not None and since <= now < since + _RESTART_TAKES:
            return True
        if since is None and not report.due:
            return False
        is_away = self._lacked_manifest or lacks_manifest(self._copies[0].settings)
        missed = (since or now) if is_away else None
        if missed != since:
            self._save_memory(replace(self._memory, manifest_missed=missed), before=self._memory)
        # Grant the grace period only if its start time was saved. Otherwise, every run on a full disk would start a new
        # grace period.
        return since is None and self._journal.load().manifest_missed is not None

    def _find_triggers(self, names: Collection[str]) -> Triggers:
        """Check the host and etcd for changes that make the latest backups in the repositories `names` outdated."""
        return Triggers(
            changed_files=[
                copy.name for copy in self._copies if copy.name in names and has_better_files(copy.settings)
            ],
            has_other_history=has_other_history(self._state, self._cluster.name, self._connect),
            has_unsaved_auth=self._has_unsaved_auth,
            has_open_alert=self._needs_retest(),
        )

    def _connection(self) -> ConnectionSettings:
        return configured_connection(self._cluster, self._options.connection, self._access.environment)

    def _reach(self) -> ConnectionOptions:
        connection = self._options.ask_password(self._connection())
        options = reach(connection, root=host_root(self._access.environment)).options
        return options if self._options.connection.names_etcd else with_majority_first(options, self._state)

    @contextmanager
    def _read_cluster(self, options: ConnectionOptions) -> Iterator[ReadCluster]:
        tools = self._wiring.tools
        progress = self._reporter.watch()
        is_named = self._options.connection.names_etcd
        remember_start(options, self._access.environment, configuration_in_use(self._access))
        with read_cluster(
            options, tools.spill, state=self._state, clock=tools.clock, progress=progress, is_named=is_named
        ) as source:
            if self._options.is_test and not self._will_drill():
                self._test_restore(source)
            yield source

    def _will_drill(self) -> bool:
        return self._promise.maintains and any(copy.tools.drill for copy in _repositories(self._copies_with_drill()))

    def _test_restore(self, source: ReadCluster) -> None:
        try:
            self._note_restore(restore_as_test(source, self._wiring.tools))
        except (errors.TargetFull, errors.StorageFull) as problem:
            # Insufficient disk space for the restore test must not fail the backup.
            self._reporter.warn(
                f"the restore test was skipped: {problem}; {MOVE_SCRATCH}", code=errors.TargetFull.kind.code
            )
            self._has_warned = True

    def _note_restore(self, restored: RestoredPoint) -> None:
        if self._options.is_test:
            self._restored = restored

    def _read_heartbeats(self, copies: Iterable[str]) -> None:
        """Read the other hosts' heartbeats to find out which alerts they have sent."""
        self._turns.read(copies)
        self._alerts.sent_elsewhere = self._turns.alerts_of_others(self._clock.now())

    def _missed_since(self, now: datetime) -> datetime | None:
        """Check for missed backups. Return the time of the previous backup if its age exceeds the RPO by a clear
        margin, or None otherwise.
        """
        last = self._previous_backup
        allowed = self._promise.rpo + self._promise.interval / 2
        # Use the RPO that was configured at the time of the previous backup if it was longer.
        if self._verdict.earlier_rpo - self._promise.rpo >= timedelta(seconds=1):
            allowed = self._verdict.earlier_rpo * 1.5
        return last if last is not None and now - last > allowed else None


def _repositories(copies: Iterable[ConfiguredCopy]) -> list[RepositoryCopy]:
    return [copy for copy in copies if isinstance(copy, RepositoryCopy)]


def _prepared(copy: ConfiguredCopy, memory: CopyMemory, *, is_drilled: bool) -> ConfiguredCopy:
    if not isinstance(copy, RepositoryCopy):
        return copy
    full_because = "the previous backup is corrupt" if memory.corrupt_runs else ""
    return replace(copy, expects_drill=is_drilled, full_because=full_because)
