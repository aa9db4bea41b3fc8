"""One call to etcd: the endpoint, the token, the deadline, retries, and the resulting error.

Every synchronous service uses this module. If no connection to an endpoint can be made, the call goes to the next endpoint. If an
endpoint becomes unavailable during a call, only a repeatable call, or a call that was certainly not sent, goes to the next one.
A rejected token is renewed once. Several threads may share a `Caller`.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from threading import Lock
from typing import Generic

from backstay import errors
from backstay.etcd import grpc_errors
from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.etcd.grpc_errors import CallFailed, StatusCode
from backstay.etcd.messages import methods
from backstay.etcd.messages.methods import CallShape, Method, Request, Response
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.etcd.transport.connection import Connection, RunningCall
from backstay.etcd.transport.diagnosis import OtherScheme
from backstay.etcd.transport.dialer import dial
from backstay.runtime.clock import Clock, SystemClock
from backstay.telemetry.log import log_request

_log = logging.getLogger(__name__)

PASSED_OVER = (errors.EndpointUnreachable, errors.EndpointTls)
"""If an endpoint fails with one of these errors, nothing was sent to it, so the call goes to the next endpoint."""


@dataclass(slots=True)
class Link:
    """One endpoint: its connection, if there is one yet, and whether the endpoint has ever answered."""

    endpoint: Endpoint
    connection: Connection | None = None
    was_connected: bool = False
    lock: Lock = field(default_factory=Lock)

    def open(self, method: Method[Request, Response], *, seconds: float | None, token: str) -> RunningCall:
        """Begin a call on the connection."""
        assert self.connection is not None, "`Caller.link` connects"
        return self.connection.open(method.path, seconds=seconds, token=token)


class Stream(Iterator[Response], Generic[Request, Response]):
    """A running call with a stream of answers; failures are raised as `CallFailed`."""

    def __init__(self, link: Link, call: RunningCall, method: Method[Request, Response], token: str) -> None:
        self.link = link
        self.token = token
        self._call = call
        self._method = method
        self._messages: deque[bytes] = deque()

    def __next__(self) -> Response:
        if not self._messages:
            self._messages += self.arrived()
        return self._method.parse(self._messages.popleft())

    def arrived(self, patience_seconds: float | None = None) -> list[bytes]:
        """All messages that have arrived, unparsed; it waits for the first one. Raises `StopIteration` at the end."""
        messages = self._call.read(patience_seconds)
        if not messages:
            raise StopIteration
        return messages

    def write(self, request: Request) -> None:
        """Send another request. If the stream has ended, the iteration reports it, not this method."""
        self._call.write(self._method.serialize(request))

    def cancel(self) -> None:
        """End the call. If the iteration is waiting, it raises `CallFailed` with the code CANCELLED."""
        self._call.cancel()


class Caller:
    """Makes calls to the endpoints of `options`. Closing it ends all running calls."""

    def __init__(self, options: ConnectionOptions, *, clock: Clock | None = None) -> None:
        self.options = options
        self.clock: Clock = clock or SystemClock()
        self._links: dict[Endpoint, Link] = {}
        self._preferred = 0
        self._token = options.credentials.token
        self._has_asked = False
        self._token_lock = Lock()
        self._is_closed = False

    def close(self) -> None:
        """Close all connections. It may be called twice."""
        self._is_closed = True  # set before the connections are closed, because `link` checks it after connecting
        links, self._links = list(self._links.values()), {}
        for link in links:
            if link.connection is not None:
                link.connection.close()

    def __del__(self) -> None:  # synchronous only
        """Close the connections if the program has not called `close`. Their threads do not keep this object alive."""
        if not self._is_closed:
            self.close()

    def unary(
        self,
        method: Method[Request, Response],
        request: Request,
        *,
        endpoint: Endpoint | None = None,
        timeout_seconds: float | None = None,
    ) -> Response:
        """The answer of `endpoint`, or of the first endpoint that answers.

        Raises the error that `etcd.grpc_errors.translate` returns for etcd's refusal, `ENDPOINT_UNREACHABLE`, `ENDPOINT_TLS`, or
        `NO_HEALTHY_ENDPOINT` if several endpoints failed in different ways.
        """
        seconds = timeout_seconds or self.options.seconds(method.deadline)
        waiting = deque(self._candidates(endpoint))
        problems: list[errors.BackstayError] = []
        has_repeated = len(waiting) > 1
        while waiting:
            candidate = waiting.popleft()
            try:
                link = self.link(candidate)
            except PASSED_OVER as problem:
                problems.append(problem)
                continue
            try:
                response = self._send(link, method, request, seconds)
            except CallFailed as problem:
                error = grpc_errors.translate(problem, link.endpoint, doing=method.name)
                if problem.code is not StatusCode.UNAVAILABLE or not (method.repeatable or problem.is_unsent):
                    raise error from problem
                if not has_repeated and problem.is_about_connection:
                    has_repeated = True
                    waiting.append(candidate)
                else:
                    problems.append(error)
                continue
            self._prefer(candidate)
            return response
        raise together(problems)

    def stream(
        self,
        method: Method[Request, Response],
        request: Request,
        *,
        endpoint: Endpoint | None = None,
        timeout_seconds: float | None = None,
    ) -> Stream[Request, Response]:
        """Start a streaming call on `endpoint`, or on the first endpoint with a connection, and send its first request.

        `timeout_seconds` limits the whole stream; None for streams that have an idle timeout of their own.
        """
        link, token = self.connected(endpoint)
        _log.debug("%s at %s: opening a stream", method.name, link.endpoint)
        call = link.open(method, seconds=timeout_seconds, token=token)
        call.write(method.serialize(request), is_last=method.kind is CallShape.SERVER_STREAM)
        return Stream(link, call, method, token)

    def connected(self, endpoint: Endpoint | None) -> tuple[Link, str]:
        """The link to `endpoint`, or to the first endpoint with a connection, and the token to send there."""
        problems: list[errors.BackstayError] = []
        for candidate in self._candidates(endpoint):
            try:
                link = self.link(candidate)
                token = self.token(link)
            except PASSED_OVER as problem:
                problems.append(problem)
                continue
            self._prefer(candidate)
            return link, token
        raise together(problems)

    def link(self, endpoint: Endpoint) -> Link:
        """A connected link to `endpoint`.

        Raises `ENDPOINT_UNREACHABLE`, `ENDPOINT_TLS`, `CREDENTIALS_UNREADABLE` or `CREDENTIALS_INVALID`, at the latest after
        the dial timeout and the time for a diagnosis.
        """
        self._refuse_if_closed()
        link = self._links.setdefault(endpoint, Link(endpoint))
        with link.lock:
            if link.connection is None or not link.connection.is_usable:
                with log_request(_log, f"connecting to {endpoint}"):
                    dialed = dial(endpoint, self.options, self.clock, patient=link.was_connected)
                link.connection = Connection(dialed, self.options)
        if self._is_closed:
            link.connection.close()
        self._refuse_if_closed()
        return link

    def _refuse_if_closed(self) -> None:
        if self._is_closed:
            raise errors.USAGE.error("the client is closed", next_step="create a new client")

    def _send(self, link: Link, method: Method[Request, Response], request: Request, seconds: float) -> Response:
        token = self.token(link)
        try:
            return self._send_with(link, method, request, seconds, token)
        except CallFailed as problem:
            if not self.renew_token(problem, link, token):
                raise
        return self._send_with(link, method, request, seconds, self.token(link))

    def _send_with(
        self, link: Link, method: Method[Request, Response], request: Request, seconds: float, token: str
    ) -> Response:
        if not _log.isEnabledFor(logging.INFO):  # a program may make thousands of calls a second
            return self._exchange(link, method, request, seconds, token)
        with log_request(_log, f"{method.name} at {link.endpoint}", quoted=(CallFailed,)):
            return self._exchange(link, method, request, seconds, token)

    def _exchange(
        self, link: Link, method: Method[Request, Response], request: Request, seconds: float, token: str
    ) -> Response:
        call = link.open(method, seconds=seconds, token=token)
        try:
            call.write(method.serialize(request), is_last=True)
            messages = call.read()
            if messages:
                call.read()  # the status
        except BaseException:
            call.cancel()
            raise
        if len(messages) != 1:
            raise CallFailed(StatusCode.INTERNAL, f"the server sent {len(messages)} answers to one request")
        link.was_connected = True
        return method.parse(messages[0])

    def log_in(self) -> None:
        """Get a token now from the first endpoint with a connection. Raises the same errors as `unary`."""
        if self.options.credentials.user:
            self.connected(None)

    def token(self, link: Link) -> str:
        """The token to send; empty for none. If there is a user but no token yet, it logs in."""
        if not self.options.credentials.user:
            return self._token
        with self._token_lock:
            if not self._has_asked:
                self._token = self._authenticate(link)
                self._has_asked = True
            return self._token

    def renew_token(self, problem: CallFailed, link: Link, used: str) -> bool:
        """Log in again if `problem` is about the token `used`. Returns whether to repeat the call."""
        if not self.options.credentials.user or not problem.wants_new_token:
            return False
        with self._token_lock:
            if self._token == used:
                self._token = self._authenticate(link)
        return True

    def _authenticate(self, link: Link) -> str:
        credentials = self.options.credentials
        request = rpc.AuthenticateRequest(name=credentials.user, password=credentials.password)
        method = methods.AUTHENTICATE
        seconds = self.options.seconds(method.deadline)
        try:
            return self._send_with(link, method, request, seconds, "").token
        except CallFailed as problem:
            if "authentication is not enabled" in problem.text:
                link.was_connected = True
                return ""  # like etcd's own client: unneeded credentials are ignored
            raise grpc_errors.translate(problem, link.endpoint, doing=method.name) from problem

    def _candidates(self, endpoint: Endpoint | None) -> list[Endpoint]:
        if endpoint is not None:
            return [endpoint]
        endpoints, first = self.options.endpoints, self._preferred
        return [*endpoints[first:], *endpoints[:first]]

    def _prefer(self, endpoint: Endpoint) -> None:
        if endpoint in self.options.endpoints:
            self._preferred = self.options.endpoints.index(endpoint)


def together(problems: list[errors.BackstayError]) -> errors.BackstayError:
    """One error for the failures of several endpoints. If all failures have the same kind, the error has this kind too."""
    first = problems[0]
    if len(problems) == 1:
        return first
    why = "; ".join(f"{problem.where}: {problem.why or problem.what}" for problem in problems)
    if all(problem.kind is first.kind for problem in problems):
        where = ", ".join(problem.where for problem in problems)
        return first.kind.error(
            f"none of the {len(problems)} endpoints could be used", where=where, why=why, next_step=_next_step(problems)
        )
    return errors.NO_HEALTHY_ENDPOINT.error(f"none of the {len(problems)} endpoints could be used", why=why)


def _next_step(problems: list[errors.BackstayError]) -> str:
    """One next step for `problems`. If their next steps differ only in `--endpoints`, it has all these endpoints.

    If they differ in more, it is empty, which stands for the usual next step of this kind of error.
    """
    steps = [problem.next_step for problem in problems]
    corrected = [step for step in steps if isinstance(step, OtherScheme)]
    if len(corrected) == len(steps) and len({step.task for step in corrected}) == 1:
        return OtherScheme.of(corrected[0].task, (url for step in corrected for url in step.urls))
    return steps[0] if len(set(steps)) == 1 else ""
