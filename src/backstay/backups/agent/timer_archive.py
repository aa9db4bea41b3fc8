"""Archive etcd's changes during each timer run if `keep_changes` is set (decision 0101).

* `catch_up` stores the changes since the last run in each repository, unless another host is archiving.
* `restart` takes an extra backup if archiving cannot continue without one, at most a few times a day.
* `save_history` saves all revisions before a compaction, using an extra backup if this host cannot archive them.
* `meanwhile` keeps archiving while a long backup or restore test prevents the timer from starting another run.

This feature is on by default, so it must not interfere with backups. A failure is therefore only recorded in the
repository's archive report, which `status` shows. If all repositories fail for an hour, `unsaved_changes` reports a
problem.
"""

import logging
import os
import threading
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import cached_property, partial
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.agent.destination import Stored
from backstay.backups.agent.objectives import Promised
from backstay.backups.agent.repository_destination import RepositoryCopy
from backstay.backups.agent.scheduler import CopyOutcome
from backstay.backups.archive.backlog import SharedSnapshot
from backstay.backups.archive.continuity import ForkError, HistoryEndsError, OtherHistoryError
from backstay.backups.archive.other_hosts import last_batch_after
from backstay.backups.archive.root_backup import archive_directory, newest_root
from backstay.backups.archive.status_files import ArchiveReport, put_report, read_reports
from backstay.backups.create.state_files import lock_file
from backstay.backups.room.spare_room import require_spare_room
from backstay.durable.state_directory import StateDirectory
from backstay.etcd.connection_options import ConnectionOptions
from backstay.policy.retention.policy import DAY
from backstay.repository import object_names
from backstay.repository.records import StoredRecord
from backstay.repository.repository import Repository
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll
from backstay.runtime.workers import Workers, outcome
from backstay.telemetry.log import describe_failure
lazy from backstay.backups.agent.deletion_claims import claim_extra_backup
lazy from backstay.backups.archive.cache_warming import warm_cache
lazy from backstay.backups.archive.follower import Follower, FollowerStatus
lazy from backstay.backups.archive.service import timer_follower
lazy from backstay.backups.create.live_snapshot import ReadCluster
lazy from backstay.etcd.change_stream import newest_revision
lazy from backstay.etcd.client import Client
lazy from backstay.policy.archive import is_abandoned, may_restart
lazy from backstay.policy.deletions import of_last_day
lazy from backstay.snapshot.preferred_members import with_majority_first

_log = logging.getLogger(__name__)

EVERY_SECONDS = 90.0
"""The interval between archive batches during a long-running backup or restore test."""
_READING_SECONDS = 15.0
_MOST_READINGS = 4
"""The maximum number of read passes per catch-up, which can share one snapshot. Any remaining backlog is left for later
because a backup may be waiting.
"""
_WAIT_SECONDS = 30.0
_WAITING_SECONDS = 0.5
_CLAIM_LASTS = timedelta(minutes=3)
_MAX_SAMPLES = 8


class _RevisionSample(NamedTuple):
    """The result of polling etcd. `revision` was read at or after `time`."""

    time: datetime
    revision: int
    database_bytes: int
    options: ConnectionOptions


@dataclass(frozen=True, kw_only=True)
class TimerArchive:
    """Timer-based change archiving for one cluster's repositories during a single run. The methods do not raise errors."""

    promised: Promised
    copies: Sequence[RepositoryCopy]
    state: Path
    connect: Callable[[], ConnectionOptions]
    clock: Clock
    workers: Workers
    pass_on: Callable[[Sequence[StoredRecord]], None]
    """A callback that receives the changes read from etcd, for deletion detection."""
    extended: set[str] = field(default_factory=set)
    """The repositories to which new changes have been archived."""
    _ended: dict[str, HistoryEndsError] = field(default_factory=dict)
    """The reason why archiving cannot continue, by repository name."""
    _unfinished: set[str] = field(default_factory=set)
    """The repositories whose backlog was too long to read in one pass."""
    _working: threading.Lock = field(default_factory=threading.Lock)

    @property
    def has_ended(self) -> bool:
        """Whether any repository needs a new backup before archiving can continue."""
        return bool(self._ended)

    def catch_up(self, *, is_backup_running: bool = False, waits: bool = False) -> Mapping[str, ArchiveReport]:
        """Archive the new changes and return each repository's archive report.

        Set `is_backup_running` to keep the local copies of the archive batches, which are needed to continue the
        archive from the new backup. Set `waits` to wait for any other process that is already archiving.
        """
        with self._working:
            for _ in poll(self.clock, timeout=_WAIT_SECONDS if waits else 0.0, interval=_WAITING_SECONDS):
                before = self._reports()
                results = self._catch_up_in_all(before, prunes=not is_backup_running)
                reports = {name: _report_of(result, before[name]) for name, result in results.items()}
                at_work = {name for name, result in results.items() if isinstance(result, errors.RunAtWork)}
                # If another process is archiving to a repository, that process holds the lock and saves the report.
                for name in reports.keys() - at_work:
                    self._save(name, reports[name])
                if not at_work:
                    break
            return reports

    def save_history(self, open_source: Callable[[], AbstractContextManager[ReadCluster]]) -> Mapping[str, str]:
        """Save every revision that etcd currently has. Return the repositories that are still missing revisions, with
        the reason for each.

        If this host cannot continue a repository's change archive, it normally takes an extra backup there. After a
        compaction, the next run would have to take one anyway.
        """
        reports = self.catch_up(waits=True)
        reasons = {name: report.paused for name, report in reports.items() if report.paused}
        # Skip the backup for unresponsive storage, because a hang would delay the repair of an etcd that is out of
        # space.
        kept_by_others = {name for name, report in reports.items() if report.other_batch and not report.paused}
        copies = [copy for copy in self.copies if copy.name in self._ended or copy.name in kept_by_others]
        if not copies:
            return reasons
        results = outcome(lambda: self._back_up(copies, open_source, self.clock.now()))
        for copy in copies:
            result = results if isinstance(results, errors.BackstayError) else results[copy.name]
            reasons[copy.name] = "" if isinstance(result, Stored) else str(result)
        self.catch_up()  # Write an archive batch so that the other hosts see that this host has taken over archiving.
        return {name: reason for name, reason in reasons.items() if reason}

    @contextmanager
    def meanwhile(self) -> Iterator[None]:
        """Archive changes periodically in a background thread for the duration of the `with` block."""
        is_over = threading.Event()

        def repeat() -> None:
            while not is_over.wait(EVERY_SECONDS):
                self.catch_up(is_backup_running=True)

        thread = threading.Thread(target=repeat, name="backstay-archive", daemon=True)
        thread.start()
        try:
            yield
        finally:
            is_over.set()
        # An error or signal skips this join. That is safe because archive batches are written atomically.
        thread.join()

    def restart(
        self, names: Collection[str], open_source: Callable[[], AbstractContextManager[ReadCluster]]
    ) -> tuple[CopyOutcome, ...]:
        """Take one extra backup to restart archiving in the named repositories where it has stopped. Returns the
        outcomes of the backups that were stored.

        No backup is taken if the daily limit has been reached or another host has just started one.
        """
        now = self.clock.now()
        tried = [time for report in self._reports().values() for time in report.restarts]
        ended = [copy for copy in self.copies if copy.name in names and copy.name in self._ended]
        if not ended or not may_restart(tried, now):
            return ()
        claims = self.workers.work({copy.name: partial(self._claim, copy, now) for copy in ended}, _WAIT_SECONDS)
        copies = [copy for copy in ended if claims[copy.name] is True]
        results = outcome(lambda: self._back_up(copies, open_source, now)) if copies else {}
        if isinstance(results, errors.BackstayError):
            _log.info("archiving was not restarted: %s", describe_failure(results))
            return ()
        return tuple(CopyOutcome(name, stored) for name, stored in results.items() if isinstance(stored, Stored))

    def _catch_up_in_all(
        self, before: Mapping[str, ArchiveReport], *, prunes: bool
    ) -> Mapping[str, ArchiveReport | errors.BackstayError]:
        self._ended.clear()
        sample = outcome(self._check)
        if isinstance(sample, errors.BackstayError):
            return dict.fromkeys(before, sample)
        if not self.copies:
            return {}
        results: dict[str, ArchiveReport | errors.BackstayError] = dict(before)
        copies = self.copies
        with self._snapshot.held():
            for _ in range(_MOST_READINGS):
                self._unfinished.clear()
                jobs = {
                    copy.name: partial(self._catch_up_in, copy, report, sample, prunes=prunes)
                    for copy in copies
                    if isinstance(report := results[copy.name], ArchiveReport)
                }
                results |= self.workers.work(jobs, _WAIT_SECONDS)
                copies = [copy for copy in copies if copy.name in self._unfinished]
        for name, result in results.items():
            is_unchanged = sample.revision == before[name].revision and not before[name].paused
            has_failed = (
                bool(result.paused) if isinstance(result, ArchiveReport) else not isinstance(result, errors.RunAtWork)
            )
            if is_unchanged and has_failed and name not in self._ended:
                # No changes are pending, so no data is at risk.
                results[name] = replace(before[name], until=sample.time)
        return results

    @cached_property
    def _snapshot(self) -> SharedSnapshot:
        return SharedSnapshot(self.copies[0].tools.spill, len(self.copies))

    def _check(self) -> _RevisionSample:
        time = self.clock.now()
        options = with_majority_first(self.connect(), self.state)
        with Client(options) as client:
            return _RevisionSample(
                time, newest_revision(client.kv), client.maintenance.status().database_size_bytes, options
            )

    def _catch_up_in(
        self, copy: RepositoryCopy, before: ArchiveReport, sample: _RevisionSample, *, prunes: bool
    ) -> ArchiveReport:
        """Continue archiving to one repository.

        This runs even if etcd's revision has not changed since the last run. If the host has been reverted to an
        earlier state, the revision can look unchanged even though the archive no longer matches etcd.
        """
        with self._only_one(copy), (copy.opened_for_changes or copy.opened)() as repository:
            state = copy.state_of(repository)
            root = newest_root(archive_directory(state.directory, copy.cluster))
            # A pod without persistent state forgets its backups between runs. Pause archiving, because the pod would
            # otherwise take a new backup to restart the archive on every run.
            if root is None and not state.lineage(copy.cluster):
                return replace(
                    before,
                    paused="continuous archiving needs a backup as its starting point, but this host has no record "
                    "of a suitable backup",
                )
            if root is None:
                return self._end(
                    copy, before, HistoryEndsError("no backup has been taken since `keep_changes` was set")
                )
            if batch := last_batch_after(repository.store, root, before.other_batch):
                if not before.other_batch and (reason := self._check_before_handover(copy, repository, sample)):
                    return self._end(copy, before, reason)
                return self._stand_by(copy, before, sample, batch)
            before = replace(before, other_batch="", looks=())
            require_spare_room(
                repository,
                root.lineage,
                copy.retention,
                configured=copy.settings.locations,
                scratch=copy.tools.spill,
                database_bytes=sample.database_bytes,
            )
            try:
                return self._store_changes(copy, repository, before, sample, prunes=prunes)
            except HistoryEndsError as end:
                return self._end(copy, before, end)

    def _store_changes(
        self,
        copy: RepositoryCopy,
        repository: Repository,
        before: ArchiveReport,
        sample: _RevisionSample,
        *,
        prunes: bool,
    ) -> ArchiveReport:
        with self._follower(copy, repository, sample) as follower:
            follower.pass_on = self.pass_on
            follower.catch_up(_READING_SECONDS, attempts=len(sample.options.endpoints), prunes=prunes)
            status = follower.status
        report = replace(before, waiting_bytes=status.waiting_bytes)
        if status.known is None and not status.waiting:
            reason = str(status.problem or "etcd has too many new changes to read in a single run")
            # If archiving is stuck at the same revision as in the last run, give up, because later runs would fail in
            # the same way.
            if status.revision == before.stuck_at:
                raise HistoryEndsError(f"the changes after revision {status.revision} cannot be read: {reason}")
            if status.problem is None:
                self._unfinished.add(copy.name)
            return replace(report, paused=reason, stuck_at=status.revision)
        report = replace(report, stuck_at=0)
        if status.problem is not None or status.waiting:
            return replace(report, paused=str(status.problem or "the storage is too slow"))
        if status.revision != before.revision:
            if status.until is not None:
                self.extended.add(copy.name)
                self._warm_cache(copy, repository, status)
            report = replace(report, last_batch=0 if status.until is None else int(status.until.timestamp()))
        return replace(report, until=status.known, revision=status.revision, paused="")

    def _warm_cache(self, copy: RepositoryCopy, repository: Repository, status: FollowerStatus) -> None:
        root = newest_root(archive_directory(copy.state_of(repository).directory, copy.cluster))
        if root is not None:
            warm_cache(repository, root, status.batches, status.revision)

    def _follower(
        self, copy: RepositoryCopy, repository: Repository, sample: _RevisionSample
    ) -> AbstractContextManager[Follower]:
        return timer_follower(
            repository,
            copy.state_of(repository),
            copy.cluster,
            sample.options,
            clock=self.clock,
            entropy=copy.tools.entropy,
            spill=copy.tools.spill,
            snapshot=self._snapshot,
        )

    def _check_before_handover(
        self, copy: RepositoryCopy, repository: Repository, sample: _RevisionSample
    ) -> HistoryEndsError | None:
        """Check whether etcd has lost changes that this host archived, before another host takes over archiving. The
        other host cannot check this because it cannot decrypt this host's archive batches.

        Return the reason for an extra backup if changes may have been lost, or None otherwise. An inconclusive check is
        repeated by this host's next backup.
        """
        try:
            with self._follower(copy, repository, sample) as follower:
                follower.check_history(_READING_SECONDS)
        except (OtherHistoryError, ForkError) as end:
            return end
        except (HistoryEndsError, errors.BackstayError) as problem:
            _log.info("could not compare etcd's history with the change archive in %s: %s", copy.name, problem)
        return None

    def _stand_by(
        self, copy: RepositoryCopy, before: ArchiveReport, sample: _RevisionSample, batch: str
    ) -> ArchiveReport:
        """Leave archiving to the host that stored `batch`, unless that host has stopped archiving."""
        name = object_names.parse_batch(batch)
        assert name is not None
        samples = (*before.looks, (int(sample.time.timestamp()), sample.revision))[-_MAX_SAMPLES:]
        report = replace(before, revision=0, other_batch=batch, looks=samples, paused="")
        was_abandoned = before.is_abandoned and batch == before.other_batch
        if was_abandoned or is_abandoned(name.second, samples):
            end = HistoryEndsError("the host that was archiving the changes has stopped")
            return self._end(copy, replace(report, is_abandoned=True), end)
        return replace(report, is_abandoned=False)

    def _end(self, copy: RepositoryCopy, report: ArchiveReport, end: HistoryEndsError) -> ArchiveReport:
        self._ended[copy.name] = end
        return replace(report, paused=f"{end}; a new backup is required")

    def _claim(self, copy: RepositoryCopy, now: datetime) -> bool:
        """Try to claim the right to take the extra backup that is needed to restart archiving. Returns whether this
        host may take it. Such backups have a daily limit, which all hosts share.
        """
        with copy.open() as opened:
            backups = opened.extra_backups(now - DAY)
        times = [backup.time for backup in backups]
        is_just_made = any(backup.host and abs(now - backup.time) < _CLAIM_LASTS for backup in backups)
        if is_just_made or not may_restart(times, now):
            return False
        midnight = now.replace(hour=0, minute=0, second=0, microsecond=0)
        return not claim_extra_backup(copy, max([midnight, *times]), now, _CLAIM_LASTS)

    def _back_up(
        self,
        copies: Sequence[RepositoryCopy],
        open_source: Callable[[], AbstractContextManager[ReadCluster]],
        taken: datetime,
    ) -> Mapping[str, Stored | errors.BackstayError]:
        reports = self._reports()
        # Count the attempt before starting it, or a full disk or a killed process would cause a retry on every run.
        for copy in copies:
            report = reports[copy.name]
            restarts = tuple(of_last_day([*report.restarts, taken], taken))
            put_report(self.state, copy.cluster, copy.name, replace(report, restarts=restarts, holes=report.holes + 1))

        differs = {name: str(end) for name, end in self._ended.items() if isinstance(end, OtherHistoryError)}

        def store(copy: RepositoryCopy, source: ReadCluster) -> Stored:
            with copy.open() as opened:
                return opened.store(source, taken, is_extra=True, differs=differs.get(copy.name, ""))

        with open_source() as source:
            jobs = {copy.name: partial(store, copy, source) for copy in copies}
            return self.workers.work(jobs, self.promised.copy_timeout.total_seconds())

    @contextmanager
    def _only_one(self, copy: RepositoryCopy) -> Iterator[None]:
        """Hold the repository's archive lock, or raise `RunAtWork` if it is already held. If a network share hangs, the
        thread that accesses it blocks. Without the lock, a long-running service would leak another blocked thread on
        every run.
        """
        descriptor = lock_file(StateDirectory(self.state).cluster(copy.cluster).archive_lock(copy.name))
        try:
            yield
        finally:
            if descriptor is not None:
                os.close(descriptor)

    def _reports(self) -> dict[str, ArchiveReport]:
        """Read each repository's archive report and clear its `problem` field. Timer runs never set that field, so any
        value was left by an archive service and would wrongly be reported as a current failure.
        """
        stored = read_reports(self.state, self.promised.cluster)
        return {copy.name: replace(stored.get(copy.name, ArchiveReport()), problem="") for copy in self.copies}

    def _save(self, name: str, report: ArchiveReport) -> None:
        if report.paused:
            _log.info("archiving to %s is paused: %s", name, report.paused)
        with suppress(errors.BackstayError):
            put_report(self.state, self.promised.cluster, name, report)


def _report_of(result: ArchiveReport | errors.BackstayError, before: ArchiveReport) -> ArchiveReport:
    return result if isinstance(result, ArchiveReport) else replace(before, paused=str(result))
