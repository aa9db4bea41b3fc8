"""Continuous archiving of etcd changes for `backstay run` and `backstay archive`, with one thread per cluster and repository."""

import contextlib
import os
import threading
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.agent.problems import Problem, ProblemSet
from backstay.backups.agent.repository_destination import RepositoryCopy
from backstay.backups.archive.backlog import SharedSnapshot
from backstay.backups.archive.follower import FollowerStatus, Intervals
from backstay.backups.archive.service import ArchiveJob, keep_archive
from backstay.backups.archive.status_files import ArchiveReport, put_report, read_reports, resent_text
from backstay.errors.known_values import with_known_values
from backstay.etcd.connection_options import ConnectionOptions
from backstay.findings.backups import ARCHIVE_FAILING
from backstay.jobs.backup.destinations import ConfiguredCopy
from backstay.runtime.clock import Clock
from backstay.runtime.closeable import Closing
from backstay.runtime.workers import unexpected
from backstay.telemetry import Reporter

_RETRY_SECONDS = 60.0
_REPORT_SECONDS = 10.0
_STOP_SECONDS = 30.0
_ALERT_SECONDS = 10.0
"""How long a problem must persist before it triggers an alert."""
_RESTART_SECONDS = 90.0
"""The alert delay while etcd is not responding. It allows for a static pod restart: the manifest is removed for 20
seconds, the kubelet polls every 20 seconds, and etcd has to start.
"""
_OF_RESTART = (
    errors.EndpointUnreachable,
    errors.NoHealthyEndpoint,
    errors.ClusterUnavailable,
    errors.DeadlineExceeded,
    errors.StreamBroken,
    errors.MemberLags,
)


class _ArchiveThread(NamedTuple):
    thread: threading.Thread
    location: str
    is_stopped: threading.Event
    reports: _Reports


class Archives(Closing):
    """A set of threads, one per change archive, that run until `close` is called. If archiving fails, the thread
    reports the error and retries after one minute.
    """

    def __init__(self, reporter: Reporter, clock: Clock, *, scale: float = 1.0) -> None:
        self._reporter = reporter
        self._clock = clock
        self._scale = scale
        self._is_over = threading.Event()
        self._threads: dict[tuple[str, str], _ArchiveThread] = {}
        self._reports: dict[str, list[_Reports]] = {}
        self._snapshots: dict[str, SharedSnapshot] = {}
        self._notify: dict[str, Callable[[ProblemSet], None]] = {}
        # Send alerts from a separate thread so that a slow receiver does not delay archiving.
        self._alerting = threading.Thread(target=self._alert, name="archive-alerts", daemon=True)
        self._alerting.start()

    def keep(
        self,
        cluster: str,
        copies: Sequence[ConfiguredCopy],
        options: Callable[[], ConnectionOptions],
        state: Path,
        notify: Callable[[ProblemSet], None],
    ) -> None:
        """Start archiving `cluster` to each repository in `copies` for which archiving is not already running.

        If a repository has moved, archiving restarts at the new location.

        `state` is this host's state directory, and `notify` is the callback that sends alerts.
        """
        self._notify[cluster] = notify
        repositories = [copy for copy in copies if isinstance(copy, RepositoryCopy)]
        for copy in repositories:
            self._stop_if_moved(cluster, copy)
            if (cluster, copy.name) not in self._threads:
                self._snapshots.setdefault(cluster, SharedSnapshot(copy.tools.spill, len(repositories)))
                reports = _Reports(cluster, copy.name, state, self._reporter, self._clock)
                self._reports.setdefault(cluster, []).append(reports)
                is_stopped = threading.Event()
                work = partial(with_known_values(self._work), copy, options, state, reports, is_stopped)
                thread = threading.Thread(target=work, name=f"archive-{copy.name}", daemon=True)
                self._threads[cluster, copy.name] = _ArchiveThread(thread, copy.location, is_stopped, reports)
                thread.start()

    def _stop_if_moved(self, cluster: str, copy: RepositoryCopy) -> None:
        running = self._threads.get((cluster, copy.name))
        if running is None or running.location == copy.location:
            return
        running.is_stopped.set()
        running.thread.join(_STOP_SECONDS)  # Use a timeout because the old storage may be unresponsive.
        del self._threads[cluster, copy.name]
        self._reports[cluster] = [reports for reports in self._reports[cluster] if reports is not running.reports]

    def require_trusted(self) -> None:
        """Raise `WriterRevoked` if every change archive has stopped because this host's signing key was revoked."""
        problems = [reports.problem for own in self._reports.values() for reports in own]
        if problems and all(isinstance(problem, errors.WriterRevoked) for problem in problems):
            assert problems[0] is not None
            raise problems[0]

    def close(self) -> None:
        """Stop all threads and wait for them to exit."""
        self._is_over.set()
        for running in self._threads.values():
            running.is_stopped.set()
        for thread in (*(running.thread for running in self._threads.values()), self._alerting):
            thread.join()

    def _alert(self) -> None:
        """Report archiving problems to the alerting code whenever they change. Unchanged problems are reported again
        every minute, because the last alert may not have been delivered or a daily reminder may be due.
        """
        reported: dict[str, tuple[tuple[str, ...], float]] = {}
        is_over = False
        while not is_over:
            is_over = self._is_over.wait(1 / self._scale)
            now = self._clock.monotonic()
            for cluster, own in list(self._reports.items()):
                problem_set = _problem_set_of(own, now, self._scale)
                codes, at = reported.get(cluster, (None, now))
                if problem_set is not None and (problem_set.codes != codes or now - at >= _RETRY_SECONDS):
                    reported[cluster] = (problem_set.codes, now)
                    self._notify[cluster](problem_set)

    def _work(
        self,
        copy: RepositoryCopy,
        options: Callable[[], ConnectionOptions],
        state: Path,
        reports: _Reports,
        is_stopped: threading.Event,
    ) -> None:
        while not is_stopped.is_set():
            try:
                intervals = Intervals().faster(self._scale)
                job = ArchiveJob(
                    settings=copy.settings,
                    opened=copy.opened,
                    state_of=copy.state_of,
                    options=options(),
                    scratch=copy.tools.spill,
                    intervals=intervals,
                    state_directory=state,
                    snapshot=self._snapshots[copy.cluster],
                    retention=copy.retention,
                )
                keep_archive(
                    job,
                    is_stopped.is_set,
                    clock=self._clock,
                    entropy=os.urandom,
                    report=reports.status,
                    backed_up=reports.backup,
                    began=reports.first_backup,
                )
            except Exception as defect:
                # Catch every exception so that the other change archives and the backups continue.
                problem = defect if isinstance(defect, errors.BackstayError) else unexpected(defect)
                reports.stopped(problem)
                is_stopped.wait(_RETRY_SECONDS / self._scale)


def _problem_set_of(archives: Sequence[_Reports], now: float, scale: float) -> ProblemSet | None:
    """Return the archiving problems that have persisted long enough to trigger an alert.

    If there are no such problems, return an empty set when all archives are known to be working, and None when that is
    not yet known.
    """
    failing = [reports for reports in archives if (now - reports.failing_since) * scale >= reports.grace_period]
    found = [
        Problem(
            copy=reports.copy,
            code=ARCHIVE_FAILING.code,
            evidence=f"continuous archiving is failing: {problem}",
            remedy=problem.next_step,
        )
        for reports in failing
        if (problem := reports.problem) is not None
    ]
    if not found and not all(reports.is_working for reports in archives):
        return None
    return ProblemSet.of(found)


class _Reports:
    """The status reporter for one change archive. It warns the user about problems and writes the state file used by
    the metrics and `status`.
    """

    def __init__(self, cluster: str, copy: str, state: Path, reporter: Reporter, clock: Clock) -> None:
        self._cluster = cluster
        self.copy = copy
        self._state = state
        self._reporter = reporter
        self._clock = clock
        self._reported = set[str]()
        """The problems already reported since archiving last worked. A set is needed because errors from different
        members can alternate.
        """
        self._put: tuple[float, str] = (float("-inf"), "")
        """The time at which the last report was written, and the problem it contained."""
        before = read_reports(state, cluster).get(copy)
        self._last = before or ArchiveReport()
        self._holes = self._last.holes
        self._status: FollowerStatus | None = None
        self.problem: errors.BackstayError | None = None
        self.failing_since = float("inf")
        """The monotonic time at which the current problems began."""
        self.is_working = False
        """Whether archiving has no current problem and has stored at least one batch."""

    @property
    def grace_period(self) -> float:
        """The number of seconds for which the current problem must normally persist to trigger an alert."""
        return _RESTART_SECONDS if isinstance(self.problem, _OF_RESTART) else _ALERT_SECONDS

    def first_backup(self, point: str) -> None:
        """Report the backup from which the change archive starts."""
        self._reporter.note(f"started archiving {self._cluster} to repository {self.copy} from backup {point}")

    def backup(self, point: str) -> None:
        """Report that a new backup was taken because the change archive could not be continued."""
        self._holes += 1
        self._reporter.note(
            f"continuous archiving of {self._cluster} to repository {self.copy} has resumed, starting from the new "
            f"backup {point}"
        )

    def status(self, status: FollowerStatus) -> None:
        """Warn once about each new problem, and write the status report every ten seconds."""
        if resent := resent_text(self._status, status):
            self._reporter.warn(f"{self._cluster} (copy {self.copy}): {resent}", code=errors.ObjectMissing.kind.code)
        self._status = status
        self.problem = status.problem
        self.is_working = status.problem is None and status.until is not None
        problem = "" if status.problem is None else str(status.problem)
        self.failing_since = min(self.failing_since, self._clock.monotonic()) if problem else float("inf")
        if not problem:
            self._reported.clear()
        elif problem not in self._reported:
            self._reported.add(problem)
            self._reporter.warn(f"problem archiving {self._cluster} to repository {self.copy}: {problem}")
        now = self._clock.monotonic()
        (put_at, known) = self._put
        if now - put_at >= _REPORT_SECONDS or bool(problem) != bool(known):
            self._put = (now, problem)
            self._last = ArchiveReport(
                until=status.until, waiting_bytes=status.waiting_bytes, holes=self._holes, problem=problem
            )
            self._put_report()

    def stopped(self, problem: errors.BackstayError) -> None:
        """Warn that archiving has stopped and will restart in one minute."""
        what = f"archiving of {self._cluster} to repository {self.copy} stopped and will restart in one minute"
        self._reporter.warn(f"{what}: {problem}", code=problem.kind.code)
        self.problem = problem
        self.failing_since = float("-inf")
        self.is_working = False
        self._last = replace(self._last, problem=str(problem))
        self._put_report()

    def _put_report(self) -> None:
        with contextlib.suppress(errors.BackstayError):  # A failure to write the report must not stop archiving.
            put_report(self._state, self._cluster, self.copy, self._last)
