"""One run: it reads backstay.toml, does what is due, and reports that in its output, in alerts and in metrics.

This module has the order of the phases. A run can be killed between any two of them.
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
    """Do what is due. `archives` are those of a command that keeps running."""
    with run.reporting_errors():
        if isinstance(run, MaintainerRun):
            return _run_maintainer(run, show)
        return _run_agent(run, show, archives)


def back_up_now(options: RunOptions, reporter: Reporter) -> AgentReport:
    """The run of `backstay backup`, which prints its own result."""
    results: list[RunResult] = []
    try:
        run_once(load_run(options, reporter), results.append)
    except errors.RunAtWork:  # this run waited for `copy --switch`, and must use the new location
        run_once(load_run(options, reporter), results.append)
    report = results[0].report
    assert isinstance(report, AgentReport)
    return report


def _run_agent(run: AgentRun, show: Show, archives: Archives | None) -> ExitStatus:
    with run.attempt(), run.keeping_changes():  # first, and then every 90 seconds: etcd soon forgets them
        run.check_deletions()  # while this host knows the keys of the previous backup
        report = run.back_up()
        report = run.save_deleted(report, has_backed_up=True)
        # A drill can take long, or be killed. So people, and then the other hosts, learn about the backups first.
        run.alert_about_backups(report)
        run.put_heartbeats(report)
        report = run.resume_changes(report)
        report = run.drill_and_delete(report)
        if report.has_saved:  # no timer has started another run meanwhile
            run.check_deletions()
            report = run.save_deleted(report)
        run.alert_about_checks(report)
        run.defragment(report)  # after the backup that it needs has been verified
        run.renew_verdict(report)  # after the alerts, because it tells only the troubles that they do not cover
        run.put_heartbeats(report)  # again, so that no other host repeats the later alerts
    run.keep_archives(archives)  # after the backup, on which an archive builds
    show(run.result(report))
    run.watch_etcd()  # late, and without the lock: a sick etcd must delay no backup and no result
    run.publish_metrics()  # last, because they count the troubles of all phases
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
    """A run with the present backstay.toml, credentials and storages. Raises the errors of reading that file."""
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
        return True  # its run refuses the identity, with an alert
