"""A single scheduled run, which reads backstay.toml, performs the work that is due and reports the result through its
output, alerts and metrics.

This module defines the order of the phases. A run can be killed between any two phases.
"""

from collections.abc import Callable

from backstay import errors
from backstay.backups.agent.scheduler import AgentReport
from backstay.config.parser import load
from backstay.daemon.agent_run import AgentRun
from backstay.daemon.alerts import alert_invalid_configuration
from backstay.daemon.maintainer_run import MaintainerRun
from backstay.daemon.options import RunOptions, RunResult
from backstay.errors import ExitStatus
from backstay.resolve.repositories import Access
from backstay.telemetry import Reporter
lazy from backstay.daemon.archive_threads import Archives

Show = Callable[[RunResult], None]


def run_once(run: AgentRun | MaintainerRun, show: Show, archives: Archives | None = None) -> ExitStatus:
    """Perform the work that is due. `archives` holds the archiving threads when running as a service."""
    with run.reporting_errors():
        if isinstance(run, MaintainerRun):
            return _run_maintainer(run, show)
        return _run_agent(run, show, archives)


def back_up_now(options: RunOptions, reporter: Reporter) -> AgentReport:
    """Perform a run for `backstay backup` and return the report for the command to print."""
    results: list[RunResult] = []
    try:
        run_once(load_run(options, reporter), results.append)
    except errors.RunAtWork:
        # `copy --switch` changed the repository location while this run was waiting, so repeat the run with the new
        # location.
        run_once(load_run(options, reporter), results.append)
    report = results[0].report
    assert isinstance(report, AgentReport)
    return report


def _run_agent(run: AgentRun, show: Show, archives: Archives | None) -> ExitStatus:
    # Archive etcd's changes at the start of the run and then every 90 seconds, so that they are saved before etcd
    # compacts them.
    with run.attempt(), run.keeping_changes():
        # Detect deletions before taking the backup, because the new backup replaces this host's key list from the
        # previous one.
        run.check_deletions()
        report = run.back_up()
        report = run.save_deleted(report, has_backed_up=True)
        # A drill can take a long time or be killed, so report the backup results first: to the operators, and then to
        # the other hosts.
        run.alert_about_backups(report)
        run.put_heartbeats(report)
        report = run.resume_changes(report)
        report = run.drill_and_delete(report)
        # Check for deletions again, because no other scheduled run could start and check during the backup.
        if report.has_saved:
            run.check_deletions()
            report = run.save_deleted(report)
        run.alert_about_checks(report)
        run.defragment(report)  # Defragment only after the required backup has been verified.
        # Assess backup health after the alerts above, because the assessment only alerts about problems that they do
        # not cover.
        run.renew_verdict(report)
        # Write the heartbeats again so that other hosts see the alerts sent since the last write and do not repeat
        # them.
        run.put_heartbeats(report)
    run.keep_archives(archives)  # Archive after the backup, because a change archive needs a backup to start from.
    show(run.result(report))
    # Check etcd's health late in the run and without holding the lock, so that an unhealthy etcd cannot delay a backup
    # or its result.
    run.watch_etcd()
    run.publish_metrics()  # Metrics are published last because they include the problems from all phases.
    return run.exit_status(report)


def _run_maintainer(run: MaintainerRun, show: Show) -> ExitStatus:
    run.check_options()
    with run.attempt():
        report = run.maintain()
        run.alert_about_checks(report)
    show(run.result(report))
    run.publish_metrics()
    return run.exit_status(report)


def load_run(options: RunOptions, reporter: Reporter) -> AgentRun | MaintainerRun:
    """Create a run from the current backstay.toml, credentials and storage settings. Errors from reading the
    configuration are propagated.
    """
    file = options.access.configuration_file()
    try:
        configuration = load(file)
    except errors.ConfigurationInvalid as problem:
        if not options.is_dry_run:
            alert_invalid_configuration(file, problem, options.cluster, options.access, reporter)
        raise
    role = MaintainerRun if not options.is_backup and _is_maintainer(options.access) else AgentRun
    return role(options, file, configuration, reporter)


def _is_maintainer(access: Access) -> bool:
    try:
        return bool(access.identities() or access.passphrase or access.asks_services)
    except errors.BackstayError:
        return True  # Run maintenance anyway, so that it rejects the invalid private key and sends an alert.
