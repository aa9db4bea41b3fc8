"""Distributed locks and leader elections. They use the same keys as etcd's own clients, so both can compete for the
same lock.

Each candidate writes its own key under a shared prefix and attaches it to its lease. The candidate whose key has the
lowest create revision holds the lock or is the leader. The others wait until all older keys have been deleted.

    with Session(client, ttl_seconds=10) as session:
        lock = Candidate(session, b"migration")
        lock.enter()
        ...                     closing the session deletes lock.key, which releases the lock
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
"""A response header and the leader's key at that revision. The key is `None` if there are no candidates."""

_NO_LEASE = "requested lease not found"


class WaitTimeout(errors.DeadlineExceeded, TimeoutError):
    """The application's timeout expired while waiting for a lock, an election or the next watch event."""


class Candidate:
    """A contender for a lock or election. Each candidate needs its own session. `revision` is 0 until its key has been written."""

    def __init__(self, session: Session, name: bytes) -> None:
        self.session = session
        self.prefix = name + b"/"
        self.key = self.prefix + f"{session.lease_id & 0xFFFFFFFFFFFFFFFF:x}".encode()
        self.revision = Revision(0)
        self._name = name.decode("utf-8", "replace")

    @property
    def is_there(self) -> Compare:
        """A transaction condition that is true while this candidate's key exists. After `enter`, it shows that the
        candidate still holds the lock or is the leader.
        """
        return Compare.create_revision(self.key, "=", self.revision)

    def enter(self, value: bytes = b"", *, wait_seconds: float | None = None) -> Header:
        """Acquire the lock or win the election, by writing this candidate's key and waiting until it is the oldest.
        Return the response header at that point.

        Every step is idempotent, so the wait survives member failures. If the key is deleted after the lock has been
        acquired, the session is terminated.

        Raises `WaitTimeout` after `wait_seconds`, `SessionEnded` if the session ends, or any non-retryable client
        error.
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
        """Update the leader's value without a new election. Raises `SessionEnded` if this candidate is no longer the leader."""
        put = Operation.put(self.key, value, lease=self.session.lease_id)
        if not self.session.client.kv.txn((self.is_there,), (put,)).succeeded:
            self.session.end()
            raise self._ended("and is no longer the leader")

    def check(self) -> bool:
        """Check with etcd that this candidate's key still exists and the session has not been lost. May raise client errors."""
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
        """Check whether the candidate's key exists. The transaction includes a linearizable read so that a lagging
        member cannot return a stale result.
        """
        return self.session.client.kv.txn((self.is_there,), (Operation.range(self.key, count_only=True),))

    def _advance(self, value: bytes, ends: float) -> Header | None:
        """Make one attempt to acquire the lock or win the election. Return the response header on success, or `None`
        otherwise.

        If another candidate is ahead in the queue, wait until its key is deleted or the deadline `ends` has passed
        before returning.
        """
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
        """Write the candidate's key and return its create revision. The key may already exist if the response to an
        earlier attempt was lost.
        """
        answer = self.session.client.kv.txn(
            (Compare.create_revision(self.key, "=", 0),),
            (Operation.put(self.key, value, lease=self.session.lease_id),),
            (Operation.range(self.key),),
        )
        (present,) = answer.responses
        return present.items[0].create_revision if isinstance(present, RangeResult) else answer.header.revision

    def _wait_for_deletion(self, key: bytes, revision: int, ends: float) -> None:
        """Wait until `key` is deleted at a revision after `revision`. Stop waiting if the session ends or the monotonic
        clock reaches the deadline `ends`.
        """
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
        """Terminate the session as soon as the candidate's key is deleted, for example by an administrator."""
        while not self.session.is_over:
            try:
                answer = self._look_up()
                if answer.succeeded:
                    self._wait_for_deletion(self.key, answer.header.revision, math.inf)
                else:
                    self.session.end()
            except errors.BackstayError as problem:
                if not _may_pass(problem):
                    return  # Lease renewal will still detect that the lease has expired.
                pause(RETRY_SECONDS)

    def _ended(self, when: str) -> errors.BackstayError:
        return errors.SessionEnded(
            f"this client lost its lease or key {when}", where=self.key.decode("utf-8", "replace")
        )


class Leaders(Iterator[Leader]):
    """An iterator that yields the current leader of an election, and then each change of the leader or its value, until
    `cancel()` is called.

    If unread changes have been compacted, iteration resumes with the current leader.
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
        """Stop the iteration. Safe to call from another thread."""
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
    """Check whether retrying the read might succeed after `problem`."""
    return problem.kind.retryable or isinstance(problem, WatchCompacted)
