"""Watch: the changes of a range, in order and without gaps, even across broken connections.

Available as `client.watch(...)`. Each watch has a stream of its own.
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
"""The pauses between attempts to reconnect a broken watch; the last one repeats."""


class Watcher(Iterator[WatchBatch]):
    """A watch as an iterator, which waits for the next batch and ends after `cancel()`.

    After a broken connection it resumes at the next undelivered revision, on any endpoint. If that fails for
    `watch_resume_seconds`, the last error is raised. `WatchPosition.accept` lists the errors for refusals.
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
        """Whether the watch has ended."""
        return self._is_cancelled.is_set()

    def __next__(self) -> WatchBatch:
        while (batch := self.poll(math.inf)) is None:
            pass
        return batch

    def poll(self, seconds: float) -> WatchBatch | None:
        """The next batch. None after `seconds`, or earlier if etcd has only confirmed the watch. Raises `StopIteration`."""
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
        """Ask etcd for a progress report, which is a batch without events. etcd answers only when the watch has caught up.

        Before the first step of the iteration there is no stream, and this does nothing.
        """
        stream = self._stream
        if stream is not None:
            stream.write(PROGRESS_REQUEST)

    def reports_in_order(self) -> bool:
        """Whether the member of this watch is known to answer `request_progress` only after all earlier events."""
        stream = self._stream
        return stream is not None and self._reports_in_order(stream)

    def cancel(self) -> None:
        """End the watch. Another thread may call it, and it may be called twice."""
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
        if self._is_cancelled.is_set():  # `cancel` may have been called before there was a stream
            self._close_stream()
        return stream

    def _receive(self, stream: _Stream, ends: float) -> rpc.WatchResponse | None:
        """The next response; None if none has come by the time `ends`."""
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
            return True  # only releases that are new enough keep their status from ordinary users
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
        """Whether etcd's refusal may be about the token; if so, the next stream gets a new one.

        etcd 3.4 calls an expired token a denied permission.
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
