"""Execute calls to etcd, handling endpoint selection, auth tokens, deadlines, retries and errors.

All synchronous services use this module. A `Caller` can be shared between threads, and a forked child opens its own
connections.

    failure                                     current call                            later calls
    no connection, no leader or no login        moves to the next endpoint              start at that endpoint
    the member fails during the call            is retried only if it is repeatable     start at the next endpoint
    the deadline expires                        fails                                   start at the next endpoint
    the token is rejected                       is retried with a new token

A write that may have been applied is not retried unless it is safe to repeat. If there are several endpoints and all of
them fail, the call by default keeps retrying until its deadline, to allow time for an election or a restart. It does so
only if one of the endpoints has responded before.
"""

import logging
import os
import time
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field

from google.protobuf.message import Message

from backstay import errors
from backstay.etcd import grpc_errors
from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.etcd.grpc_errors import MOST_LOGINS, NO_LEADER, CallFailed, StatusCode
from backstay.etcd.messages import methods
from backstay.etcd.messages.methods import CallShape, Method
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.etcd.threads import Mutex, pause
from backstay.etcd.transport.connection import Connection, RunningCall
from backstay.etcd.transport.dialer import dial
from backstay.runtime.clock import Clock, SystemClock
from backstay.telemetry.log import log_request
lazy from backstay.etcd.transport.diagnosis import OtherScheme, after_answers

_log = logging.getLogger(__name__)

PASSED_OVER = (errors.EndpointUnreachable, errors.EndpointTls)
"""The errors that mean that the request was not sent, so the call can move on to the next endpoint."""

_ROUND_PAUSE_SECONDS = 0.1


@dataclass(slots=True)
class Link:
    """The state of one endpoint: its connection, if any, and whether it has ever responded."""

    endpoint: Endpoint
    connection: Connection | None = None
    was_connected: bool = False
    failure: errors.BackstayError | None = None
    """The error from the last failed connection attempt."""
    process: int = field(default_factory=os.getpid)
    lock: Mutex = field(default_factory=Mutex)
    login_lock: Mutex = field(default_factory=Mutex)
    """Serialises authentication. Each endpoint has its own lock so that a hung member does not delay the others."""

    def open[Request: Message, Response](
        self, method: Method[Request, Response], seconds: float | None, token: str, *, requires_leader: bool
    ) -> RunningCall:
        """Start a call on this endpoint's connection."""
        assert self.connection is not None, "`Caller.link` connects"
        return self.connection.open(method.path, seconds=seconds, token=token, requires_leader=requires_leader)


class Stream[Request: Message, Response](Iterator[Response]):
    """An iterator over the responses of a streaming call. Failures are raised as `CallFailed`."""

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

    def wait(self, seconds: float) -> bool:
        """Wait up to `seconds` for the next response or the end of the stream, and return whether either has arrived."""
        return bool(self._messages) or self._call.wait(seconds)

    def arrived(self, wait_seconds: float | None = None) -> list[bytes]:
        """Return the next messages without parsing them, waiting until there is at least one. Raises `StopIteration` at
        the end of the stream.
        """
        messages = self._call.read(wait_seconds)
        if not messages:
            raise StopIteration
        return messages

    def write(self, request: Request) -> None:
        """Send another request. If the stream has already closed, this is reported during iteration rather than here."""
        self._call.write(self._method.serialize(request))

    def cancel(self) -> None:
        """Cancel the call. A blocked iteration raises `CallFailed` with the code `CANCELLED`."""
        self._call.cancel()


class Caller:
    """A dispatcher that sends calls to the endpoints in `options`. Closing it aborts all calls in progress."""

    def __init__(self, options: ConnectionOptions, *, clock: Clock | None = None) -> None:
        self.options = options
        self.clock: Clock = clock or SystemClock()
        self._links: dict[Endpoint, Link] = {}
        self._preferred = 0
        self._token = None if options.credentials.user else options.credentials.token
        """The current auth token, or `None` if the client needs to authenticate."""
        self._is_closed = False

    def close(self) -> None:
        """Close all connections. Safe to call more than once."""
        # Set `_is_closed` before closing the connections. `link` checks this flag after connecting, so a connection
        # that is being opened concurrently is closed too.
        self._is_closed = True
        links, self._links = list(self._links.values()), {}
        for link in links:
            if link.connection is not None:
                link.connection.close()

    def __del__(self) -> None:  # synchronous only
        """Close the connections if the application did not call `close`. The connection threads do not keep this object alive."""
        if not self._is_closed:
            self.close()

    def unary[Request: Message, Response](
        self,
        method: Method[Request, Response],
        request: Request,
        *,
        endpoint: Endpoint | None = None,
        timeout_seconds: float | None = None,
    ) -> Response:
        """Make a unary call to `endpoint`, or to the first endpoint that responds, and return the response.

        If etcd rejects the call, raise the error from `etcd.grpc_errors.translate`. Connection failures raise
        `EndpointUnreachable`, `EndpointTls` or, if several endpoints failed in different ways, `NoHealthyEndpoint`.
        """
        seconds = timeout_seconds or self.options.seconds(method.deadline)
        ends = time.monotonic() + seconds
        waiting = deque(self._candidates(endpoint))
        has_choice = len(waiting) > 1
        may_reconnect = not has_choice
        problems: dict[Endpoint, errors.BackstayError] = {}
        while waiting:
            candidate = waiting.popleft()
            try:
                link = self.link(candidate, has_choice=has_choice)
                response = self._send(link, method, request, seconds, has_choice=has_choice)
            except PASSED_OVER as problem:
                problems[candidate] = problem
            except CallFailed as problem:
                problems[candidate] = error = grpc_errors.translate(problem, candidate, doing=method.name)
                if not problem.is_about_member:
                    raise error from problem
                if not problem.is_unsent and not (
                    method.may_repeat(request) and problem.code is StatusCode.UNAVAILABLE
                ):
                    self.pass_over(candidate)
                    raise error from problem
                if may_reconnect and problem.is_about_connection:
                    may_reconnect = False
                    waiting.append(candidate)
            else:
                return response
            self.pass_over(candidate)
            if not waiting and self._goes_round_again(endpoint, ends):
                waiting += self._candidates(endpoint)
        raise self._failure(problems, method.name)

    def stream[Request: Message, Response](
        self,
        method: Method[Request, Response],
        request: Request,
        *,
        endpoint: Endpoint | None = None,
        timeout_seconds: float | None = None,
        avoids_leaderless: bool = False,
    ) -> Stream[Request, Response]:
        """Start a streaming call on `endpoint`, or on the first reachable endpoint, and send its first request.

        `timeout_seconds` is the deadline for the whole stream; pass `None` for streams that have their own idle
        timeout. If `avoids_leaderless` is set and there are other endpoints, a member without a leader closes the
        stream.
        """
        link, token = self.connected(endpoint)
        _log.debug("%s at %s: opening a stream", method.name, link.endpoint)
        requires_leader = self.options.requires_leader or (avoids_leaderless and len(self._candidates(endpoint)) > 1)
        call = link.open(method, timeout_seconds, token, requires_leader=requires_leader)
        call.write(method.serialize(request), is_last=method.kind is CallShape.SERVER_STREAM)
        return Stream(link, call, method, token)

    def connected(self, endpoint: Endpoint | None) -> tuple[Link, str]:
        """Connect to `endpoint`, or to the first reachable endpoint, and return the link and the auth token to use."""
        seconds = self.options.command_timeout_seconds
        ends = time.monotonic() + seconds
        waiting = deque(self._candidates(endpoint))
        has_choice = len(waiting) > 1
        problems: dict[Endpoint, errors.BackstayError] = {}
        while waiting:
            candidate = waiting.popleft()
            try:
                link = self.link(candidate, has_choice=has_choice)
                return link, self._token_for(link, seconds, has_choice=has_choice)
            except PASSED_OVER as problem:
                problems[candidate] = problem
            except CallFailed as problem:
                problems[candidate] = grpc_errors.translate(problem, candidate, doing=methods.AUTHENTICATE.name)
            self.pass_over(candidate)
            if not waiting and self._goes_round_again(endpoint, ends):
                waiting += self._candidates(endpoint)
        raise self._failure(problems, methods.AUTHENTICATE.name)

    def link(self, endpoint: Endpoint, *, has_choice: bool = False) -> Link:
        """Return a connected `Link` to `endpoint`.

        A refused connection is retried if the endpoint has responded before and there is no other endpoint to try
        (`has_choice`).

        Raises `EndpointUnreachable`, `EndpointTls`, `CredentialsUnreadable` or `CredentialsInvalid`. A failure normally
        takes at most the dial timeout plus the diagnosis time.
        """
        self._refuse_if_closed()
        link = self._own_link(endpoint)
        known_failure = link.failure
        with link.lock:
            if link.connection is None or not link.connection.is_usable:
                if link.failure is not None and link.failure is not known_failure:
                    raise link.failure  # Another thread's connection attempt has just failed, so reuse its result.
                try:
                    with log_request(_log, f"connecting to {endpoint}"):
                        dialed = dial(endpoint, self.options, self.clock, waits=link.was_connected and not has_choice)
                except PASSED_OVER as problem:
                    link.failure = after_answers(problem) if link.was_connected else problem
                    raise link.failure from problem.__cause__
                link.connection = Connection(dialed, self.options)
        if self._is_closed:
            link.connection.close()
        self._refuse_if_closed()
        return link

    def pass_over(self, endpoint: Endpoint) -> None:
        """Record that `endpoint` has failed, so that later calls start at the next endpoint."""
        endpoints = self.options.endpoints
        if endpoints[self._preferred] == endpoint:
            self._preferred = (self._preferred + 1) % len(endpoints)

    def log_in(self) -> None:
        """Obtain an auth token now from the first reachable endpoint. Raises the same errors as `unary`."""
        if self.options.credentials.user:
            self.connected(None)

    def forget_token(self, used: str) -> bool:
        """Discard the auth token so that the next call authenticates again. `used` is the token that was rejected; if
        it has already been replaced, the new token is kept.

        Return whether the client has a user to authenticate as.
        """
        if self.options.credentials.user and self._token == used:
            self._token = None
        return bool(self.options.credentials.user)

    def _own_link(self, endpoint: Endpoint) -> Link:
        """Return this process's link to `endpoint`.

        A link inherited through a fork is replaced, because its connection belongs to the parent and its locks may have
        been held by one of the parent's threads.
        """
        link = self._links.get(endpoint) or self._links.setdefault(endpoint, Link(endpoint))
        if link.process == os.getpid():
            return link
        if link.connection is not None:
            link.connection.close()
        own = self._links[endpoint] = Link(endpoint, was_connected=link.was_connected)
        return own

    def _refuse_if_closed(self) -> None:
        if self._is_closed:
            raise errors.Usage("the client is closed", next_step="create a new client")

    def _goes_round_again(self, endpoint: Endpoint | None, ends: float) -> bool:
        """Check whether to retry the endpoints after all of them have failed. If so, pause briefly before returning."""
        options = self.options
        waits_for_connection = options.waits_for_ready or (
            len(self._candidates(endpoint)) > 1 and not options.requires_leader
        )
        has_answered = any(link.was_connected for link in list(self._links.values()))
        if not waits_for_connection or not has_answered or time.monotonic() + _ROUND_PAUSE_SECONDS >= ends:
            return False
        pause(_ROUND_PAUSE_SECONDS)
        return True

    def _failure(self, problems: dict[Endpoint, errors.BackstayError], name: str) -> errors.BackstayError:
        """Return the error for a call that failed on every endpoint.

        Without `requires_leader`, a call to a single member that has no leader times out. For consistency, a missing
        leader is also reported as a timeout if there are several endpoints.
        """
        leaderless = [str(endpoint) for endpoint, problem in problems.items() if problem.why == NO_LEADER]
        if len(problems) == 1 or not leaderless or self.options.requires_leader:
            return together(list(problems.values()))
        return errors.DeadlineExceeded(
            f"the etcd request {name} timed out",
            where=", ".join(leaderless),
            why="none of the reachable members has a leader; the request was not applied",
        )

    def _send[Request: Message, Response](
        self, link: Link, method: Method[Request, Response], request: Request, seconds: float, *, has_choice: bool
    ) -> Response:
        requires_leader = self.options.requires_leader or (has_choice and method.needs_leader(request))
        logins = 0
        while True:
            token = self._token_for(link, seconds, has_choice=has_choice)
            try:
                return self._logged(
                    link, method, request, link.open(method, seconds, token, requires_leader=requires_leader)
                )
            except CallFailed as problem:
                logins += 1
                if logins > MOST_LOGINS or not problem.wants_new_token or not self.forget_token(token):
                    raise

    def _logged[Request: Message, Response](
        self, link: Link, method: Method[Request, Response], request: Request, call: RunningCall
    ) -> Response:
        # Skip the logging overhead, because an application may make thousands of calls per second.
        if not _log.isEnabledFor(logging.INFO):
            return self._exchange(link, method, request, call)
        with log_request(_log, f"{method.name} at {link.endpoint}", quoted=(CallFailed,)):
            return self._exchange(link, method, request, call)

    def _exchange[Request: Message, Response](
        self, link: Link, method: Method[Request, Response], request: Request, call: RunningCall
    ) -> Response:
        """Send one request and read one response. A streaming call is cancelled afterwards."""
        is_unary = method.kind is CallShape.UNARY
        try:
            call.write(method.serialize(request), is_last=is_unary)
            messages = call.read()
            if messages and is_unary:
                call.read()  # Read the final gRPC status.
        except BaseException as problem:
            call.cancel()
            link.was_connected |= isinstance(problem, CallFailed) and problem.text == NO_LEADER
            raise
        if not is_unary:
            call.cancel()
            if not messages:
                raise CallFailed(StatusCode.UNAVAILABLE, "the server closed the stream without sending a response")
        if len(messages) != 1:
            raise CallFailed(StatusCode.INTERNAL, f"the server sent {len(messages)} responses to a single request")
        link.was_connected = True
        return method.parse(messages[0])

    def _token_for(self, link: Link, seconds: float, *, has_choice: bool) -> str:
        """Return the auth token to send, or an empty string if none is needed. Authenticate first if necessary, and
        raise `CallFailed` if this member cannot handle the request at the moment.
        """
        if (token := self._token) is not None:
            return token
        with link.login_lock:
            if (token := self._token) is None:
                token = self._token = self._authenticate(link, seconds, has_choice=has_choice)
            return token

    def _authenticate(self, link: Link, seconds: float, *, has_choice: bool) -> str:
        credentials, method = self.options.credentials, methods.AUTHENTICATE
        request = rpc.AuthenticateRequest(name=credentials.user, password=credentials.password)
        call = link.open(method, seconds, "", requires_leader=self.options.requires_leader or has_choice)
        try:
            return self._logged(link, method, request, call).token
        except CallFailed as problem:
            if "authentication is not enabled" in problem.text:
                link.was_connected = True
                return ""  # Ignore unneeded credentials, as etcd's own client does.
            if problem.is_about_member:
                raise CallFailed(problem.code, problem.text, is_unsent=True) from problem
            raise grpc_errors.translate(problem, link.endpoint, doing=method.name) from problem

    def _candidates(self, endpoint: Endpoint | None) -> list[Endpoint]:
        if endpoint is not None:
            return [endpoint]
        endpoints, first = self.options.endpoints, self._preferred
        return [*endpoints[first:], *endpoints[:first]]


def together(problems: list[errors.BackstayError]) -> errors.BackstayError:
    """Combine the errors from several endpoints into one. If they are all of the same kind, the result is also of that kind."""
    first = problems[0]
    if len(problems) == 1:
        return first
    why = "; ".join(f"{problem.where}: {problem.why or problem.what}" for problem in problems)
    if all(problem.kind is first.kind for problem in problems):
        where = ", ".join(problem.where for problem in problems)
        return first.restated(
            f"none of the {len(problems)} endpoints could be used", where=where, why=why, next_step=_next_step(problems)
        )
    return errors.NoHealthyEndpoint(f"none of the {len(problems)} endpoints could be used", why=why)


def _next_step(problems: list[errors.BackstayError]) -> str:
    """Return a single remedy for `problems`, merging remedies that differ only in `--endpoints`.

    If they differ in other ways, return an empty string, which selects the error's default remedy.
    """
    steps = [problem.next_step for problem in problems]
    corrected = [step for step in steps if isinstance(step, OtherScheme)]
    if len(corrected) == len(steps) and len({step.task for step in corrected}) == 1:
        return OtherScheme.of(corrected[0].task, (url for step in corrected for url in step.urls))
    return steps[0] if len(set(steps)) == 1 else ""
