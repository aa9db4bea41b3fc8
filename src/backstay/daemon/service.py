"""Run `backstay run` as a service, which checks for due work every minute and archives changes continuously until it
receives SIGTERM.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace

from backstay import errors
from backstay.backups.agent.journal import RunJournal
from backstay.backups.agent.maintainer import MaintenanceReport
from backstay.config.parser import load
from backstay.daemon.archive_threads import Archives
from backstay.daemon.options import RunOptions, RunResult
from backstay.daemon.report_deadline import LONGEST_SERVICE_PAUSE, SERVICE_PAUSE
from backstay.daemon.single_run import load_run, run_once
from backstay.durable import LocalDisk
from backstay.resolve.repositories import Access
from backstay.resolve.repository_names import named_cluster
from backstay.runtime.clock import Clock
from backstay.runtime.eager_imports import resolve_lazy_imports
from backstay.runtime.signals import Terminated
from backstay.runtime.workers import unexpected
from backstay.telemetry import Reporter

_POLL_SECONDS = SERVICE_PAUSE.total_seconds()
_LONGEST_PAUSE_SECONDS = LONGEST_SERVICE_PAUSE.total_seconds()


def serve(options: RunOptions, show: Callable[[RunResult], None], reporter: Reporter, clock: Clock) -> None:
    """Run the backup service, which normally starts a run every minute. The result of the first run is always shown,
    and later results only if the run did some work.

    Raise `RunAtWork` if a service is already running. Errors from the first run are propagated.
    """
    resolve_lazy_imports()
    options = replace(options, is_service=True)
    pause = _POLL_SECONDS

    def show_work(result: RunResult) -> None:
        nonlocal pause
        pause = _pause_after(result, pause)
        if result.has_worked:
            show(result)

    try:
        with _only_one(options.cluster, options.access), Archives(reporter, clock, scale=options.scale) as archives:
            run = load_run(options, reporter)
            run_once(run, show, archives)
            while True:
                clock.sleep(max(1, pause - run.watch_seconds) / options.scale)
                try:
                    run = load_run(options, reporter)
                    run_once(run, show_work, archives)
                except Exception as defect:  # Catch every exception so that the service survives a failed run.
                    pause = _POLL_SECONDS
                    problem = defect if isinstance(defect, errors.BackstayError) else unexpected(defect)
                    reporter.warn(
                        f"the run failed and will be retried in one minute: {problem}", code=problem.kind.code
                    )
    except Terminated:  # SIGTERM is the normal way to stop a service, not an error.
        reporter.note("stopped by SIGTERM")


def _pause_after(result: RunResult, last_pause: float) -> float:
    """Return the delay before the next run. Failed maintenance runs back off exponentially because each one repeats the
    failed drill. Agent runs handle their own backoff.
    """
    if isinstance(result.report, MaintenanceReport) and result.report.exit_status is not errors.ExitStatus.OK:
        return min(2 * last_pause, _LONGEST_PAUSE_SECONDS)
    return _POLL_SECONDS


@contextmanager
def _only_one(cluster: str, access: Access) -> Iterator[None]:
    """Allow only one local service per cluster, role and configuration file, because cron would otherwise start another
    one each time. Raise `RunAtWork` if one is already running.
    """
    file = access.configuration_file()
    configuration = load(file)
    configured = named_cluster(configuration, cluster, file)
    journal = RunJournal(access.of(configuration).state_directory, configured.name, LocalDisk())
    with journal.lock_service(file, is_maintainer=access.is_given):
        yield
