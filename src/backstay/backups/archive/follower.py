"""The follower: it watches etcd, and writes the changes as a batch every eight seconds.

    start   find the last backup of this host, and the batches after it         -> read, or base if there is no backup
    base    make a backup, from which the archive can continue                  -> start
    read    take the changes of a second from the watch                         -> read, cut, or base
    cut     write a batch to the spool; `uploader` copies it to the repository   -> read

Changes that are not in a batch yet are only in memory. After a crash, the follower reads them from etcd again. The
follower never writes to etcd, compacts it, or creates a lease.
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
"""After this many failures at one revision, a new backup is made. Every later attempt would fail in the same way."""
_UNREADABLE = (errors.EventsWrong, errors.MemberLags, errors.RequestRefused)
"""etcd answers, but does not send the next changes."""
_WITHOUT_SNAPSHOT = (
    errors.EndpointUnreachable,
    errors.NoHealthyEndpoint,
    errors.StorageUnreachable,
    errors.StorageAbsent,
)
"""A backup that fails like this has put no load on etcd, so the pause after it does not grow."""


class State(Enum):
    """The states of the follower."""

    STARTING = "starting"
    BACKING_UP = "backing up"
    FOLLOWING = "following"


@dataclass(frozen=True, slots=True)
class FollowerStatus:
    """The progress of the follower. It has read every change up to the time `known`, but may not have stored them all yet."""

    state: State
    revision: int
    """The newest revision that is known."""
    stored: int
    """The newest revision that the repository has."""
    known: datetime | None
    until: datetime | None
    """The repository has every change up to this second."""
    waiting: int
    waiting_bytes: int
    problem: errors.BackstayError | None
    resent: int = 0
    """How many files the storage had lost or cut short, and has got again from this follower."""
    batches: int = 0
    """How many batches follow the last backup."""


class Follower:
    """Follows one cluster for one repository.

    `make_backup` backs up the cluster to that repository. Its argument is the reason why the backup must begin a new lineage; it
    is empty if the backup continues the last one.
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
        """Gets the records of each step, in etcd's order."""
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
        """The present progress."""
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
        """Whether the storage has lost a batch after the last backup, and does not take it again."""
        tail, lost = self._tail, {(entry.lineage, entry.root) for entry in self._sender.given_up()}
        return tail is not None and (tail.root.lineage, tail.root.sequence) in lost

    def wants_backup(self) -> bool:
        """Whether a backup should be made while the follower goes on. Another thread may call this."""
        tail = self._tail
        if tail is None or not (
            tail.batches * self._intervals.batch >= self._intervals.own_backup_after or self.has_lost_batch()
        ):
            return False
        return not self._cutter.has_newer_root(tail)

    def run(self, is_over: Callable[[], bool], report: Callable[[FollowerStatus], None] = lambda _: None) -> None:
        """Follow the cluster until `is_over` returns true. It is called before each step.

        `report` is called with the status after each step. After an error of etcd or of the storage, the step is repeated, and the
        status has the error until changes can be read again. Raises `WriterRevoked`.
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
        """Store the changes up to now, or as many as can be read within `seconds`. Without a change, no batch is written.

        Each of the `attempts` asks another member. This makes no backup, but raises `HistoryEndsError` if one is needed.
        """
        self._tail = self._resume()
        if sum(entry.size for entry in self._sender.waiting()) > self._intervals.batch_bytes:
            return  # the repository takes nothing, and the spool must not grow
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
        """Check that etcd continues the archive of this host, without archiving new changes.

        Raises `HistoryEndsError` as `catch_up` does, and the errors of etcd. `MemberLags` means that `seconds` did not suffice.
        """
        self._members.require_continued(self._resume().end, seconds)

    def _resume(self) -> Tail:
        """Upload the batches of earlier runs, and return the tail after them. Raises `HistoryEndsError`."""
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
        with suppress(errors.BackstayError):  # the sender repeats the check before it uploads a batch
            self._sender.check_chain(tail.root.lineage, tail.root.sequence, tail.batches, tail.before)

    def _is_forked(self, tail: Tail) -> bool:
        return self._sender.is_refused(tail.root.lineage, tail.root.sequence)

    def _require_no_fork(self, tail: Tail) -> None:
        if self._is_forked(tail):
            raise ForkError

    def _send(self, tail: Tail) -> None:
        """Wait a few seconds for the batches to be sent."""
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
            # Old batches normally go after the next one is written. If they have taken its room, that would never happen.
            self._cutter.forget_overtaken(self._tail)
            raise
        except HistoryEndsError as problem:
            ended, self._tail = self._tail, None
            self._cutter.cut(ended)
            if not self._cutter.has_newer_root(ended):  # another process may have made a backup since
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
        """Read the changes of a second, and write a batch if it is time for that."""
        self._state, intervals = State.FOLLOWING, self._intervals
        self._cut_if_due(tail)  # before more is read: on a full disk, this fails, and the tail must not grow in memory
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
        self._problem = None  # only now, because a step that leads to the same problem again may succeed too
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
        """Whether the follower must wait for the sender. Raises `HistoryEndsError` if the repository takes nothing."""
        if sum(entry.size for entry in self._sender.waiting()) <= self._most_bytes:
            return False
        since = self._sender.failing_since
        if since is None or time.monotonic() - since < self._intervals.between_backups:
            return True
        # Delete all batches in the spool: one long gap is clearer than many short ones.
        self._cutter.cut(tail)
        self._spool.remove(self._spool.entries()[::-1])
        raise HistoryEndsError(
            f"the upload backlog exceeded {self._most_bytes >> 20} MiB, so backstay discarded the pending changes"
        )
