"""The follower: it reads new changes from etcd every two seconds, and writes them as a batch every eight seconds.

    start   find the last backup of this host, and the batches after it         -> look, or base if there is no backup
    base    make a backup, from which the archive can continue                  -> start
    look    read the new changes, and check that they continue the known ones   -> look, cut, or base
    cut     write a batch to the spool; `sending` copies it to the repository   -> look

Changes that are not in a batch yet are only in memory. After a crash, the follower reads them from etcd again. The
follower never writes to etcd, compacts it, or creates a lease.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime
from enum import Enum

from backstay import errors
from backstay.clock import Clock
from backstay.jobs.archive.looking import HistoryEndsError, OtherHistoryError
from backstay.jobs.archive.members import Members
from backstay.jobs.archive.sending import Sender
from backstay.jobs.archive.spool import MOST_BYTES, Spool
from backstay.jobs.archive.store_keys import KeyCheck
from backstay.jobs.archive.tail import Cutter, Tail
from backstay.quick_dataclass import dataclass

_MOST_WRONG = 3
"""After this many wrong answers in a row, a new backup is made."""


class State(Enum):
    """The states of the follower."""

    STARTING = "starting"
    BACKING_UP = "backing up"
    FOLLOWING = "following"


@dataclass(frozen=True, slots=True)
class Pace:
    """The pauses of the follower, in seconds.

    `ask` is the pause between two requests for the newest revision, `look` between two readings of changes, `cut` between two
    batches, `retry` before a failed step is repeated, and `back_up` between two backups, each of which reads the whole cluster.
    A batch that has `cut_bytes` is written at once. After `renew`, the archive makes a backup if nobody else has made one.
    """

    ask: float = 1.0
    look: float = 2.0
    cut: float = 8.0
    retry: float = 1.0
    back_up: float = 60.0
    renew: float = 86_400.0
    cut_bytes: int = 4 << 20

    def faster(self, times: float) -> Pace:
        """This pace, with all pauses divided by `times`."""
        return Pace(
            self.ask / times,
            self.look / times,
            self.cut / times,
            self.retry / times,
            self.back_up / times,
            self.renew / times,
            self.cut_bytes,
        )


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
        pace: Pace | None = None,
        most_bytes: int = MOST_BYTES,
    ) -> None:
        self._members, self._spool, self._sender, self._cutter = members, spool, sender, cutter
        self._make_backup, self._clock, self._pace, self._most_bytes = make_backup, clock, pace or Pace(), most_bytes
        self._keys = KeyCheck(members.value_at)
        self._tail: Tail | None = None
        self._state = State.STARTING
        self._problem: errors.BackstayError | None = None
        self._looked_at = self._cut_at = clock.monotonic()
        self._backed_up_at = float("-inf")
        self._wrong = self._stored = 0
        self._until: datetime | None = None

    @property
    def status(self) -> FollowerStatus:
        """The present progress."""
        waiting = self._sender.waiting()
        if not waiting:
            self._stored, self._until = self._cutter.last_revision, self._cutter.last_second
        return FollowerStatus(
            self._state,
            0 if self._tail is None else self._tail.end.revision,
            self._stored,
            None if self._tail is None else self._tail.known,
            self._until,
            len(waiting),
            sum(each.size for each in waiting),
            self._problem or self._sender.problem,
        )

    def run(self, is_over: Callable[[], bool], report: Callable[[FollowerStatus], None] = lambda _: None) -> None:
        """Follow the cluster until `is_over` returns true. It is called before each step.

        `report` is called with the status after each step. After an error of etcd or of the storage, the step is repeated, and the
        status has the error until changes can be read again.
        """
        while not is_over():
            try:
                self._step()
            except errors.BackstayError as problem:
                self._problem = problem
                self._wrong += problem.kind is errors.EVENTS_WRONG
                self._members.use_next()
                self._clock.sleep(self._pace.retry)
            report(self.status)
        if self._tail is not None:
            self._cutter.cut(self._tail)
            self._sender.finish()
            report(self.status)

    def _step(self) -> None:
        if self._tail is None:
            self._tail = self._start()
            return
        try:
            if self._wrong >= _MOST_WRONG:
                self._wrong = 0
                raise HistoryEndsError("several times, etcd left out changes or sent changes twice")
            self._follow(self._tail)
        except HistoryEndsError as problem:
            ended, self._tail = self._tail, None
            self._cutter.cut(ended)
            if not self._cutter.has_newer_root(ended):  # another process may have made a backup since
                self._back_up(str(problem), is_other=isinstance(problem, OtherHistoryError))

    def _start(self) -> Tail | None:
        self._state = State.STARTING
        tail = self._cutter.last()
        if tail is None:
            self._back_up("this host has not made a backup yet")
        return tail

    def _back_up(self, reason: str, *, is_other: bool = False) -> None:
        self._state = State.BACKING_UP
        now = self._clock.monotonic()
        if now - self._backed_up_at < self._pace.back_up:
            raise errors.ARCHIVE_STOPPED.error(
                "the archive of changes has stopped, and continues after the next backup, which backstay makes itself",
                why=reason,
            )
        self._backed_up_at = now
        self._make_backup(reason if is_other else "")

    def _follow(self, tail: Tail) -> None:
        """Ask for the newest revision. If it is time for that, also read the changes and write a batch."""
        self._state = State.FOLLOWING
        pace, now = self._pace, self._clock.monotonic()
        newest = self._members.newest_revision()
        tail.ask(self._clock.now(), newest)
        if tail.size >= pace.cut_bytes:
            self._cut(tail)  # before more is read: on a full disk, this fails, and the tail must not grow in memory
        if now - self._looked_at >= pace.look:
            records = self._members.look(tail.end, newest)
            self._keys.require_named(records, tail.root)
            tail.add(records, self._members.granted_seconds)
            self._problem, self._wrong = (
                None,
                0,
            )  # only now, because a step that leads to the same problem again may succeed too
            self._looked_at = now
            self._tail = tail = self._cutter.rebased(tail)
        if now - self._cut_at >= pace.cut or tail.size >= pace.cut_bytes:
            self._cut(tail)
        self._clock.sleep(pace.ask - self._clock.now().timestamp() % pace.ask)

    def _cut(self, tail: Tail) -> None:
        self._cutter.cut(tail)
        self._cut_at = self._clock.monotonic()
        self._sender.wake()
        if sum(each.size for each in self._sender.waiting()) > self._most_bytes:
            # Delete all batches in the spool: one long gap is clearer than many short ones.
            self._spool.remove([each.name for each in self._spool.stored()])
            raise HistoryEndsError(
                f"more than {self._most_bytes >> 20} MiB of changes were waiting to be sent to the repository, so "
                "backstay deleted these changes"
            )
