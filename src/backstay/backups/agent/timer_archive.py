"""The archive that the runs of a timer keep, with `keep_changes` (decision 0101).

    catch_up      store the changes since the last run as one batch in each repository, unless another host does that
    restart       make an extra backup where the archive cannot go on, a few times a day at most
    save_history  catch up before a compaction, with an extra backup where this host cannot
    meanwhile     go on during a long backup or drill, while no timer starts another run

This is a default, so it must never make things worse. Whatever fails is only noted in the report of its repository, which `status`
shows. `unsaved_changes` makes it a trouble only after an hour.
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
from backstay.backups.create.host_state import lock_file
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
"""The pause between two batches of a long run."""
_READING_SECONDS = 15.0
_MOST_READINGS = 4
"""A longer backlog is left to the next run, because a backup may be waiting. The readings of a run share their snapshot."""
_WAIT_SECONDS = 30.0
_WAITING_SECONDS = 0.5
_CLAIM_LASTS = timedelta(minutes=3)
_MAX_SAMPLES = 8


class _RevisionSample(NamedTuple):
    """etcd had this revision at this time, or later."""

    time: datetime
    revision: int
    database_bytes: int
    options: ConnectionOptions


@dataclass(frozen=True, kw_only=True)
class TimerArchive:
    """The archive of one cluster in its repositories, during one run. No method raises an error."""

    promised: Promised
    copies: Sequence[RepositoryCopy]
    state: Path
    connect: Callable[[], ConnectionOptions]
    clock: Clock
    workers: Workers
    pass_on: Callable[[Sequence[StoredRecord]], None]
    """Gets the changes that were read, for the look for deletions."""
    extended: set[str] = field(default_factory=set)
    """The repositories that have got new changes."""
    _ended: dict[str, HistoryEndsError] = field(default_factory=dict)
    """Why the archive cannot go on, by repository."""
    _unfinished: set[str] = field(default_factory=set)
    """The repositories whose backlog was too long for one reading."""
    _working: threading.Lock = field(default_factory=threading.Lock)

    @property
    def has_ended(self) -> bool:
        """Whether it needs a new backup in some repository."""
        return bool(self._ended)

    def catch_up(self, *, is_backup_running: bool = False, waits: bool = False) -> Mapping[str, ArchiveReport]:
        """Store what has changed, and return the report of each repository.

        A running backup needs the batches of the spool, to begin its own. A command `waits` for a run that is catching up.
        """
        with self._working:
            for _ in poll(self.clock, timeout=_WAIT_SECONDS if waits else 0.0, interval=_WAITING_SECONDS):
                before = self._reports()
                results = self._catch_up_in_all(before, prunes=not is_backup_running)
                reports = {name: _report_of(result, before[name]) for name, result in results.items()}
                at_work = {name for name, result in results.items() if isinstance(result, errors.RunAtWork)}
                for name in reports.keys() - at_work:  # the other reports belong to the process at work
                    self._save(name, reports[name])
                if not at_work:
                    break
            return reports

    def save_history(self, open_source: Callable[[], AbstractContextManager[ReadCluster]]) -> Mapping[str, str]:
        """Save every revision that etcd has now. Returns the repositories that lack some, each with the reason.

        Where this host cannot continue the archive, it makes an extra backup. After a compaction, a run would make one anyway.
        """
        reports = self.catch_up(waits=True)
        reasons = {name: report.paused for name, report in reports.items() if report.paused}
        # A storage that has not answered gets no backup: if it hangs, it would hold up the repair of a full etcd.
        kept_by_others = {name for name, report in reports.items() if report.other_batch and not report.paused}
        copies = [copy for copy in self.copies if copy.name in self._ended or copy.name in kept_by_others]
        if not copies:
            return reasons
        results = outcome(lambda: self._back_up(copies, open_source, self.clock.now()))
        for copy in copies:
            result = results if isinstance(results, errors.BackstayError) else results[copy.name]
            reasons[copy.name] = "" if isinstance(result, Stored) else str(result)
        self.catch_up()  # the other hosts learn from a batch that they must leave the archive to this one
        return {name: reason for name, reason in reasons.items() if reason}

    @contextmanager
    def meanwhile(self) -> Iterator[None]:
        """Catch up regularly during the block."""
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
        thread.join()  # not after an error or a signal: a batch is written whole, or not at all

    def restart(
        self, names: Collection[str], open_source: Callable[[], AbstractContextManager[ReadCluster]]
    ) -> tuple[CopyOutcome, ...]:
        """Make one extra backup for those of these repositories whose archive has ended. Returns the stored ones."""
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
                results[name] = replace(before[name], until=sample.time)  # no change is waiting, so none is at risk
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
        """Continue the archive, even at an unchanged revision: that is also what a host sees after it was reverted."""
        with self._only_one(copy), (copy.opened_for_changes or copy.opened)() as repository:
            state = copy.state_of(repository)
            root = newest_root(archive_directory(state.directory, copy.cluster))
            if root is None and not state.lineage(copy.cluster):  # a pod without a state would restart in every run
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
            if status.revision == before.stuck_at:  # every later run would fail in the same way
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
        """Return the reason for an extra backup if etcd may have lost changes that this host has archived.

        The host that takes over cannot read these batches. If the check is inconclusive, the next backup of this host repeats it.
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
        """Leave the archive to the host that has stored `batch`, unless that host has stopped."""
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
        """Whether this host may make the backup. The limit holds for all hosts together."""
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
        for copy in copies:  # an attempt counts before it begins, or a full disk or a kill would repeat it in every run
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
        """While a share hangs, a service must not leave one more thread behind in each run. Raises `RunAtWork`."""
        descriptor = lock_file(StateDirectory(self.state).cluster(copy.cluster).archive_lock(copy.name))
        try:
            yield
        finally:
            if descriptor is not None:
                os.close(descriptor)

    def _reports(self) -> dict[str, ArchiveReport]:
        """`problem` is left from a service, and would be reported as a failure."""
        stored = read_reports(self.state, self.promised.cluster)
        return {copy.name: replace(stored.get(copy.name, ArchiveReport()), problem="") for copy in self.copies}

    def _save(self, name: str, report: ArchiveReport) -> None:
        if report.paused:
            _log.info("archiving to %s is paused: %s", name, report.paused)
        with suppress(errors.BackstayError):
            put_report(self.state, self.promised.cluster, name, report)


def _report_of(result: ArchiveReport | errors.BackstayError, before: ArchiveReport) -> ArchiveReport:
    return result if isinstance(result, ArchiveReport) else replace(before, paused=str(result))
