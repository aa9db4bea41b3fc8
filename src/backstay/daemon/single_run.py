"""One run: it reads backstay.toml, does what is due, and reports that in its output, in alerts and in metrics."""

from __future__ import annotations

import contextlib
import functools
import os
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING

from backstay import errors
from backstay.backups.agent.alerts import MAINTENANCE, open_problems, read_etcd_health, sent_alerts
from backstay.backups.agent.journal import RunJournal, RunMemory
from backstay.backups.agent.maintainer import MaintenanceReport, maintain, wants_rebuild
from backstay.backups.agent.metrics import (
    AGENT,
    LAST_SUCCESS,
    MAINTAINER,
    etcd_samples,
    exposition,
    samples,
    trouble_samples,
)
from backstay.backups.agent.metrics_export import push, series_beside, write_textfile
from backstay.backups.agent.objectives import Promised
from backstay.backups.agent.own_maintenance import expecting_drills, is_due, maintain_own
from backstay.backups.agent.repository_destination import RepositoryCopy, Tools
from backstay.backups.agent.scheduler import Agent, AgentPlan, AgentReport
from backstay.backups.agent.stalled_archives import stalled_archives
from backstay.backups.agent.troubles import copies_to_recheck, troubled_copies
from backstay.backups.agent.turns import Turns
from backstay.backups.archive.status_files import read_reports
from backstay.backups.assessment.checks import changed_keys
from backstay.backups.create.live_snapshot import ReadCluster, read_cluster
from backstay.backups.deploy.deployment import metrics_name
from backstay.backups.restore.drill import DrillReport
from backstay.backups.restore.drill_backup import drill_point
from backstay.backups.restore.verify import Drill
from backstay.config.model import Cluster
from backstay.config.objectives import promise_of
from backstay.config.parser import load
from backstay.daemon.alerts import Alerts, archive_alarm, tell_invalid_configuration
from backstay.daemon.archive_threads import Archives
from backstay.daemon.etcd_watch import EtcdWatch
from backstay.daemon.signing_keys import signing_keys
from backstay.daemon.verdict import RunVerdict
from backstay.durable import LocalDisk, remove_leftovers
from backstay.durable.state_directory import StateDirectory
from backstay.errors import ExitStatus
from backstay.etcd.connection_options import ConnectionOptions
from backstay.resolve.clusters import host_root, reach
from backstay.resolve.connection_options import ConnectionSettings, password_required
from backstay.resolve.destinations import ConfiguredCopy, Wiring, promised_to
from backstay.resolve.etcd_program import etcd_for_drills
from backstay.resolve.recovery.login import configured_connection
from backstay.resolve.repositories import Access
from backstay.resolve.repository_names import named_cluster
from backstay.resolve.running_history import has_other_history
from backstay.resolve.secured_history import remove_expired
from backstay.runtime.clock import SystemClock
from backstay.runtime.workers import ThreadedWorkers, outcome
from backstay.telemetry import Reporter

if TYPE_CHECKING:
    from backstay.backups.restore.restore import RestoredPoint


_FIRST_OF_SYSTEMD = 200
"""From this exit status on, systemd could not start the program (systemd.exec(5))."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunOptions:
    """The options of `backstay run`."""

    cluster: str
    connection: ConnectionSettings
    access: Access
    signing_keys: tuple[Path, ...]
    scratch: Path | None
    metrics_file: Path | None
    push_to: str
    etcd: Path | None
    scale: float
    is_test: bool
    is_requested: bool
    is_dry_run: bool
    ask_password: Callable[[ConnectionSettings], ConnectionSettings]
    keep_log: Callable[[Path, str], None]
    """Begins a log file in the state directory, which is known only once backstay.toml has been read."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunResult:
    """What a run has done. `restored` is the restore of `run --test`."""

    report: AgentReport | MaintenanceReport
    role: str
    restored: RestoredPoint | None
    status: ExitStatus

    @property
    def has_worked(self) -> bool:
        """Whether anything was due."""
        return not isinstance(self.report, AgentReport) or bool(self.report.due)


class SingleRun:
    """Each run reads backstay.toml, the credentials and the storages anew. Raises the errors of reading that file."""

    def __init__(self, options: RunOptions, reporter: Reporter) -> None:
        file = options.access.configuration_file()
        try:
            self._configuration = load(file)
        except errors.ConfigurationInvalid as problem:
            if not options.is_dry_run:
                tell_invalid_configuration(file, problem, options.cluster, options.access, reporter)
            raise
        self._reporter = reporter
        self._clock = SystemClock()
        self._options = options
        self._cluster = cluster = named_cluster(self._configuration, options.cluster, file)
        self._access = access = options.access.of(self._configuration)
        if not options.is_dry_run:
            options.keep_log(access.state_directory, "run")
        self._alerts = Alerts(self._configuration, cluster.name, access, reporter, is_silent=options.is_dry_run)
        self._journal = RunJournal(access.state_directory, cluster.name, LocalDisk(), cluster.places)
        self._promise = promised_to(cluster, options.scale)
        self._verdict = RunVerdict(cluster, self._promise, file, access.state_directory, self._alerts)
        self._restored: RestoredPoint | None = None
        self._status = ExitStatus.OK
        self.watch_seconds = 0.0

    def plan(self) -> AgentPlan | dict[str, bool]:
        """The plan of an agent. That of a maintainer says for each copy whether it would rebuild the newest backup."""
        memory, now = self._journal.load(), self._clock.now()
        if self._role() == MAINTAINER:
            return {name: wants_rebuild(self._promise, memory.of(name), now) for name in self._cluster.places}
        return self._agent(self._wiring()).plan(memory)

    def work(self, show: Callable[[RunResult], None], archives: Archives | None = None) -> ExitStatus:
        """Do what is due. `archives` are those of a command that keeps running."""
        with self._publishing_errors(), self._alerts.guarding():
            role = self._role()
            wiring = self._wiring()
            try:
                with self._attempt(role):
                    with contextlib.suppress(OSError):  # a drill that was killed has left its backup unencrypted
                        remove_leftovers(wiring.tools.spill)
                    remove_expired(StateDirectory(self._access.state_directory).kube_restore)
                    report, memory = self._maintain(wiring) if role == MAINTAINER else self._back_up(wiring)
            finally:
                wiring.tools.progress.finish()
            if role == AGENT and self._promise.has_archive:
                self._keep_archives(wiring, archives)
            elif role == AGENT:
                self._alerts.end_archive_troubles()
            status = _worse(report.exit_status, self._status)
            show(RunResult(report=report, role=role, restored=self._restored, status=status))
            self._watch_etcd(memory, role)
            self._publish_metrics(memory, role)
            return _worse(_worse(report.exit_status, self._status), self._alerts.status)

    def report_failed_unit(self) -> ExitStatus:
        """Send the alert about a failed unit, unless its run has sent one. Variables describe the failure."""
        result = self._access.environment.get("SERVICE_RESULT", "unknown")
        status = self._access.environment.get("EXIT_STATUS", "")
        if result == "success":  # the next run has begun, and reports a killed one itself
            return ExitStatus.OK
        if result == "exit-code" and status.isdecimal() and ExitStatus.USAGE <= int(status) < _FIRST_OF_SYSTEMD:
            return ExitStatus.OK
        role = MAINTAINER if self._access.is_given else AGENT
        with self._journal.lock(is_maintainer=role == MAINTAINER):
            has_crashed = status == "1" and self._alerts.has_sent_error
            if not self._alerts.tell_killed_run(self._journal.unfinished_attempt(role)) and not has_crashed:
                self._alerts.tell_failed_unit(
                    f"the unit has failed with the result `{result}`, status {status or 'unknown'}"
                )
        self._publish_metrics(self._journal.load(), role)
        return self._alerts.status

    @contextmanager
    def _publishing_errors(self) -> Iterator[None]:
        """An error that ends the run is a trouble, which the metrics show too."""
        try:
            yield
        except errors.BackstayError as problem:
            if problem.kind is not errors.RUN_AT_WORK:
                memory, role = self._journal.load(), MAINTAINER if self._access.is_given else AGENT
                self._watch_etcd(memory, role)
                self._publish_metrics(memory, role)
            raise

    @contextmanager
    def _attempt(self, role: str) -> Iterator[None]:
        """Hold the lock. A killed run is reported first, because this one may be killed at the same step."""
        with self._journal.lock(is_maintainer=role == MAINTAINER, waits=self._options.is_test):
            began = self._journal.unfinished_attempt(role)
            if began is not None and role == AGENT:
                self._verdict.note_killed_run(began)
            if self._alerts.tell_killed_run(began) and began is not None:
                self._publish_metrics(self._journal.load(), role)
            is_terminated = False
            try:
                yield
            except KeyboardInterrupt as interruption:
                # systemd and Kubernetes end a run that takes too long with SIGTERM. A person types Ctrl-C.
                is_terminated = str(interruption) == "SIGTERM"
                raise
            finally:
                if not is_terminated:
                    self._journal.end_attempt(role)

    def _role(self) -> str:
        access = self._access
        if not (access.identities() or access.passphrase or access.asks_services):
            return AGENT
        if self._options.is_test or self._options.is_requested:
            option = "--test" if self._options.is_test else "--now"
            raise errors.USAGE.error(
                f"{option} cannot be used with an identity (private key)",
                where=option,
                why=f"{option} makes a backup, but with an identity, `run` only tests, merges and deletes existing backups",
                next_step="leave out --identity and --passphrase, and unset BACKSTAY_IDENTITY and BACKSTAY_PASSPHRASE",
            )
        _tell_role(access, self._reporter)
        return MAINTAINER

    def _wiring(self) -> Wiring:
        keys = signing_keys(self._options.signing_keys, self._access.environment)
        return replace(Wiring.of(self._access, self._reporter, self._options.scratch), keys=keys)

    def _copies_with_drill(self, wiring: Wiring) -> list[ConfiguredCopy]:
        drill = _drill_with(self._options.etcd, self._cluster, self._access, wiring.tools)
        return replace(wiring, tools=replace(wiring.tools, drill=drill)).copies(self._cluster, self._promise)

    def _connection(self) -> ConnectionSettings:
        return configured_connection(self._cluster, self._options.connection, self._access.environment)

    def _reach(self) -> ConnectionOptions:
        return reach(self._options.ask_password(self._connection()), root=host_root(self._access.environment)).options

    @contextmanager
    def _read_cluster(self, options: ConnectionOptions, tools: Tools) -> Iterator[ReadCluster]:
        progress, is_named = self._reporter.watch(), self._options.connection.names_etcd
        with read_cluster(options, tools.spill, clock=tools.clock, progress=progress, is_named=is_named) as source:
            if self._options.is_test:
                from backstay.backups.agent.restore_test import restore_as_test

                self._restored = restore_as_test(source, tools)
            yield source

    def _agent(self, wiring: Wiring, turns: Turns | None = None, drilled: Collection[str] = ()) -> Agent[ReadCluster]:
        state = self._access.state_directory
        options = functools.cache(self._reach)
        copies = {copy.name: copy for copy in wiring.copies(self._cluster, self._promise)}
        copies |= {
            copy.name: replace(copy, expects_drill=True)
            for copy in _repositories(copies.values())
            if copy.name in drilled
        }
        return Agent(
            self._promise,
            list(copies.values()),
            lambda: self._read_cluster(options(), wiring.tools),
            clock=wiring.tools.clock,
            workers=ThreadedWorkers(),
            has_other_history=lambda: has_other_history(state, self._cluster.name, options),
            has_other_keys=lambda name: bool(changed_keys(copies[name].settings)),
            before_work=lambda: self._journal.begin_attempt(AGENT, self._clock.now()),
            recheck=copies_to_recheck(state, self._cluster.name),
            turns=turns,
        )

    def _back_up(self, wiring: Wiring) -> tuple[AgentReport, RunMemory]:
        before = self._journal.load()
        at_once = self._options.is_test or self._options.is_requested or self._journal.is_requested
        troubled = troubled_copies(self._access.state_directory, self._cluster.name, self._cluster.places)
        turns = Turns(
            self._promise, _repositories(wiring.copies(self._cluster, self._promise)), ThreadedWorkers(), troubled
        )
        drilled = expecting_drills(self._promise, self._cluster.places, before, self._clock.now(), at_once=at_once)
        report = self._agent(wiring, turns, drilled).run(before, at_once=at_once)
        memory = self._save_memory(report.memory, before)
        self._journal.clear_request()
        turns.read(copy.name for copy in report.outcomes if copy.failure is None)
        self._alerts.sent_elsewhere = turns.alerts_of_others(self._clock.now())
        self._alerts.tell_backups(report, _missed_since(self._promise, before, report.started))
        shared = [name for name in self._cluster.places if turns.is_shared(name)]
        self._alerts.tell_silent_hosts(turns.silent_hosts(self._clock.now()), shared, has_turn=report.has_saved)
        sent = self._put_heartbeats(turns, report, None)
        report, memory = self._maintain_own(wiring, report, memory)
        self._alerts.tell_results(report, self._promise)
        self._journal.end_attempt(AGENT)
        self._renew_verdict(report, wiring, turns)
        self._put_heartbeats(turns, report, sent)
        return report, memory

    def _renew_verdict(self, report: AgentReport, wiring: Wiring, turns: Turns) -> None:
        def ask_other_hosts() -> None:
            turns.read(self._cluster.places)
            self._alerts.sent_elsewhere = turns.alerts_of_others(self._clock.now())

        with self._as_warning("the state of the backups could not be checked: "):
            if problem := outcome(lambda: self._verdict.renew(report, wiring, self._clock.now(), ask_other_hosts)):
                raise problem

    def _put_heartbeats(self, turns: Turns, report: AgentReport, sent_before: list[str] | None) -> list[str]:
        """Tell the other hosts about this run, unless they know all its alerts. Returns these alerts."""
        sent = sent_alerts(self._access.state_directory, self._cluster.name)
        # Nobody may expect the next run of a person, or of a pod, which can start on any node.
        is_pod = "KUBERNETES_SERVICE_HOST" in self._access.environment
        is_regular = not (self._options.is_test or self._options.is_requested or is_pod)
        if sent != sent_before and not report.turn_of:
            turns.put_heartbeats(report.memory, sent, self._clock.now(), may_join=is_regular)
        return sent

    def _maintain_own(self, wiring: Wiring, report: AgentReport, memory: RunMemory) -> tuple[AgentReport, RunMemory]:
        if not self._promise.maintains or not any(map(is_due, report.outcomes)):
            return report, memory
        # From here on, a killed run has made its backups, and is a trouble of the checks.
        self._alerts.expect_maintenance(report)
        self._journal.end_attempt(AGENT)
        maintained = maintain_own(
            self._promise, _repositories(self._copies_with_drill(wiring)), report, wiring.tools.clock
        )
        return maintained, self._save_memory(maintained.memory, report.memory)

    def _maintain(self, wiring: Wiring) -> tuple[MaintenanceReport, RunMemory]:
        if self._options.etcd is not None:
            etcd_for_drills(self._options.etcd, self._access.environment)  # refuse a wrong --etcd at once
        before = self._journal.load()
        self._journal.begin_attempt(MAINTAINER, self._clock.now())
        report = maintain(self._promise, self._copies_with_drill(wiring), before, clock=wiring.tools.clock)
        memory = self._save_memory(report.memory, before)
        self._alerts.tell_results(report, self._promise)
        return report, memory

    def _keep_archives(self, wiring: Wiring, archives: Archives | None) -> None:
        state = self._access.state_directory
        name = self._cluster.name
        copies = _repositories(wiring.copies(self._cluster, self._promise))
        if archives is not None:
            tell = archive_alarm(self._configuration, name, self._access, self._reporter)
            archives.keep(name, copies, self._reach, state, tell)
        self._alerts.tell_stalled_archive(lambda: stalled_archives(state, name, copies, self._clock.now()))

    def _watch_etcd(self, memory: RunMemory, role: str) -> None:
        """The watch never asks for a password."""
        if role != AGENT:
            return
        root, begun = host_root(self._access.environment), self._clock.monotonic()
        EtcdWatch(
            cluster=self._cluster,
            reach=lambda: reach(password_required(self._connection()), root=root).options,
            state=self._access.state_directory,
            root=root,
            alerts=Alerts(self._configuration, self._cluster.name, self._access, self._reporter),
            clock=self._clock,
        ).keep(at_once=self._options.is_test or self._options.is_requested, is_outage_told=bool(memory.source_problem))
        self.watch_seconds = self._clock.monotonic() - begun

    def _save_memory(self, memory: RunMemory, before: RunMemory) -> RunMemory:
        with self._as_warning("the results of this run could not be saved in the state directory of this host: "):
            memory = self._journal.save(memory, before)
        return memory

    def _publish_metrics(self, memory: RunMemory, role: str) -> None:
        state = self._access.state_directory
        name = self._cluster.name
        storages = {copy.name: copy.place for copy in promise_of(self._cluster).copies}
        archives = read_reports(state, name) if role == AGENT else {}
        measured = list(samples(self._promise, storages, memory, self._clock.now(), role, archives))
        if role == AGENT:
            measured += trouble_samples(name, self._verdict.trouble_labels(memory))
            measured += etcd_samples(name, read_etcd_health(state, name) if self._cluster.watch else None)
        else:  # a maintainer reaches no verdict; that of the agent has what it finds in the repositories
            problems = open_problems(state, name, (MAINTENANCE,))
            measured += trouble_samples(name, ((problem.copy, problem.code) for problem in problems))
        if (file := self._options.metrics_file or self._configured_metrics_file(role)) is not None:
            # A maintainer leaves out the metrics that the agent writes too: the agent runs more often, so its numbers are newer.
            left_out = series_beside(file) if role == MAINTAINER else frozenset()
            with self._as_warning():
                write_textfile(LocalDisk(), file, exposition(measured, without=left_out))
        if gateway := self._options.push_to or self._configuration.push_to:
            # A maintainer may never know a last backup. Its group must be replaced, or a trouble would never end.
            is_whole = role == MAINTAINER or sum(sample.metric is LAST_SUCCESS for sample in measured) == len(storages)
            with self._as_warning():
                push(gateway, (("cluster", name), ("role", role)), exposition(measured), replace=is_whole)

    def _configured_metrics_file(self, role: str) -> Path | None:
        directory = self._configuration.metrics_dir
        return directory and directory / metrics_name(self._cluster.name, is_maintainer=role == MAINTAINER)

    @contextmanager
    def _as_warning(self, introduction: str = "") -> Iterator[None]:
        """For the steps after the backups, which exist even if the step fails."""
        try:
            yield
        except errors.BackstayError as problem:
            self._reporter.warn(f"{introduction}{problem}", code=problem.kind.code)
            self._status = ExitStatus.WARNINGS


def _repositories(copies: Iterable[ConfiguredCopy]) -> list[RepositoryCopy]:
    return [copy for copy in copies if isinstance(copy, RepositoryCopy)]


def _missed_since(promise: Promised, memory: RunMemory, now: datetime) -> datetime | None:
    """The time of the last backup of this host, if it is so old that at least one later backup was missed."""
    last = max((run.started for copy in memory.copies.values() if (run := copy.last_good) is not None), default=None)
    return last if last is not None and now - last > promise.rpo + promise.interval / 2 else None


def _tell_role(access: Access, reporter: Reporter) -> None:
    """Tell that a run makes no backup because of a variable, which may have been set for another command."""
    names = ("BACKSTAY_IDENTITY", "BACKSTAY_PASSPHRASE")
    if not access.identity_files and (given := next((name for name in names if access.environment.get(name)), "")):
        reporter.note(
            f"{given} is set, so `run` makes no backups: with a key that decrypts backups, it only tests, merges and deletes "
            "existing backups"
        )


def _worse(status: ExitStatus, other: ExitStatus) -> ExitStatus:
    """`other` if `status` is OK, else `status`."""
    return other if status is ExitStatus.OK else status


def _drill_with(etcd: Path | None, cluster: Cluster, access: Access, tools: Tools) -> Drill | None:
    """The function that drills a backup with a real etcd; None if no etcd program was found.

    If the program `etcd` does not work, the drill fails.
    """
    if etcd is None and etcd_for_drills(None, access.environment) is None:
        return None
    served: dict[Hashable, DrillReport] = {}
    # The agent runs for months, and an upgrade replaces etcd's image. So each drill looks for the program again.
    return lambda point: drill_point(
        point,
        etcd_for_drills(etcd, access.environment),
        scratch=tools.spill,
        user=cluster.user,
        password=access.environment.get("BACKSTAY_PASSWORD", "") if cluster.user else "",
        disk=LocalDisk(),
        clock=SystemClock(),
        entropy=os.urandom,
        progress=tools.progress,
        state_directory=access.state_directory,
        served=served,
    )
