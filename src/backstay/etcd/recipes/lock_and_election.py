"""The locks and elections of etcd's own clients. They write the same keys, so both can compete for the same lock.

Every candidate writes a key of its own below a prefix, and attaches the key to its lease. The candidate whose key has the lowest
create revision has the lock or is the leader. The others wait until all older keys are deleted.

    with Session(client, ttl_seconds=10) as session:
        lock = Candidate(session, b"migration")
        lock.enter()
        ...                     the end of the session deletes lock.key, which releases the lock
"""

import math
import time
from collections import deque
from collections.abc import Iterator
from operator import attrgetter

from backstay import errors
from backstay.etcd.client import Client
from backstay.etcd.messages.results import Header, KeyValue, RangeResult, TxnResult
from backstay.etcd.messages.transactions import Compare, Operation, SortOrder, SortTarget, prefix_end
from backstay.etcd.messages.watch import EventType, WatchBatch, WatchCompacted
from backstay.etcd.recipes.session import RETRY_SECONDS, Session
from backstay.etcd.services.watch import Watcher
from backstay.etcd.threads import Worker, pause
from backstay.text.values import Revision

Leader = tuple[Header, KeyValue | None]
"""The key of the leader at some revision; None if there is no candidate."""

_NO_LEASE = "requested lease not found"


class WaitTimeout(errors.DeadlineExceeded, TimeoutError):
    """The time that a program wanted to wait is over: for a lock, for an election, or for the next change of a watch."""


class Candidate:
    """A place in the queue below a prefix. It needs a session of its own. `revision` is 0 until its key is written."""

    def __init__(self, session: Session, name: bytes) -> None:
        self.session = session
        self.prefix = name + b"/"
        self.key = self.prefix + f"{session.lease_id & 0xFFFFFFFFFFFFFFFF:x}".encode()
        self.revision = Revision(0)
        self._name = name.decode("utf-8", "replace")

    @property
    def is_there(self) -> Compare:
        """The condition that this candidate's key still exists. After `enter`, it then has the lock or is the leader."""
        return Compare.create_revision(self.key, "=", self.revision)

    def enter(self, value: bytes = b"", *, wait_seconds: float | None = None) -> Header:
        """Write this candidate's key and wait until it is the oldest; returns the response header from that moment.

        Each step can be repeated safely, so the wait outlives failures of members. From then on, the session ends if the key is
        deleted. Raises `WaitTimeout` after `wait_seconds`, `SessionEnded`, and the errors of the client that cannot pass.
        """
        ends = math.inf if wait_seconds is None else time.monotonic() + wait_seconds
        while not self.session.is_over:
            try:
                if (header := self._advance(value, ends)) is not None:
                    Worker(self._guard, "backstay-lock")
                    return header
                why = "it is held by another client"
            except errors.BackstayError as problem:
                if _NO_LEASE in problem.why:
                    break
                if not _may_pass(problem):
                    raise
                why = str(problem)
                pause(RETRY_SECONDS)
            if time.monotonic() >= ends:
                raise WaitTimeout(
                    f"could not acquire the lock or win the election `{self._name}` within {wait_seconds:g} s",
                    why=why, next_step="try again later, or increase the timeout with `wait=`",
                )  # fmt: skip
        raise self._ended("while it was waiting for the lock or election")

    def proclaim(self, value: bytes) -> None:
        """Change the value of the leader without a new election. Raises `SessionEnded` if it is no longer the leader."""
        put = Operation.put(self.key, value, lease=self.session.lease_id)
        if not self.session.client.kv.txn((self.is_there,), (put,)).succeeded:
            self.session.end()
            raise self._ended("and is no longer the leader")

    def check(self) -> bool:
        """Whether this candidate's key exists, and the session is not lost. Asks etcd, and raises the errors of the client."""
        if self.session.is_inherited:
            return self._look_up().succeeded
        try:
            if not self.session.is_lost and not self._look_up().succeeded:
                self.session.end()
                return False
        except errors.BackstayError:
            if not self.session.is_lost:
                raise
        return not self.session.is_lost

    def _look_up(self) -> TxnResult:
        """Ask whether the key exists. Without a linearizable read in it, a member that lags would answer from its own state."""
        return self.session.client.kv.txn((self.is_there,), (Operation.range(self.key, count_only=True),))

    def _advance(self, value: bytes, ends: float) -> Header | None:
        """The header if this candidate is the oldest. Otherwise wait for the one before it, at most until the time `ends`."""
        self.revision = self.revision or self._write_key(value)
        before = Operation.range(
            self.prefix, range_end=prefix_end(self.prefix), limit=1, sort_order=SortOrder.DESCEND,
            sort_target=SortTarget.CREATE, max_create_revision=self.revision - 1,
        )  # fmt: skip
        answer = self.session.client.kv.txn((self.is_there,), (before,))
        if not answer.succeeded:
            self.session.end()
            return None
        (older,) = answer.responses
        assert isinstance(older, RangeResult)
        if older.items:
            self._wait_for_deletion(older.items[0].key, answer.header.revision, ends)
            return None
        self.session.renew_if_late()
        return None if self.session.is_lost else answer.header

    def _write_key(self, value: bytes) -> Revision:
        """Write the key, unless an attempt whose answer was lost has written it. Returns its create revision."""
        answer = self.session.client.kv.txn(
            (Compare.create_revision(self.key, "=", 0),),
            (Operation.put(self.key, value, lease=self.session.lease_id),),
            (Operation.range(self.key),),
        )
        (present,) = answer.responses
        return present.items[0].create_revision if isinstance(present, RangeResult) else answer.header.revision

    def _wait_for_deletion(self, key: bytes, revision: int, ends: float) -> None:
        """Wait until `key` is deleted after `revision`, the session is over, or the time `ends` has come."""
        watcher = self.session.watch(key, revision)
        try:
            while (left := ends - time.monotonic()) > 0:
                if (batch := watcher.poll(left)) is not None and batch.events:
                    return
        except StopIteration:
            return
        finally:
            watcher.cancel()

    def _guard(self) -> None:
        """End the session as soon as the key is deleted, for example by an administrator."""
        while not self.session.is_over:
            try:
                answer = self._look_up()
                if answer.succeeded:
                    self._wait_for_deletion(self.key, answer.header.revision, math.inf)
                else:
                    self.session.end()
            except errors.BackstayError as problem:
                if not _may_pass(problem):
                    return  # the renewals still notice the end of the lease
                pause(RETRY_SECONDS)

    def _ended(self, when: str) -> errors.BackstayError:
        return errors.SessionEnded(
            f"this client lost its lease or key {when}", where=self.key.decode("utf-8", "replace")
        )


class Leaders(Iterator[Leader]):
    """The leader of an election now, and again whenever the leader or its value changes. The iteration ends after `cancel()`.

    If etcd has compacted changes that were not read yet, the iteration continues with the present leader.
    """

    def __init__(self, client: Client, name: bytes) -> None:
        self._client, self._prefix = client, name + b"/"
        self._candidates: dict[bytes, KeyValue] = {}
        self._waiting: deque[Leader] = deque()
        self._last: Leader | None = None
        self._watcher: Watcher | None = None
        self._is_cancelled = False

    def __next__(self) -> Leader:
        while not self._waiting:
            try:
                self._read()
            except errors.BackstayError as problem:
                if self._last is None or not _may_pass(problem):
                    raise
                self._watcher = None
                pause(RETRY_SECONDS)
        return self._waiting.popleft()

    def cancel(self) -> None:
        """End the iteration. Another thread may call it."""
        self._is_cancelled = True
        if self._watcher is not None:
            self._watcher.cancel()

    def _read(self) -> None:
        if self._is_cancelled:
            raise StopIteration
        if self._watcher is not None:
            self._apply(next(self._watcher))
            return
        end = prefix_end(self._prefix)
        found = self._client.kv.range(self._prefix, range_end=end)
        self._candidates = {item.key: item for item in found.items}
        self._note(found.header)
        self._watcher = self._client.watch(
            self._prefix, range_end=end, start_revision=found.header.revision + 1, follows_progress=True
        )

    def _apply(self, batch: WatchBatch) -> None:
        for kind, item, _ in batch.events:
            if kind is EventType.DELETE:
                self._candidates.pop(item.key, None)
            else:
                self._candidates[item.key] = item
            self._note(batch.header._replace(revision=item.mod_revision))

    def _note(self, header: Header) -> None:
        leader = min(self._candidates.values(), key=attrgetter("create_revision"), default=None)
        if self._last is None or leader != self._last[1]:
            self._last = header, leader
            self._waiting.append(self._last)


def _may_pass(problem: errors.BackstayError) -> bool:
    """Whether reading again can help after this error."""
    return problem.kind.retryable or isinstance(problem, WatchCompacted)
