"""Keeps one archive up to date for as long as its process runs, or lets it catch up once.

Every hour the repository is opened again, so that the follower learns of changed credentials. The watch stands meanwhile. If
the repository cannot be opened, the follower continues with the one that is open, and the spool keeps what cannot be sent.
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
from backstay.backups.create.host_state import WriterState, lock_file
from backstay.backups.create.settings import BackupOptions, BackupSettings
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
"""Seconds until the next attempt to open the repository, if one has failed."""
_ONE_BATCH = Intervals(poll=0.02, batch=3600.0, batch_bytes=8 << 20)
"""For a follower that ends as soon as it has caught up."""


@dataclass(frozen=True, slots=True)
class ArchiveJob:
    """One cluster, and the repository for its archive. `opened` opens it, and `state_of` returns the state of this host."""

    settings: BackupSettings
    opened: Callable[[], AbstractContextManager[Repository]]
    state_of: Callable[[Repository], WriterState]
    options: ConnectionOptions
    scratch: Path
    intervals: Intervals | None = None
    state_directory: Path | None = None
    snapshot: SharedSnapshot | None = None
    """That of the other archives of this cluster."""
    retention: Policy | None = None
    """It tells how much room the scheduled backups need, which come first."""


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
    """Follow the cluster until `is_stopped`.

    `report` is called with each status, and `backed_up` with the id of each backup that was needed because the archive could not
    continue. If `began` is given, it gets the first backup of an archive instead.

    Raises the errors of opening the repository for the first time, and of the key and the state of this host.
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
    """Open the follower for one run of a timer. It takes no backups. Raises as `opened_follower` and `trusted_key` do."""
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
    """Makes and reports the backups of one archive."""

    job: ArchiveJob
    repository: Repository
    state: WriterState
    clock: Clock
    entropy: Entropy
    backed_up: Callable[[str], None]
    began: Callable[[str], None] | None

    def make_base(self, differs: str) -> None:
        """Make a backup while the follower waits for it."""
        is_first = newest_root(archive_directory(self.state.directory, self.job.settings.cluster)) is None
        made = self._make(BackupOptions(differs=differs, waits_for_archive=False))
        (self.began if is_first and self.began else self.backed_up)(made)

    def make_beside(self, follower: Follower) -> None:
        """Make a backup that takes over the batches of the running `follower`."""
        if follower.has_lost_batch():
            self.state.end_epoch()  # the lost file may be a slot of today's key, which the last backup needs too
            self.backed_up(self._make(BackupOptions(full_because="an archive file is missing from the storage")))
        else:
            self._make(BackupOptions())

    def _make(self, options: BackupOptions) -> str:
        self.repository.refresh_trust()
        trusted_key(self.repository, self.state)  # first, because reading the cluster may take minutes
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
    """Follow the cluster until `is_stopped`, or until it is time to open the repository again."""
    job, repository, state = backups.job, backups.repository, backups.state
    state.pin(repository.description.root)
    trusted_key(repository, state)
    renewal = _Renewal(job, backups.clock, is_stopped)
    keys_read = backups.clock.monotonic()

    def require_room(lineage: str) -> None:
        require_spare_room(repository, lineage, job.retention, configured=job.settings.locations)

    def is_backup_due() -> bool:
        """The archive must not run ahead of the keys, so they are read once for each batch."""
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
                # `daily.close` waits for a running backup, and meanwhile nobody would follow the cluster.
                lambda: (is_stopped() or not daily.is_working) and renewal.is_due(),
                report_status,
            )
        except errors.BackstayError as problem:
            # The follower ends with the old credentials. What it could not send stays in the spool, for the next one.
            if not errors.is_refusal(problem):
                raise


class _Renewal:
    """Decides when to open the repository again."""

    def __init__(self, job: ArchiveJob, clock: Clock, is_stopped: Callable[[], bool]) -> None:
        self._job, self._clock, self._is_stopped = job, clock, is_stopped
        self._at = clock.monotonic() + _RENEWED_AFTER

    def note_problem(self, problem: errors.BackstayError | None) -> None:
        """After a refusal, open the repository again soon: somebody may have replaced the credentials or the certificate."""
        if problem is not None and errors.is_refusal(problem):
            retry_seconds = (self._job.intervals or Intervals()).retry
            self._at = min(self._at, self._clock.monotonic() + _RETRIES_BEFORE_RENEWAL * retry_seconds)

    def is_due(self) -> bool:
        """Whether the archive is stopped, or the time has come and the repository can be opened."""
        if self._is_stopped():
            return True
        if self._clock.monotonic() < self._at:
            return False
        with contextlib.suppress(errors.BackstayError), self._job.opened():
            return True
        self._at = self._clock.monotonic() + _ASKED_AGAIN_AFTER
        return False


# --- setup ---
#
# Opens the follower of one cluster, with its spool and its sender. Only one follower of a cluster can work on a host.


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
    """The follower of `cluster`. `state` must exist. See `Follower` for `make_backup`, and `Sender` for `require_room`.

    The spool holds at most `most_bytes`. `options` may be open `Members`, whose watch then outlives this follower.

    Raises `RunAtWork` if another process follows the cluster, and the errors of the state directory.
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
