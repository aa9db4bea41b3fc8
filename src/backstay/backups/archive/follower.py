"""The archive follower, which watches etcd and writes the changes as a batch every eight seconds.

    step   action                                                  next step
    start  find this host's last backup and the batches after it   read, or base if there is no backup
    base   take a backup from which archiving can continue         start
    read   read one second of changes from the watch               read, cut or base
    cut    write a batch to the spool for `uploader` to upload     read

Changes are held only in memory until they are written to a batch, and are read from etcd again after a crash. The
follower never writes to etcd, compacts it or creates a lease.
"""

import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from enum import Enum

from backstay import errors
from backstay.backups.archive.batch_writer import Cutter, Tail
from backstay.backups.archive.continuity import ForkError, HistoryEndsError, OtherHistoryError
from backstay.backups.archive.intervals import Intervals
from backstay.backups.archive.member_reader import Members
from backstay.backups.archive.spool import MOST_BYTES, Spool
from backstay.backups.archive.store_keys import KeyCheck
from backstay.backups.archive.uploader import Sender
from backstay.repository.records import StoredRecord
from backstay.runtime.clock import Clock

__all__ = ["Follower", "FollowerStatus", "Intervals", "State"]

_MOST_FAILED_READS = 3
"""The number of failed reads at the same revision after which a new backup is taken, since further attempts would fail
in the same way.
"""
_UNREADABLE = (errors.EventsWrong, errors.MemberLags, errors.RequestRefused)
"""Errors that indicate that etcd is reachable but is not delivering the next changes."""
_WITHOUT_SNAPSHOT = (
    errors.EndpointUnreachable,
    errors.NoHealthyEndpoint,
    errors.StorageUnreachable,
    errors.StorageAbsent,
)
"""Backup errors that normally occur before any load is put on etcd and so do not increase the retry backoff."""


class State(Enum):
    """The states of the archive follower."""

    STARTING = "starting"
    BACKING_UP = "backing up"
    FOLLOWING = "following"


@dataclass(frozen=True, slots=True)
class FollowerStatus:
    """The progress of continuous archiving. `known` is the time up to which every change has been read from etcd. Some
    of those changes may not have been stored yet.
    """

    state: State
    revision: int
    """The newest revision that has been read from etcd."""
    stored: int
    """The newest revision that has been stored in the repository."""
    known: datetime | None
    until: datetime | None
    """The time up to which the repository contains every change."""
    waiting: int
    waiting_bytes: int
    problem: errors.BackstayError | None
    resent: int = 0
    """The number of files that the archiver had to upload again because the storage had lost or truncated them."""
    batches: int = 0
    """The number of archive batches since the last backup."""


class Follower:
    """A worker that follows the changes in one cluster and archives them to one repository.

    It calls `make_backup` to back up the cluster to that repository. The argument is the reason for starting a new
    chain of backups (a lineage), or an empty string to continue the current chain.
    """

    def __init__(
        self,
        members: Members,
        spool: Spool,
        sender: Sender,
        cutter: Cutter,
        make_backup: Callable[[str], None],
        *,
        clock: Clock,
        intervals: Intervals | None = None,
        most_bytes: int = MOST_BYTES,
    ) -> None:
        self._members, self._spool, self._sender, self._cutter = members, spool, sender, cutter
        self._make_backup, self._clock, self._intervals, self._most_bytes = (
            make_backup,
            clock,
            intervals or Intervals(),
            most_bytes,
        )
        self.pass_on: Callable[[Sequence[StoredRecord]], None] = lambda _: None
        """A callback that receives the key-value records read in each step, in revision order."""
        self._keys = KeyCheck(members.value_at)
        self._tail: Tail | None = None
        self._state = State.STARTING
        self._problem: errors.BackstayError | None = None
        self._cut_at = clock.monotonic()
        self._next_backup_at = float("-inf")
        self._wasted_backups = 0
        self._backup_failure = ""
        self._failed_reads = self._stored = 0
        self._until: datetime | None = None

    @property
    def status(self) -> FollowerStatus:
        """The follower's current progress."""
        waiting, unsent = self._sender.waiting(), self._sender.problem
        if not waiting and unsent is None and self._tail is not None and not self._is_forked(self._tail):
            self._stored, self._until = self._cutter.last_revision, self._cutter.last_second
        return FollowerStatus(
            self._state,
            0 if self._tail is None else self._tail.end.revision,
            self._stored,
            None if self._tail is None else self._tail.known,
            self._until,
            len(waiting),
            sum(entry.size for entry in waiting),
            self._problem or unsent,
            self._sender.resent,
            0 if self._tail is None else self._tail.batches,
        )

    def has_lost_batch(self) -> bool:
        """Check whether the storage has lost an archive batch since the last backup and uploading it again has failed."""
        tail, lost = self._tail, {(entry.lineage, entry.root) for entry in self._sender.given_up()}
        return tail is not None and (tail.root.lineage, tail.root.sequence) in lost

    def wants_backup(self) -> bool:
        """Check whether a background backup is needed while archiving continues. Safe to call from another thread."""
        tail = self._tail
        if tail is None or not (
            tail.batches * self._intervals.batch >= self._intervals.own_backup_after or self.has_lost_batch()
        ):
            return False
        return not self._cutter.has_newer_root(tail)

    def run(self, is_over: Callable[[], bool], report: Callable[[FollowerStatus], None] = lambda _: None) -> None:
        """Archive changes until `is_over` returns true. `is_over` is checked before each step, and `report` is called
        with the status after each step.

        A step that fails with an etcd or storage error is retried, and the status includes the error until changes can
        be read again. Raises `WriterRevoked` if this host's signing key has been revoked.
        """
        while not is_over():
            try:
                self._step()
            except errors.WriterRevoked:
                raise
            except errors.BackstayError as problem:
                self._problem = problem
                self._failed_reads += isinstance(problem, _UNREADABLE)
                self._clock.sleep(self._intervals.retry)
            report(self.status)
        if self._tail is not None:
            self._cutter.cut(self._tail)
            self._send(self._tail)
            report(self.status)

    def catch_up(self, seconds: float, *, attempts: int, prunes: bool) -> None:
        """Archive all changes up to now, or as many as can be read within `seconds`. No batch is written if nothing has
        changed, or if too much data is still waiting to be uploaded.

        A failed read is normally retried on the next member. This method never takes a backup: if archiving cannot
        continue without one, it raises `HistoryEndsError`.
        """
        self._tail = self._resume()
        if sum(entry.size for entry in self._sender.waiting()) > self._intervals.batch_bytes:
            return  # Uploads are not getting through, so do not let the spool grow.
        deadline = self._clock.monotonic() + seconds
        try:
            while self._tail.known is None and attempts and self._clock.monotonic() < deadline:
                try:
                    self._follow(self._tail)
                except errors.BackstayError as problem:
                    self._problem = problem
                    attempts -= 1
        finally:
            if self._tail.records:
                del self._tail.seconds[:-1]
                self._cutter.cut(self._tail)
            self._send(self._tail)
        self._require_no_fork(self._tail)
        if prunes:
            self._cutter.prune(self._tail)

    def check_history(self, seconds: float) -> None:
        """Check that etcd's revision history continues from the end of this host's change archive. No new changes are
        archived.

        Raises `HistoryEndsError` if a new backup is needed, and `MemberLags` if the check takes longer than `seconds`.
        etcd errors are propagated.
        """
        self._members.require_continued(self._resume().end, seconds)

    def _resume(self) -> Tail:
        """Upload the archive batches left by earlier runs. Return the `Tail`, which buffers the records that follow the
        last batch. Raises `HistoryEndsError` if archiving cannot continue.
        """
        tail = self._cutter.last()
        if tail is None:
            raise HistoryEndsError("this host has not taken a backup yet")
        self._send(tail)
        self._check_chain(tail)
        self._require_no_fork(tail)
        return tail

    def _check_chain(self, tail: Tail) -> None:
        if self._is_forked(tail):
            return
        with suppress(errors.BackstayError):  # The uploader repeats this check before it uploads a batch.
            self._sender.check_chain(tail.root.lineage, tail.root.sequence, tail.batches, tail.before)

    def _is_forked(self, tail: Tail) -> bool:
        return self._sender.is_refused(tail.root.lineage, tail.root.sequence)

    def _require_no_fork(self, tail: Tail) -> None:
        if self._is_forked(tail):
            raise ForkError

    def _send(self, tail: Tail) -> None:
        """Wait a few seconds for the pending batches to be uploaded."""
        self._sender.finish()
        if self._sender.held is not None:
            self._cutter.follow_trust(tail)
            self._sender.finish()

    def _step(self) -> None:
        self._cutter.follow_trust(self._tail)
        if self._tail is None:
            self._tail = self._start()
            return
        try:
            self._require_no_fork(self._tail)
            if self._failed_reads >= _MOST_FAILED_READS:
                self._failed_reads = 0
                raise HistoryEndsError(
                    f"the changes after revision {self._tail.end.revision} cannot be read: {self._problem}"
                )
            self._follow(self._tail)
        except errors.TargetFull:
            # Old batches are normally removed after the next one is written. If they have filled the disk, that would
            # never happen, so remove them now.
            self._cutter.forget_overtaken(self._tail)
            raise
        except HistoryEndsError as problem:
            ended, self._tail = self._tail, None
            self._cutter.cut(ended)
            if not self._cutter.has_newer_root(ended):  # Another process may have taken a backup in the meantime.
                self._back_up(str(problem), is_other=isinstance(problem, OtherHistoryError))

    def _start(self) -> Tail | None:
        self._state = State.STARTING
        tail = self._cutter.last()
        if tail is None:
            self._back_up("this host has not taken a backup yet")
        else:
            self._check_chain(tail)
        return tail

    def _back_up(self, reason: str, *, is_other: bool = False) -> None:
        self._state = State.BACKING_UP
        now = self._clock.monotonic()
        if now < self._next_backup_at:
            raise errors.ArchiveStopped(
                "continuous archiving has stopped and will resume after the next backup, which backstay takes automatically",
                why=self._backup_failure or reason,
            )
        self._next_backup_at = now + self._intervals.between_backups
        self._members.watch_from_now()
        try:
            self._make_backup(reason if is_other else "")
        except errors.BackstayError as problem:
            self._backup_failure = f"the last attempt failed: {problem}"
            if not isinstance(problem, _WITHOUT_SNAPSHOT):
                self._wasted_backups += 1
                self._next_backup_at = self._clock.monotonic() + self._intervals.pause_after(self._wasted_backups)
            raise

    def _follow(self, tail: Tail) -> None:
        """Read up to one second of changes, and write an archive batch if one is due."""
        self._state, intervals = State.FOLLOWING, self._intervals
        # Write before reading more, so that a full disk raises an error here instead of letting the in-memory buffer
        # grow.
        self._cut_if_due(tail)
        if self._is_spool_full(tail):
            self._clock.sleep(intervals.poll)
            return
        changes = self._members.read(
            tail.end, min(intervals.poll, self._cut_at + intervals.batch - self._clock.monotonic())
        )
        if changes is None:
            return
        self._keys.require_named(changes.records, tail.root)
        self.pass_on(changes.records)
        tail.add(changes.records, changes.seconds, self._members.granted_seconds)
        self._tail = tail = self._cutter.rebased(tail)
        self._cut_if_due(tail)
        # Clear the error only after a complete read, because other steps can succeed while the problem persists.
        self._problem = None
        self._wasted_backups = 0
        self._backup_failure = ""
        if changes.records:
            self._failed_reads = 0

    def _cut_if_due(self, tail: Tail) -> None:
        now = self._clock.monotonic()
        if now - self._cut_at >= self._intervals.batch or tail.size >= self._intervals.batch_bytes:
            self._cutter.cut(tail)
            self._cut_at = now

    def _is_spool_full(self, tail: Tail) -> bool:
        """Check whether the spool is full, so that the follower must wait for uploads. If uploads keep failing, discard
        the spool and raise `HistoryEndsError`.
        """
        if sum(entry.size for entry in self._sender.waiting()) <= self._most_bytes:
            return False
        since = self._sender.failing_since
        if since is None or time.monotonic() - since < self._intervals.between_backups:
            return True
        # Discard all spooled batches, because one long gap in the archive is easier to understand than many short ones.
        self._cutter.cut(tail)
        self._spool.remove(self._spool.entries()[::-1])
        raise HistoryEndsError(
            f"the upload backlog exceeded {self._most_bytes >> 20} MiB, so backstay discarded the pending changes"
        )
