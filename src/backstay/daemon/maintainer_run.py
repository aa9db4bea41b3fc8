"""A scheduled run on a maintenance host, which has a private key that can decrypt backups. It tests, merges and deletes
backups but does not take any.
"""

from dataclasses import replace

from backstay import errors
from backstay.backups.agent.alerts import MAINTENANCE, open_problems
from backstay.backups.agent.maintainer import MaintenanceReport, maintain, pause_end, wants_rebuild
from backstay.backups.agent.metrics import (
    MAINTAINER,
    exposition,
    problem_samples,
)
from backstay.daemon.base_run import BaseRun
from backstay.daemon.options import RunResult
from backstay.resolve.repositories import Access
from backstay.telemetry import Reporter
lazy from backstay.backups.agent.metrics_export import series_beside
lazy from backstay.resolve.etcd_program import etcd_for_drills


class MaintainerRun(BaseRun):
    """The phases of a maintenance run, which `single_run` calls in order."""

    role = MAINTAINER

    def plan(self) -> dict[str, bool]:
        """Return, for each repository, whether a test restore of its latest backup is due."""
        self.check_options()
        now = self._clock.now()
        return {name: wants_rebuild(self._promise, self._memory.of(name), now) for name in self._cluster.places}

    def check_options(self) -> None:
        """Raise an error if the private key (identity) is invalid, or if --now or --test is given. Those options
        request a backup, and `run` does not take backups when it is given a private key.
        """
        self._access.identities()
        if self._options.is_manual:
            option = "--test" if self._options.is_test else "--now"
            raise errors.Usage(
                f"{option} cannot be used with an identity (private key)",
                where=option,
                why=f"{option} requests a backup, but `run` does not take backups when an identity is specified; it "
                "only tests, merges and prunes existing backups",
                next_step="omit --identity and --passphrase, and unset BACKSTAY_IDENTITY and BACKSTAY_PASSPHRASE",
            )
        _report_role(self._access, self._reporter)

    def maintain(self) -> MaintenanceReport:
        """Verify, drill, merge and delete backups in every repository."""
        if self._options.etcd is not None:
            etcd_for_drills(self._options.etcd, self._access.environment)  # Fail early if --etcd is invalid.
        now = self._clock.now()
        if (end := pause_end(self._memory, now)) is not None:
            self._reporter.warn(
                f"repository maintenance is postponed until {end:%Y-%m-%d %H:%M} UTC because the previous maintenance "
                "runs failed"
            )
            self._has_warned = True
            return MaintenanceReport(self._cluster.name, started=now, seconds=0, outcomes=(), memory=self._memory)
        self._journal.begin_attempt(self.role, now)
        since = self._memory.maintainer_wasted_since or now
        as_if_killed = replace(self._memory, maintainer_wasted_since=since, maintainer_began=now)
        self._save_memory(as_if_killed, before=self._memory)
        report = maintain(self._promise, self._copies_with_drill(), self._memory, clock=self._clock)
        wasted_since = since if self._has_drilled_in_vain(report) else None
        self._save_memory(replace(report.memory, maintainer_wasted_since=wasted_since), before=self._memory)
        return report

    def _has_drilled_in_vain(self, report: MaintenanceReport) -> bool:
        memories = map(report.memory.of, self._cluster.places)
        is_still_due = any(wants_rebuild(self._promise, memory, self._clock.now()) for memory in memories)
        return is_still_due and report.exit_status is errors.ExitStatus.VERIFICATION_FAILED

    def alert_about_checks(self, report: MaintenanceReport) -> None:
        """Send alerts about the findings and failures of the maintenance run. A postponed run does not resolve any alerts."""
        if report.outcomes:
            self._alerts.alert_maintenance(report)

    def result(self, report: MaintenanceReport) -> RunResult:
        """Return the result of the run for the command's output."""
        return RunResult(report=report, role=self.role, restored=None, status=self._status_of(report))

    def publish_metrics(self) -> None:
        # A maintenance run does not assess backup health. The hosts that take backups do that, and their assessment
        # includes what maintenance finds in the repositories.
        problems = open_problems(self._state, self._cluster.name, (MAINTENANCE,))
        measured = self._samples(archives={})
        measured += problem_samples(self._cluster.name, ((problem.copy, problem.code) for problem in problems))
        if file := self._metrics_file():
            # Omit the series that the agent also writes, because the agent runs more often and has newer values.
            self._write_metrics(file, exposition(measured, without=series_beside(file)))
        # Always replace the whole Pushgateway group, so that resolved problems disappear from the metrics. Unlike an
        # agent, a maintenance host cannot wait until it knows the last backup times, because it may never know them.
        self._push_metrics(measured, replaces_group=True)


def _report_role(access: Access, reporter: Reporter) -> None:
    """Inform the user if BACKSTAY_IDENTITY or BACKSTAY_PASSPHRASE prevents this run from taking backups. The user may
    have set the variable for a different command.
    """
    names = ("BACKSTAY_IDENTITY", "BACKSTAY_PASSPHRASE")
    if not access.identity_files and (given := next((name for name in names if access.environment.get(name)), "")):
        reporter.note(
            f"`run` will not take backups because {given} is set. When a private key is specified, the command only "
            "tests, merges and prunes existing backups"
        )
