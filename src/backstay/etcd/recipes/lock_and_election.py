"""Sessions (leases that are kept alive while their owner runs), and the locks and elections of etcd's own clients.

`ctl lock` and `ctl elect` use this module, and users' programs may use it too. It writes the same keys as etcd's own clients, so
both can compete for the same lock.

Every candidate writes a key of its own below a prefix, and attaches the key to its lease. The candidate whose key has the lowest
create revision has the lock or is the leader. The others wait until all older keys are deleted.

    with Session(client, ttl_seconds=10) as session:
        with Mutex(session, b"migration") as lock:
            ...                     lock.key and lock.revision identify the lock
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack
from types import TracebackType

from backstay import errors
from backstay.etcd.client import Client
from backstay.etcd.messages.results import Header, KeyValue, RangeResult
from backstay.etcd.messages.transactions import Compare, Operation, SortOrder, SortTarget, prefix_end
from backstay.etcd.messages.watch import EventType
from backstay.runtime.closeable import Closing
from backstay.text.values import LeaseId, Revision

DEFAULT_TTL_SECONDS = 60


class Session(Closing):
    """A lease of `ttl_seconds` that a thread renews. `ended` is set when the lease no longer exists."""

    def __init__(self, client: Client, *, ttl_seconds: int = DEFAULT_TTL_SECONDS) -> None:
        self.client = client
        granted = client.lease.grant(ttl_seconds)
        self.lease_id: LeaseId = granted.lease_id
        self.ended = threading.Event()
        self._is_closing = threading.Event()
        self._interval_seconds = granted.ttl_seconds / 3
        self._renewer = threading.Thread(target=self._renew, name="backstay-session", daemon=True)
        self._renewer.start()

    def close(self) -> None:
        """Revoke the lease; this deletes every key of this session."""
        self._is_closing.set()
        self._renewer.join()
        with contextlib.suppress(errors.BackstayError):  # the lease expires by itself
            self.client.lease.revoke(self.lease_id)

    def _renew(self) -> None:
        while not self._is_closing.wait(self._interval_seconds):
            try:
                is_alive = self.client.lease.keep_alive(self.lease_id) > 0
            except errors.BackstayError as problem:
                is_alive = problem.kind.retryable  # the next renewal may succeed as long as the lease has not expired
            if not is_alive:
                self.ended.set()
                return


class Candidate:
    """A place in the queue below a prefix. Before `enter` and after `leave`, `key` is empty and `revision` is 0.

    With `wait_seconds`, `enter` raises `DEADLINE_EXCEEDED` after that time.
    """

    def __init__(self, session: Session, name: bytes, *, wait_seconds: float | None = None) -> None:
        self.session = session
        self._wait_seconds = wait_seconds
        self.prefix = name + b"/"
        self.key = b""
        self.revision = Revision(0)

    def enter(self, value: bytes = b"") -> Header:
        """Write this candidate's key and wait until it is the oldest; returns the response header from that moment."""
        kv = self.session.client.kv
        self.key = self.prefix + f"{self.session.lease_id & 0xFFFFFFFFFFFFFFFF:x}".encode()
        answer = kv.txn(
            (Compare.create_revision(self.key, "=", 0),),
            (Operation.put(self.key, value, lease=self.session.lease_id),),
            (Operation.range(self.key),),
        )
        self.revision = answer.header.revision
        if not answer.succeeded:  # this session is already in the queue
            (present,) = answer.responses
            assert isinstance(present, RangeResult)
            self.revision = present.items[0].create_revision
        header = answer.header
        ends = None if self._wait_seconds is None else time.monotonic() + self._wait_seconds
        while (older := self._newest_before()) is not None:
            self._wait_for_deletion(older, ends)
        own = kv.range(self.key)
        if not own.items:
            raise errors.SESSION_ENDED.error(
                "the lease of this client expired while the client waited for the lock or the election",
                where=self.key.decode("utf-8", "replace"),
            )
        return own.header if self.revision != header.revision else header

    def leave(self) -> None:
        """Delete this candidate's key, unless the key was deleted and created again in the meantime."""
        if not self.key:
            return
        condition = Compare.create_revision(self.key, "=", self.revision)
        self.session.client.kv.txn((condition,), (Operation.delete_range(self.key),))
        self.key, self.revision = b"", Revision(0)

    def _newest_before(self) -> RangeResult | None:
        found = self.session.client.kv.range(
            self.prefix,
            range_end=prefix_end(self.prefix),
            limit=1,
            sort_order=SortOrder.DESCEND,
            sort_target=SortTarget.CREATE,
            max_create_revision=self.revision - 1,
        )
        return found if found.items else None

    def _wait_for_deletion(self, older: RangeResult, ends: float | None) -> None:
        """Wait until the older key is deleted. Raises `DEADLINE_EXCEEDED` at the time `ends`."""
        with ExitStack() as opened:
            watcher = opened.enter_context(
                self.session.client.watch(older.items[0].key, start_revision=older.header.revision)
            )
            if ends is not None:
                timer = threading.Timer(max(0.0, ends - time.monotonic()), watcher.cancel)
                opened.callback(timer.cancel)
                timer.start()
            for batch in watcher:
                if any(event.type is EventType.DELETE for event in batch.events):
                    return
        raise errors.DEADLINE_EXCEEDED.error(
            f"another client still holds the lock `{self.prefix[:-1].decode('utf-8', 'replace')}`",
            next_step="try again later, or wait longer: `lock(NAME, wait=...)`",
        )


class Mutex(Candidate):
    """A named lock, which is held inside a `with` block."""

    def __enter__(self) -> Mutex:
        try:
            self.enter()
        except BaseException:
            self.leave()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.leave()


def leaders(client: Client, name: bytes) -> Iterator[tuple[Header, KeyValue]]:
    """Every leader of an election with each of its proclamations, as they happen; waits if there is no leader."""
    prefix = name + b"/"
    while True:
        found = client.kv.range(
            prefix,
            range_end=prefix_end(prefix),
            limit=1,
            sort_order=SortOrder.ASCEND,
            sort_target=SortTarget.CREATE,
        )
        header, leader = (
            (found.header, found.items[0]) if found.items else _next_candidate(client, prefix, found.header)
        )
        yield header, leader
        yield from _proclamations(client, leader.key, Revision(header.revision + 1))


def _next_candidate(client: Client, prefix: bytes, seen: Header) -> tuple[Header, KeyValue]:
    with client.watch(prefix, range_end=prefix_end(prefix), start_revision=seen.revision) as watcher:
        for batch in watcher:
            for event in batch.events:
                if event.type is EventType.PUT:
                    return batch.header._replace(revision=event.item.mod_revision), event.item
    raise errors.STREAM_BROKEN.error(
        f"etcd closed the watch of the election `{prefix[:-1].decode('utf-8', 'replace')}`"
    )


def _proclamations(client: Client, key: bytes, start: Revision) -> Iterator[tuple[Header, KeyValue]]:
    """The values that the leader writes, until its key is deleted."""
    with client.watch(key, start_revision=start) as watcher:
        for batch in watcher:
            for event in batch.events:
                if event.type is EventType.DELETE:
                    return
                yield batch.header, event.item
