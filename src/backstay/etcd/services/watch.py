"""Watch: the changes of a range, in order and without gaps, even across broken connections.

Available as `client.watch(...)`. Each watch has a stream of its own.
"""

from __future__ import annotations

from collections.abc import Iterator
from threading import Event
from types import TracebackType

from backstay import errors
from backstay.etcd.grpc_errors import CallFailed, translate
from backstay.etcd.messages import methods
from backstay.etcd.messages.watch import PROGRESS_REQUEST, WatchBatch, WatchPosition, WatchRequest
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.etcd.transport.calls import Caller, Stream
from backstay.runtime.clock import Clock

_Stream = Stream[rpc.WatchRequest, rpc.WatchResponse]

_NO_LEADER = "etcdserver: no leader"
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
        self._may_renew_token = True
        self._stream: _Stream | None = None
        self._broken_since: float | None = None
        self._attempt = 0

    def __next__(self) -> WatchBatch:
        while not self._is_cancelled.is_set():
            try:
                stream = self._stream or self._open()
                response = next(stream)
            except StopIteration:
                self._pause(errors.STREAM_BROKEN.error("etcd closed the stream of a watch"))
            except CallFailed as problem:
                self._after(problem)
            except errors.BackstayError as problem:
                if not problem.kind.retryable:
                    raise
                self._pause(problem)
            else:
                self._broken_since, self._attempt, self._may_renew_token = None, 0, True
                stream.link.was_connected = True
                try:
                    batch = self._position.accept(response, stream.link.endpoint)
                except errors.BackstayError:
                    self.cancel()
                    raise
                if batch is not None:
                    return batch
        raise StopIteration

    def request_progress(self) -> None:
        """Ask etcd for a progress report, which is a batch without events. etcd answers only when the watch has caught up.

        Before the first step of the iteration there is no stream, and this does nothing.
        """
        stream = self._stream
        if stream is not None:
            stream.write(PROGRESS_REQUEST)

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
        stream = self._caller.stream(methods.WATCH, self._position.request().message())
        self._stream = stream
        if self._is_cancelled.is_set():  # `cancel` may have been called before there was a stream
            self._close_stream()
        return stream

    def _close_stream(self) -> None:
        stream, self._stream = self._stream, None
        if stream is not None:
            stream.cancel()

    def _after(self, problem: CallFailed) -> None:
        stream = self._stream
        if self._is_cancelled.is_set() or stream is None:
            return
        if self._may_renew_token and self._caller.renew_token(problem, stream.link, stream.token):
            self._may_renew_token = False
            self._close_stream()
            return
        error = translate(problem, stream.link.endpoint, doing=methods.WATCH.name)
        if not problem.is_worth_resuming or (self._caller.options.requires_leader and problem.text == _NO_LEADER):
            self._close_stream()
            raise error from problem
        self._pause(error)

    def _pause(self, problem: errors.BackstayError) -> None:
        self._close_stream()
        now = self._clock.monotonic()
        if self._broken_since is None:
            self._broken_since = now
        most = self._caller.options.watch_resume_seconds
        if now - self._broken_since >= most or most < RETRY_SECONDS[0]:
            raise problem
        self._is_cancelled.wait(RETRY_SECONDS[min(self._attempt, len(RETRY_SECONDS) - 1)])
        self._attempt += 1
