"""Watch a key range and receive its changes in order and without gaps, even across reconnections.

Available as `client.watch(...)`. Each watch uses its own stream.
"""

import math
import time
from collections.abc import Iterator
from types import TracebackType

from backstay import errors
from backstay.etcd.grpc_errors import MOST_LOGINS, NO_LEADER, CallFailed, StatusCode, translate
from backstay.etcd.messages import methods
from backstay.etcd.messages.watch import (
    PROGRESS_REQUEST,
    WatchBatch,
    WatchPosition,
    WatchRequest,
    reports_progress_in_order,
)
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.etcd.threads import Event
from backstay.etcd.timeouts import PROGRESS_INTERVAL
from backstay.etcd.transport.calls import Caller, Stream
from backstay.runtime.clock import Clock

_Stream = Stream[rpc.WatchRequest, rpc.WatchResponse]

RETRY_SECONDS = (0.05, 0.1, 0.2, 0.5, 1.0)
"""The delays between attempts to reconnect a watch. The last value is used for all further attempts."""


class Watcher(Iterator[WatchBatch]):
    """A blocking iterator over the event batches of a watch, which stops after `cancel()`.

    If the connection is lost, the watch resumes on any endpoint at the next undelivered revision. If it cannot resume
    within `watch_resume_seconds`, the last error is raised. See `WatchPosition.accept` for the errors raised when etcd
    cancels the watch.
    """

    def __init__(self, caller: Caller, request: WatchRequest) -> None:
        self._caller = caller
        self._clock: Clock = caller.clock
        self._position = WatchPosition(request)
        self._is_cancelled = Event()
        self._follows_progress = request.follows_progress
        self._refused_tokens = 0
        self._stream: _Stream | None = None
        self._broken_since: float | None = None
        self._attempt = 0

    @property
    def is_cancelled(self) -> bool:
        """Whether the watch has been cancelled."""
        return self._is_cancelled.is_set()

    def __next__(self) -> WatchBatch:
        while (batch := self.poll(math.inf)) is None:
            pass
        return batch

    def poll(self, seconds: float) -> WatchBatch | None:
        """Return the next batch, or `None` after `seconds` or if a response has nothing to deliver, such as etcd's
        confirmation of the watch. Raises `StopIteration` once the watch is cancelled.
        """
        ends = time.monotonic() + seconds
        while not self.is_cancelled:
            try:
                stream = self._stream or self._open()
                response = self._receive(stream, ends)
            except StopIteration:
                self._pause(errors.StreamBroken("etcd closed the watch stream"))
            except CallFailed as problem:
                self._after(problem)
            except errors.BackstayError as problem:
                if not problem.kind.retryable:
                    raise
                self._pause(problem)
            else:
                if response is None:
                    return None
                if not (response.canceled and self._logs_in_again(response.cancel_reason, stream)):
                    return self._accept(response, stream)
            if time.monotonic() >= ends:
                return None
        raise StopIteration

    def request_progress(self) -> None:
        """Request a progress notification, which arrives as an empty batch. Recent etcd versions send it only after the
        watch has caught up.

        This does nothing before iteration has started, because no stream is open yet.
        """
        stream = self._stream
        if stream is not None:
            stream.write(PROGRESS_REQUEST)

    def reports_in_order(self) -> bool:
        """Check whether the connected member is known to respond to `request_progress` only after sending all earlier events."""
        stream = self._stream
        return stream is not None and self._reports_in_order(stream)

    def cancel(self) -> None:
        """Cancel the watch. Safe to call from another thread and more than once."""
        self._is_cancelled.set()
        self._close_stream()

    def __enter__(self) -> Watcher:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.cancel()

    def _open(self) -> _Stream:
        self._position.begin_again()
        avoids_leaderless = self._follows_progress or self._caller.options.waits_for_ready
        stream = self._caller.stream(
            methods.WATCH, self._position.request().message(), avoids_leaderless=avoids_leaderless
        )
        self._stream = stream
        if self._is_cancelled.is_set():  # `cancel` may have been called before the stream was opened.
            self._close_stream()
        return stream

    def _receive(self, stream: _Stream, ends: float) -> rpc.WatchResponse | None:
        """Return the next response, or `None` if none arrives before the deadline `ends`."""
        quiet_seconds = PROGRESS_INTERVAL if self._follows_progress else math.inf
        while not stream.wait(min(quiet_seconds, ends - time.monotonic())):
            if time.monotonic() >= ends:
                return None
            if self._position.trusts_reports is None:
                self._position.trusts_reports = self._reports_in_order(stream)
            if self._position.trusts_reports:
                stream.write(PROGRESS_REQUEST)
        return next(stream)

    def _reports_in_order(self, stream: _Stream) -> bool:
        try:
            status = self._caller.unary(methods.STATUS, rpc.StatusRequest(), endpoint=stream.link.endpoint)
        except errors.PermissionDenied:
            return True  # Only sufficiently new etcd versions deny the status request to non-root users.
        except errors.RequestRefused:
            return False
        return reports_progress_in_order(status.version)

    def _accept(self, response: rpc.WatchResponse, stream: _Stream) -> WatchBatch | None:
        self._broken_since, self._attempt, self._refused_tokens = None, 0, 0
        stream.link.was_connected = True
        try:
            return self._position.accept(response, stream.link.endpoint)
        except errors.BackstayError:
            self.cancel()
            raise

    def _logs_in_again(self, reason: str, stream: _Stream) -> bool:
        """Discard the auth token and close the stream if `reason` suggests that the token was rejected. Return whether
        the watch should retry with a new token.

        etcd 3.4 reports an expired token as "permission denied".
        """
        is_about_token = CallFailed(StatusCode.UNKNOWN, reason).wants_new_token or "permission denied" in reason
        if not is_about_token or self._refused_tokens >= MOST_LOGINS or not self._caller.forget_token(stream.token):
            return False
        self._refused_tokens += 1
        self._close_stream()
        return True

    def _close_stream(self) -> None:
        stream, self._stream = self._stream, None
        if stream is not None:
            stream.cancel()

    def _after(self, problem: CallFailed) -> None:
        stream = self._stream
        if self._is_cancelled.is_set() or stream is None:
            return
        if self._logs_in_again(problem.text, stream):
            return
        error = translate(problem, stream.link.endpoint, doing=methods.WATCH.name)
        if not problem.is_worth_resuming or (self._caller.options.requires_leader and problem.text == NO_LEADER):
            self._close_stream()
            raise error from problem
        self._pause(error)

    def _pause(self, problem: errors.BackstayError) -> None:
        if self._stream is not None:
            self._caller.pass_over(self._stream.link.endpoint)
        self._close_stream()
        now = self._clock.monotonic()
        if self._broken_since is None:
            self._broken_since = now
        most = self._caller.options.watch_resume_seconds
        if now - self._broken_since >= most or most < RETRY_SECONDS[0]:
            raise problem
        self._is_cancelled.wait(RETRY_SECONDS[min(self._attempt, len(RETRY_SECONDS) - 1)])
        self._attempt += 1
