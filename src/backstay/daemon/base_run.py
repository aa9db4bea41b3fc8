"""Code shared by agent and maintenance runs: locking, reporting of failed runs and metrics export."""

import functools
import os
from abc import ABC, abstractmethod
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import ClassVar

from backstay import errors
from backstay.backups.agent.journal import RunJournal, RunMemory
from backstay.backups.agent.maintainer import MaintenanceReport
from backstay.backups.agent.metrics import (
    MAINTAINER,
    REPORT_DEADLINE,
    Sample,
    exposition,
    samples,
    with_sample,
)
from backstay.backups.agent.repository_destination import Tools
from backstay.backups.agent.scheduler import AgentReport
from backstay.backups.archive.status_files import ArchiveReport
from backstay.backups.deploy.deployment import metrics_name
from backstay.config.model import Cluster, Configuration
from backstay.config.objectives import promise_of
from backstay.config.parser import load
from backstay.daemon.alerts import Alerts
from backstay.daemon.options import RunOptions
from backstay.daemon.report_deadline import time_limit, time_to_next_run
from backstay.durable import LocalDisk
from backstay.durable.scratch import scratch_place, temporary_directory
from backstay.errors import ExitStatus
from backstay.jobs.backup.destinations import ConfiguredCopy, Wiring, promised_to
from backstay.jobs.backup.host_cleanup import clean_host
from backstay.resolve.repositories import Access
from backstay.resolve.repository_names import named_cluster
from backstay.resolve.signing_keys import signing_keys
from backstay.runtime.clock import SystemClock
from backstay.runtime.signals import Terminated
from backstay.telemetry import Reporter
lazy from backstay.backups.agent.metrics_export import push, update_textfile, write_textfile
lazy from backstay.backups.restore.drill import DrillReport
lazy from backstay.backups.restore.drill_backup import drill_point
lazy from backstay.backups.restore.restore import RestoredPoint
lazy from backstay.backups.restore.verify import Drill
lazy from backstay.daemon.failed_unit import UnitResult, explain_failure
lazy from backstay.host import LocalHost
lazy from backstay.resolve.etcd_program import etcd_for_drills


class BaseRun(ABC):
    """The base class for a single run for one cluster. `configuration` was loaded from `file`."""

    role: ClassVar[str]

    def __init__(self, options: RunOptions, file: Path, configuration: Configuration, reporter: Reporter) -> None:
        self._options = options
        self._file = file
        self._configuration = configuration
        self._reporter = reporter
        self._clock = SystemClock()
        self._cluster = named_cluster(configuration, options.cluster, file)
        self._access = options.access.of(configuration)
        self._state = self._access.state_directory
        if not options.is_dry_run:
            options.keep_log(self._state, "run")
        self._alerts = Alerts(configuration, self._cluster.name, self._access, reporter, is_silent=options.is_dry_run)
        self._journal = RunJournal(self._state, self._cluster.name, LocalDisk(), self._cluster.places)
        self._promise = promised_to(self._cluster, options.scale)
        self._memory = self._journal.load()
        self._has_warned = False
        self.watch_seconds = 0.0
        """The duration of the etcd health check in seconds. A service subtracts it from the interval before the next run."""

    @contextmanager
    def reporting_errors(self) -> Iterator[None]:
        """Report an exception from the block by sending an alert and then publishing the failure in the metrics.
        `RunAtWork` is not reported, because it only means that another run is in progress.
        """
        try:
            with self._alerts.guarding():
                yield
        except errors.RunAtWork:
            raise
        except Exception:
            # Check etcd's health even after an unexpected exception, because the result may explain the failure.
            self._finish_failed_run()
            raise

    @contextmanager
    def attempt(self) -> Iterator[None]:
        """Hold the run lock for the duration of the block, after reporting and cleaning up any killed run.

        If another run is active, `run --test` and `backup` wait for it, and any other run raises `RunAtWork`.
        """
        progress = self._wiring.tools.progress
        with self._lock(waits=self._options.is_test or self._options.is_backup):
            self._require_unmoved()
            # Report the killed run before doing any work, because this run may be killed at the same step.
            self._report_killed_run()
            self._publish_start()
            is_terminated = False
            try:
                self._remove_leftovers()
                yield
            except Terminated:
                # The run received SIGTERM, for example because it timed out. Leave it recorded as unfinished, so that
                # the next run reports it. Ctrl-C is not handled this way, because a deliberate interruption should not
                # be reported.
                is_terminated = True
                raise
            finally:
                if not is_terminated:
                    self._journal.end_attempt(self.role)
                progress.finish()

    def report_failed_unit(self) -> ExitStatus:
        """Send an alert about a failed systemd unit, unless the run already sent one. The details of the failure are
        read from environment variables.
        """
        result = UnitResult.of(self._access.environment)
        if result.needs_no_alert:
            return ExitStatus.OK
        with self._lock():
            has_crashed = result.status == "1" and self._alerts.has_sent_error
            if not self._alerts.alert_killed_run(self._journal.unfinished_attempt(self.role)) and not has_crashed:
                directories = (self._state, temporary_directory(), scratch_place(self._access.environment))
                host = LocalHost(self._access.root)
                self._alerts.alert_failed_unit(explain_failure(result, self._cluster.name, directories, host))
        if has_crashed:  # The crashed run has already checked etcd's health.
            self.publish_metrics()
        else:
            self._finish_failed_run()
        return self._alerts.status

    def exit_status(self, report: AgentReport | MaintenanceReport) -> ExitStatus:
        """Return the exit status of the run. An otherwise successful run exits with a warning status if an alert could
        not be delivered.
        """
        status = self._status_of(report)
        return self._alerts.status if status is ExitStatus.OK else status

    @abstractmethod
    def publish_metrics(self) -> None:
        """Write the metrics file and push the metrics to the Pushgateway. Failures are reported as warnings."""

    def _status_of(self, report: AgentReport | MaintenanceReport) -> ExitStatus:
        if report.exit_status is ExitStatus.OK and self._has_warned:
            return ExitStatus.WARNINGS
        return report.exit_status

    @contextmanager
    def _lock(self, *, waits: bool = False) -> Iterator[None]:
        lock = functools.partial(self._journal.lock, is_maintainer=self.role == MAINTAINER)
        with ExitStack() as stack:
            try:
                stack.enter_context(lock())
            except errors.RunAtWork:
                if not waits:
                    raise
                self._reporter.note("waiting for another run on this host to finish")
                stack.enter_context(lock(waits=True))
            # Reload, because the previous lock holder may have changed the saved state.
            self._memory = self._journal.load()
            yield

    def _require_unmoved(self) -> None:
        """Raise `RunAtWork` if `copy --switch` has moved a repository since this run read backstay.toml."""
        try:
            entries = load(self._file).repositories
        except errors.BackstayError:  # The next run will report the invalid configuration file.
            return
        for name, location in self._cluster.places.items():
            if name in entries and entries[name].location != location:
                raise errors.RunAtWork(
                    f"the location of {name} changed while this run was starting",
                    where=str(self._file),
                    next_step="run the command again",
                )

    def _report_killed_run(self) -> None:
        began = self._journal.unfinished_attempt(self.role)
        self._alerts.alert_killed_run(began)
        if began is not None:
            self.publish_metrics()

    def _finish_failed_run(self) -> None:
        self.publish_metrics()

    def _remove_leftovers(self) -> None:
        clean_host(self._access, self._wiring.tools.spill)

    @functools.cached_property
    def _wiring(self) -> Wiring:
        keys = signing_keys(self._options.signing_keys, self._access.environment)
        return replace(Wiring.of(self._access, self._reporter, self._options.scratch), keys=keys)

    def _copies_with_drill(self, on_restored: Callable[[RestoredPoint], None] = lambda _: None) -> list[ConfiguredCopy]:
        tools = self._wiring.tools
        drill = _drill_with(self._options.etcd, self._cluster, self._access, tools, on_restored)
        return replace(self._wiring, tools=replace(tools, drill=drill)).copies(self._cluster, self._promise)

    def _save_memory(self, memory: RunMemory, before: RunMemory) -> None:
        self._memory = memory
        with self._as_warning("the results of this run could not be saved to the state directory: "):
            self._memory = self._journal.save(memory, before)

    def _samples(self, archives: Mapping[str, ArchiveReport]) -> list[Sample]:
        storages = {copy.name: copy.place for copy in promise_of(self._cluster).copies}
        measured = samples(self._promise, storages, self._memory, self._clock.now(), self.role, archives)
        # The next run may already have started and extended the deadline for the next metrics update. Check for this so
        # that the extended deadline is not overwritten with a shorter one.
        return [*measured, self._deadline(is_running=self._journal.is_locked(is_maintainer=self.role == MAINTAINER))]

    def _deadline(self, *, is_running: bool) -> Sample:
        is_maintainer = self.role == MAINTAINER
        allowed = time_to_next_run(
            self._cluster, self._promise, self._access, is_maintainer=is_maintainer, is_service=self._options.is_service
        )
        if is_running:
            allowed += time_limit(self._promise, is_maintainer=is_maintainer)
        return Sample(REPORT_DEADLINE, (self._cluster.name, self.role), (self._clock.now() + allowed).timestamp())

    def _publish_start(self) -> None:
        """Extend the deadline by which this host must next publish its metrics, to allow time for this run. The
        deadline is itself a metric, and is the only one that is updated here.

        Errors are ignored, because they are reported at the end of the run.
        """
        if file := self._metrics_file():
            with suppress(errors.BackstayError):
                update_textfile(LocalDisk(), file, lambda text: with_sample(text, self._deadline(is_running=True)))
        if gateway := self._gateway:
            with suppress(errors.BackstayError):
                push(gateway, self._group, exposition([self._deadline(is_running=True)]), replace=False)

    @property
    def _gateway(self) -> str:
        return self._options.push_to or self._configuration.push_to

    @property
    def _group(self) -> Sequence[tuple[str, str]]:
        return ("cluster", self._cluster.name), ("role", self.role)

    def _metrics_file(self) -> Path | None:
        directory = self._configuration.metrics_dir
        if self._options.metrics_file is None and directory is not None:
            return directory / metrics_name(self._cluster.name, is_maintainer=self.role == MAINTAINER)
        return self._options.metrics_file

    def _write_metrics(self, file: Path, text: str) -> None:
        with self._as_warning():
            write_textfile(LocalDisk(), file, text)

    def _push_metrics(self, measured: Sequence[Sample], *, replaces_group: bool) -> None:
        if gateway := self._gateway:
            with self._as_warning():
                push(gateway, self._group, exposition(measured), replace=replaces_group)

    @contextmanager
    def _as_warning(self, introduction: str = "") -> Iterator[None]:
        """Downgrade errors in the block to warnings. This is used for auxiliary steps, because the backups remain valid
        even if such a step fails.
        """
        try:
            yield
        except errors.BackstayError as problem:
            self._reporter.warn(f"{introduction}{problem}", code=problem.kind.code)
            self._has_warned = True


def _drill_with(
    etcd: Path | None, cluster: Cluster, access: Access, tools: Tools, on_restored: Callable[[RestoredPoint], None]
) -> Drill | None:
    """Return a function that tests a backup by restoring it into a real etcd, or None if no etcd binary was found.

    If the `etcd` binary does not work, the drill fails.
    """
    if etcd is None and etcd_for_drills(None, access.environment) is None:
        return None
    served: dict[Hashable, DrillReport] = {}
    # Locate the binary again for each drill, because the agent runs for months and an upgrade replaces the etcd image.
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
        on_restored=on_restored,
    )
