"""A session: a lease that is renewed while a `with` block runs, and the notice that it is lost.

etcd counts a lease's time from the moment when it receives a renewal, which is after the client has sent it. So a client that
counts from the sending learns of a loss before etcd can give the lease's locks to others.
"""

import math
import os
import time
from collections.abc import Callable
from functools import partial
from types import TracebackType

from backstay import errors
from backstay.etcd.client import Client
from backstay.etcd.services.watch import Watcher
from backstay.etcd.threads import Event, Worker, call_back, pause
from backstay.text.values import LeaseId

DEFAULT_TTL_SECONDS = 60
RETRY_SECONDS = 0.1
"""The pause before a failed request of a session is repeated."""

_SAFE_SHARE = 0.9
"""The share of its TTL for which a lease counts as safe. The rest is for telling the program, and for clocks that drift."""
_SHORTEST_ATTEMPT_SECONDS = 0.5


class Session:
    """A lease of `ttl_seconds`. The `with` block grants it, renews it, and revokes it at the end, which deletes its keys.

    If no renewal succeeds in time, the lease counts as lost. The renewals still go on until etcd says that it has ended: etcd
    gives every lease its full time after an outage, and a program that ignores the loss is safer with its locks than without.
    """

    def __init__(self, client: Client, *, ttl_seconds: int = DEFAULT_TTL_SECONDS) -> None:
        self.client = client
        self._lease_id: LeaseId | None = None
        self.ended = Event()
        """Set when it is certain that the lease, or the key for which it was granted, no longer exists."""
        self._ttl_seconds = ttl_seconds
        self._process = os.getpid()
        self._safe_until = math.inf
        self._was_late = False
        self._is_closed = False
        self._is_over = Event()
        """Set when the session has ended or is closed."""
        self._watchers: set[Watcher] = set()
        self._renewer: Worker | None = None

    def __enter__(self) -> Session:
        self.begin()
        return self

    def begin(self) -> None:
        """Grant the lease, and renew it until `close`."""
        asked_at = time.monotonic()
        granted = self.client.lease.grant(self._ttl_seconds)
        self._lease_id, self._ttl_seconds = granted.lease_id, granted.ttl_seconds
        self._extend(asked_at)
        self._renewer = Worker(self._keep, "backstay-session")

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Revoke the lease. If etcd does not answer, the attempts go on in the background.

        In a forked child, this does nothing: the lease belongs to the parent.
        """
        if self.is_inherited or self._renewer is None:
            return
        self._was_late, self._is_closed = self.is_lost, True
        self._stop_waiting()
        options = self.client.options
        seconds = options.command_timeout_seconds * min(len(options.endpoints), 2)
        self._renewer.wait(seconds)
        if self._renewer.was_cancelled:  # `asyncio.run` cancels all tasks at its end
            self._revoke(seconds)

    @property
    def lease_id(self) -> LeaseId:
        """The id that etcd gave the lease. Raises `Usage` before that: with the id 0, a key would never expire."""
        if self._lease_id is None:
            raise errors.Usage("the lease has not been granted yet", next_step="use the lease inside its `with` block")
        return self._lease_id

    @property
    def is_inherited(self) -> bool:
        """Whether this is a forked child, which does not see its parent's renewals."""
        return self._process != os.getpid()

    @property
    def is_lost(self) -> bool:
        """Whether the lease has ended, or may have ended because no renewal succeeded in time. Once true, it stays true."""
        return self._was_late or self.ended.is_set() or (not self._is_closed and time.monotonic() >= self._safe_until)

    @property
    def is_over(self) -> bool:
        """Whether the session has certainly ended, or is closed."""
        return self._is_over.is_set()

    @property
    def is_known_to_be_gone(self) -> bool:
        """Whether the session is lost or over, so that nobody need ask etcd."""
        return self.is_over or (self.is_lost and not self.is_inherited)

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until the lease is lost, for at most `timeout` seconds or until the end of the block. Returns `is_lost`."""
        ends = math.inf if timeout is None else time.monotonic() + timeout
        while not self.is_lost and not self.is_over and (now := time.monotonic()) < ends:
            self._is_over.wait(min(ends, self._safe_until) - now)
        return self.is_lost

    def on_lost(self, callback: Callable[[], object]) -> None:
        """Call `callback` once, on another thread, if the lease is lost before the end of the block."""
        Worker(partial(self._notify, callback), "backstay-lost")

    def end(self) -> None:
        """Note that the lease, or the key for which it was granted, no longer exists."""
        if not self._is_closed:
            self.ended.set()
            self._stop_waiting()

    def renew_if_late(self) -> None:
        """Take back a loss of which no program was told, if etcd still has the lease. Raises the errors of the client."""
        if self.is_lost and self._renew(None):
            self._was_late = False

    def watch(self, key: bytes, revision: int) -> Watcher:
        """A watch of the deletions of `key` after `revision`, which ends when the session is over."""
        watcher = self.client.watch(key, start_revision=revision + 1, no_put=True, follows_progress=True)
        self._watchers = {watcher, *(each for each in self._watchers if not each.is_cancelled)}
        if self.is_over:
            watcher.cancel()
        return watcher

    def _stop_waiting(self) -> None:
        self._is_over.set()
        for watcher in self._watchers:
            watcher.cancel()

    def _notify(self, callback: Callable[[], object]) -> None:
        if self.wait_lost():
            call_back(callback)

    def _extend(self, asked_at: float) -> None:
        self._was_late = self.is_lost
        self._safe_until = asked_at + _SAFE_SHARE * self._ttl_seconds

    def _renew(self, timeout_seconds: float | None) -> bool:
        """Renew the lease once. Returns whether it exists."""
        asked_at = time.monotonic()
        if self.client.lease.renew(self.lease_id, timeout_seconds=timeout_seconds).TTL <= 0:
            self.end()
            return False
        self._extend(asked_at)
        return True

    def _keep(self) -> None:
        """Renew the lease whenever a third of its time has passed, and revoke it when the session is over."""
        failures = 0
        while not self._is_over.wait(RETRY_SECONDS if failures else self._ttl_seconds / 3):
            try:
                self._renew(self._attempt_seconds(failures))
                failures = 0
            except errors.BackstayError as problem:
                failures += 1
                if not problem.kind.retryable and self.is_lost:  # until then, the lease lives whatever the error was
                    self.end()
        self._revoke(self._ttl_seconds)

    def _revoke(self, seconds: float) -> None:
        """Revoke the lease, or try for `seconds`. A second revocation is only refused."""
        ends, failures = time.monotonic() + seconds, 0
        while time.monotonic() < ends:
            try:
                self.client.lease.revoke(self.lease_id, timeout_seconds=self._attempt_seconds(failures))
                return
            except errors.BackstayError as problem:
                if not problem.kind.retryable:
                    return
            failures += 1
            pause(RETRY_SECONDS)

    def _attempt_seconds(self, failures: int) -> float:
        """The time limit of one request. A frozen member must leave time for the others; a slow cluster gets more each round."""
        options = self.client.options
        if len(options.endpoints) == 1:
            return options.command_timeout_seconds
        first = max(min(self._ttl_seconds / 8, options.command_timeout_seconds / 3), _SHORTEST_ATTEMPT_SECONDS)
        return min(first * (1 + failures // len(options.endpoints)), options.command_timeout_seconds)
