"""Run change archiving for one repository, either continuously or as a one-off catch-up.

The repository is reopened every hour to pick up new credentials, while the watch stays open. If reopening fails, the
follower keeps using the open repository, and batches that cannot be uploaded remain in the spool.
"""

import contextlib
import os
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.backups.archive.backlog import SharedSnapshot
from backstay.backups.archive.batch_writer import Cutter
from backstay.backups.archive.follower import Follower, FollowerStatus, Intervals
from backstay.backups.archive.member_reader import Members
from backstay.backups.archive.root_backup import archive_directory, newest_root
from backstay.backups.archive.spool import MOST_BYTES, Spool
from backstay.backups.archive.uploader import Sender
from backstay.backups.assessment.checks import changed_keys
from backstay.backups.companions.paths import ENCRYPTION
from backstay.backups.create.host_state import WriterState
from backstay.backups.create.settings import BackupOptions, BackupSettings
from backstay.backups.create.state_files import lock_file
from backstay.backups.create.trusted_key import trusted_key
from backstay.backups.room.spare_room import require_spare_room
from backstay.durable import translated
from backstay.etcd.connection_options import ConnectionOptions
from backstay.policy.retention.policy import Policy
from backstay.repository.repository import Entropy, Repository
from backstay.runtime.clock import Clock
from backstay.telemetry import SilentProgress
lazy from backstay.backups.archive.daily_backup import DailyBackups
lazy from backstay.backups.create.create import BackupTarget, create_backup
lazy from backstay.backups.create.live_snapshot import read_cluster

_RENEWED_AFTER = 3600.0
_RETRIES_BEFORE_RENEWAL = 30
_ASKED_AGAIN_AFTER = 300.0
"""The delay in seconds before retrying after the repository could not be reopened."""
_ONE_BATCH = Intervals(poll=0.02, batch=3600.0, batch_bytes=8 << 20)
"""Timing settings for a follower that exits as soon as it has caught up."""


@dataclass(frozen=True, slots=True)
class ArchiveJob:
    """The configuration for archiving one cluster's changes to one repository. `opened` is a callback that opens the
    repository, and `state_of` is a callback that returns this host's local state for that repository.
    """

    settings: BackupSettings
    opened: Callable[[], AbstractContextManager[Repository]]
    state_of: Callable[[Repository], WriterState]
    options: ConnectionOptions
    scratch: Path
    intervals: Intervals | None = None
    state_directory: Path | None = None
    snapshot: SharedSnapshot | None = None
    """The snapshot from which a long backlog of changes is read. It is shared with the cluster's other archive jobs."""
    retention: Policy | None = None
    """The retention policy, used to estimate the disk space to reserve for scheduled backups, which take priority over
    archiving.
    """


def keep_archive(
    job: ArchiveJob,
    is_stopped: Callable[[], bool],
    *,
    clock: Clock,
    entropy: Entropy,
    report: Callable[[FollowerStatus], None],
    backed_up: Callable[[str], None],
    began: Callable[[str], None] | None = None,
) -> None:
    """Archive the cluster's changes until `is_stopped` returns true. Whenever archiving cannot continue, a new backup
    is taken.

    * `report` is called with each status update.
    * `backed_up` is called with the ID of each such backup.
    * `began`, if given, is called instead of `backed_up` for the archive's initial backup.

    Raises an error if the repository cannot be opened the first time, or if there is a problem with this host's signing
    key or local state.
    """
    intervals = job.intervals or Intervals()
    snapshot = job.snapshot or SharedSnapshot(job.scratch)
    with Members(job.options, clock, intervals, snapshot, job.state_directory) as members:
        while not is_stopped():
            with job.opened() as repository:
                backups = _Backups(job, repository, job.state_of(repository), clock, entropy, backed_up, began)
                _follow(backups, members, intervals, is_stopped, report)


@contextmanager
def timer_follower(
    repository: Repository,
    state: WriterState,
    cluster: str,
    options: ConnectionOptions,
    *,
    clock: Clock,
    entropy: Entropy,
    spill: Path,
    snapshot: SharedSnapshot,
) -> Iterator[Follower]:
    """Open the component that archives etcd's changes (the follower) for a single timer run. In this mode, it does not
    take backups. Errors from `opened_follower` and `trusted_key` are propagated.
    """
    trusted_key(repository, state)
    with (
        Members(options, clock, Intervals(), snapshot) as members,
        opened_follower(
            repository,
            state,
            cluster,
            members,
            lambda _: None,
            clock=clock,
            entropy=entropy,
            spill=spill,
            intervals=_ONE_BATCH,
            is_of_timer=True,
        ) as follower,
    ):
        yield follower


@dataclass(frozen=True, slots=True)
class _Backups:
    """A helper that takes the backups that one change archive needs."""

    job: ArchiveJob
    repository: Repository
    state: WriterState
    clock: Clock
    entropy: Entropy
    backed_up: Callable[[str], None]
    began: Callable[[str], None] | None

    def make_base(self, differs: str) -> None:
        """Take the backup from which the change archive will continue. Archiving is paused in the meantime."""
        is_first = newest_root(archive_directory(self.state.directory, self.job.settings.cluster)) is None
        made = self._make(BackupOptions(differs=differs, waits_for_archive=False))
        (self.began if is_first and self.began else self.backed_up)(made)

    def make_beside(self, follower: Follower) -> None:
        """Take a backup while `follower` keeps running. The backup normally incorporates the archive batches."""
        if follower.has_lost_batch():
            # Switch to a new daily encryption key, because the lost file may be the repository's encrypted copy of the
            # current key (a key slot). The last backup depends on that file too.
            self.state.end_epoch()
            self.backed_up(self._make(BackupOptions(full_because="an archive file is missing from the storage")))
        else:
            self._make(BackupOptions())

    def _make(self, options: BackupOptions) -> str:
        self.repository.refresh_trust()
        # Check the signing key first, because reading the cluster can take minutes.
        trusted_key(self.repository, self.state)
        target = BackupTarget(self.repository, self.state, self.job.settings, self.clock, self.entropy)
        options = replace(options, taken=self.clock.now())
        with read_cluster(
            self.job.options,
            self.job.scratch,
            state=self.job.state_directory,
            clock=self.clock,
            progress=SilentProgress(),
        ) as source:
            return create_backup(target, source, options, SilentProgress()).point.manifest.id


def _follow(
    backups: _Backups,
    members: Members,
    intervals: Intervals,
    is_stopped: Callable[[], bool],
    report: Callable[[FollowerStatus], None],
) -> None:
    """Archive changes until `is_stopped` returns true or it is time to reopen the repository."""
    job, repository, state = backups.job, backups.repository, backups.state
    state.pin(repository.description.root)
    trusted_key(repository, state)
    renewal = _Renewal(job, backups.clock, is_stopped)
    keys_read = backups.clock.monotonic()

    def require_room(lineage: str) -> None:
        require_spare_room(repository, lineage, job.retention, configured=job.settings.locations)

    def is_backup_due() -> bool:
        """Check whether a background backup is due.

        A change to the encryption key files also makes a backup due, because archived changes must not depend on keys
        that have not been backed up. The files are checked once per archive batch interval.
        """
        nonlocal keys_read
        if backups.clock.monotonic() - keys_read < intervals.batch:
            return follower.wants_backup()
        keys_read = backups.clock.monotonic()
        return follower.wants_backup() or bool(changed_keys(job.settings, (ENCRYPTION,)))

    with (
        opened_follower(
            repository, state, job.settings.cluster, members, backups.make_base,
            clock=backups.clock, entropy=backups.entropy, spill=job.scratch, intervals=intervals, require_room=require_room,
        ) as follower,
        DailyBackups(is_backup_due, partial(backups.make_beside, follower), intervals) as daily,
    ):  # fmt: skip

        def report_status(status: FollowerStatus) -> None:
            renewal.note_problem(status.problem or daily.problem)
            report(replace(status, problem=status.problem or daily.problem))

        try:
            follower.run(
                # Do not reopen during a background backup, because `daily.close` would wait for it and archiving would
                # pause.
                lambda: (is_stopped() or not daily.is_working) and renewal.is_due(),
                report_status,
            )
        except errors.BackstayError as problem:
            # If the old credentials were rejected, stop this archiver without raising an error. Batches that were not
            # uploaded stay in the local spool directory for the next archiver.
            if not errors.is_refusal(problem):
                raise


class _Renewal:
    """A timer that decides when to reopen the repository."""

    def __init__(self, job: ArchiveJob, clock: Clock, is_stopped: Callable[[], bool]) -> None:
        self._job, self._clock, self._is_stopped = job, clock, is_stopped
        self._at = clock.monotonic() + _RENEWED_AFTER

    def note_problem(self, problem: errors.BackstayError | None) -> None:
        """Reopen the repository sooner if access was denied, because the credentials or the certificate may have been replaced."""
        if problem is not None and errors.is_refusal(problem):
            retry_seconds = (self._job.intervals or Intervals()).retry
            self._at = min(self._at, self._clock.monotonic() + _RETRIES_BEFORE_RENEWAL * retry_seconds)

    def is_due(self) -> bool:
        """Check whether the archiving loop should exit, either because archiving has been stopped or because it is time
        to reopen the repository. Reopening is postponed while the repository is inaccessible.
        """
        if self._is_stopped():
            return True
        if self._clock.monotonic() < self._at:
            return False
        with contextlib.suppress(errors.BackstayError), self._job.opened():
            return True
        self._at = self._clock.monotonic() + _ASKED_AGAIN_AFTER
        return False


# --- setup ---
# Open a cluster's archive follower with its spool and uploader. Only one follower per cluster and repository can run on
# a host.


@contextmanager
def opened_follower(
    repository: Repository,
    state: WriterState,
    cluster: str,
    options: ConnectionOptions | Members,
    make_backup: Callable[[str], None],
    *,
    clock: Clock,
    entropy: Entropy,
    spill: Path,
    intervals: Intervals | None = None,
    most_bytes: int = MOST_BYTES,
    is_of_timer: bool = False,
    require_room: Callable[[str], None] = lambda _: None,
) -> Iterator[Follower]:
    """Open a `Follower`, which continuously archives the changes of `cluster`. The `state` directory must exist.
    `make_backup` is described in `Follower`, and `require_room` in `Sender`.

    `most_bytes` limits the total size of the batches that are waiting to be uploaded. `options` may be an open
    `Members` reader instead of connection options. In that case, its watch stays open after the follower is closed.

    Raises `RunAtWork` if another process on this host is archiving the cluster to this repository. State directory
    errors are propagated.
    """
    directory = archive_directory(state.directory, cluster)
    with translated(directory):
        directory.mkdir(mode=0o700, exist_ok=True)
    descriptor = lock_file(directory / "lock")
    try:
        spool = Spool(directory, repository, is_pruned=is_of_timer)
        intervals = intervals or Intervals()
        with (
            nullcontext(options)
            if isinstance(options, Members)
            else Members(options, clock, intervals, SharedSnapshot(spill)) as members,
            Sender(
                repository,
                spool,
                retry_seconds=5 * intervals.retry,
                check_seconds=intervals.batch,
                require_room=require_room,
            ) as sender,
        ):
            cutter = Cutter(
                repository,
                state,
                cluster,
                spool,
                sender,
                clock=clock,
                entropy=entropy,
                spill=spill,
                cut_bytes=intervals.batch_bytes,
                is_of_timer=is_of_timer,
            )
            yield Follower(
                members, spool, sender, cutter, make_backup, clock=clock, intervals=intervals, most_bytes=most_bytes
            )
    finally:
        if descriptor is not None:
            os.close(descriptor)
