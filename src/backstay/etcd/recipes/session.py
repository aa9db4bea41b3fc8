"""Sessions: leases that are kept alive for the duration of a `with` block, with notification if the lease is lost.

etcd starts a lease's TTL when it receives a renewal, whereas the client measures from when it sent the renewal. The
client therefore detects a loss before etcd can grant the lease's locks to another client.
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
"""The delay before a session retries a failed request."""

_SAFE_SHARE = 0.9
"""The fraction of the TTL for which a lease is assumed to be valid. The remainder allows for notifying the application
and for clock drift.
"""
_SHORTEST_ATTEMPT_SECONDS = 0.5


class Session:
    """A context manager that grants a lease of `ttl_seconds` and keeps it alive. On exit, it revokes the lease, which
    deletes the attached keys.

    If no renewal succeeds in time, the lease is considered lost. Renewals nevertheless continue until etcd reports that
    the lease has expired or a non-retryable error occurs. etcd resets lease TTLs after an outage, and an application
    that ignores the loss is safer if it keeps its locks.
    """

    def __init__(self, client: Client, *, ttl_seconds: int = DEFAULT_TTL_SECONDS) -> None:
        self.client = client
        self._lease_id: LeaseId | None = None
        self.ended = Event()
        """Set if the session ends before it is closed, because its lease or key is gone or renewal failed permanently."""
        self._ttl_seconds = ttl_seconds
        self._process = os.getpid()
        self._safe_until = math.inf
        self._was_late = False
        self._is_closed = False
        self._is_over = Event()
        """An event that is set when the session has expired or been closed."""
        self._watchers: set[Watcher] = set()
        self._renewer: Worker | None = None

    def __enter__(self) -> Session:
        self.begin()
        return self

    def begin(self) -> None:
        """Grant the lease and keep it alive until `close` is called."""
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
        """Revoke the lease. If etcd does not respond, retries continue in the background.

        This does nothing in a forked child, because the lease belongs to the parent.
        """
        if self.is_inherited or self._renewer is None:
            return
        self._was_late, self._is_closed = self.is_lost, True
        self._stop_waiting()
        options = self.client.options
        seconds = options.command_timeout_seconds * min(len(options.endpoints), 2)
        self._renewer.wait(seconds)
        if self._renewer.was_cancelled:  # `asyncio.run` cancels all remaining tasks when it finishes.
            self._revoke(seconds)

    @property
    def lease_id(self) -> LeaseId:
        """The lease ID assigned by etcd. Raises `Usage` if the lease has not been granted yet, because a key with lease
        ID 0 would never expire.
        """
        if self._lease_id is None:
            raise errors.Usage("the lease has not been granted yet", next_step="use the lease inside its `with` block")
        return self._lease_id

    @property
    def is_inherited(self) -> bool:
        """Whether this process is a fork of the process that created the session. A forked child cannot see whether the
        parent has renewed the lease.
        """
        return self._process != os.getpid()

    @property
    def is_lost(self) -> bool:
        """Whether the lease has expired, or may have expired because no renewal succeeded in time. A later background
        renewal does not reset this.
        """
        return self._was_late or self.ended.is_set() or (not self._is_closed and time.monotonic() >= self._safe_until)

    @property
    def is_over(self) -> bool:
        """Whether the session has ended permanently (see `ended`) or has been closed."""
        return self._is_over.is_set()

    @property
    def is_known_to_be_gone(self) -> bool:
        """Whether the session has ended or its lease is considered lost. This check uses only local state and does not
        contact etcd.
        """
        return self.is_over or (self.is_lost and not self.is_inherited)

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until the lease is lost, the session is closed or `timeout` seconds have passed, and return `is_lost`."""
        ends = math.inf if timeout is None else time.monotonic() + timeout
        while not self.is_lost and not self.is_over and (now := time.monotonic()) < ends:
            self._is_over.wait(min(ends, self._safe_until) - now)
        return self.is_lost

    def on_lost(self, callback: Callable[[], object]) -> None:
        """Call `callback` once, in the background, if the lease is lost before the session is closed."""
        Worker(partial(self._notify, callback), "backstay-lost")

    def end(self) -> None:
        """Record that the lease, or the key attached to it, no longer exists."""
        if not self._is_closed:
            self.ended.set()
            self._stop_waiting()

    def renew_if_late(self) -> None:
        """If the session is considered lost, try to renew its lease, and treat the session as valid again if that
        succeeds. Call this only if the application has not been informed of the loss yet. May raise client errors.
        """
        if self.is_lost and self._renew(None):
            self._was_late = False

    def watch(self, key: bytes, revision: int) -> Watcher:
        """Watch for deletions of `key` after `revision`. The watch is cancelled when the session is over."""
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
        """Renew the lease once and return whether it still exists."""
        asked_at = time.monotonic()
        if self.client.lease.renew(self.lease_id, timeout_seconds=timeout_seconds).TTL <= 0:
            self.end()
            return False
        self._extend(asked_at)
        return True

    def _keep(self) -> None:
        """Renew the lease every third of its TTL, and revoke it when the session is over."""
        failures = 0
        while not self._is_over.wait(RETRY_SECONDS if failures else self._ttl_seconds / 3):
            try:
                self._renew(self._attempt_seconds(failures))
                failures = 0
            except errors.BackstayError as problem:
                failures += 1
                # A failed renewal does not end the session by itself, whatever the error. The lease stays valid until
                # it is considered lost.
                if not problem.kind.retryable and self.is_lost:
                    self.end()
        self._revoke(self._ttl_seconds)

    def _revoke(self, seconds: float) -> None:
        """Revoke the lease, retrying for up to `seconds`. Retrying is safe because etcd just rejects a duplicate revocation."""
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
        """Return the timeout for one request.

        With several endpoints, the timeout starts short so that there is time to try the other members if one hangs. It
        grows with each round of attempts to allow for a slow cluster.
        """
        options = self.client.options
        if len(options.endpoints) == 1:
            return options.command_timeout_seconds
        first = max(min(self._ttl_seconds / 8, options.command_timeout_seconds / 3), _SHORTEST_ATTEMPT_SECONDS)
        return min(first * (1 + failures // len(options.endpoints)), options.command_timeout_seconds)
