"""One call to etcd: the endpoint, the token, the deadline, retries, and the resulting error.

Every synchronous service uses this module. Several threads may share a `Caller`, and a forked child makes its own connections.

    what happens                                this call                                       later calls
    no connection, no leader, or no login       goes to the next endpoint                       begin there
    the member fails during the call            goes on only if it is repeatable                begin at the next endpoint
    the deadline passes                         fails                                           begin at the next endpoint
    the token is rejected                       is sent again after a new login

A write that may have been applied is never sent again. If all endpoints have failed, and one of them has ever answered, the call
tries them again until its deadline: an election or a restart takes a moment.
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
"""If an endpoint fails with one of these errors, nothing was sent to it, so the call goes to the next endpoint."""

_ROUND_PAUSE_SECONDS = 0.1


@dataclass(slots=True)
class Link:
    """One endpoint: its connection, if there is one yet, and whether the endpoint has ever answered."""

    endpoint: Endpoint
    connection: Connection | None = None
    was_connected: bool = False
    failure: errors.BackstayError | None = None
    """Why the last attempt to connect has failed."""
    process: int = field(default_factory=os.getpid)
    lock: Mutex = field(default_factory=Mutex)
    login_lock: Mutex = field(default_factory=Mutex)
    """It belongs to the endpoint, so that a login at a frozen member does not delay one at another."""

    def open[Request: Message, Response](
        self, method: Method[Request, Response], seconds: float | None, token: str, *, requires_leader: bool
    ) -> RunningCall:
        """Begin a call on the connection."""
        assert self.connection is not None, "`Caller.link` connects"
        return self.connection.open(method.path, seconds=seconds, token=token, requires_leader=requires_leader)


class Stream[Request: Message, Response](Iterator[Response]):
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

    def wait(self, seconds: float) -> bool:
        """Wait until the next answer or the end has arrived, for at most `seconds`. Returns whether it has."""
        return bool(self._messages) or self._call.wait(seconds)

    def arrived(self, wait_seconds: float | None = None) -> list[bytes]:
        """All messages that have arrived, unparsed; it waits for the first one. Raises `StopIteration` at the end."""
        messages = self._call.read(wait_seconds)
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
        self._token = None if options.credentials.user else options.credentials.token
        """None until the next login."""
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

    def unary[Request: Message, Response](
        self,
        method: Method[Request, Response],
        request: Request,
        *,
        endpoint: Endpoint | None = None,
        timeout_seconds: float | None = None,
    ) -> Response:
        """The answer of `endpoint`, or of the first endpoint that answers.

        Raises the error that `etcd.grpc_errors.translate` returns for etcd's refusal, `EndpointUnreachable`, `EndpointTls`, or
        `NoHealthyEndpoint` if several endpoints failed in different ways.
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
        """Start a streaming call on `endpoint`, or on the first endpoint with a connection, and send its first request.

        `timeout_seconds` limits the whole stream; None for streams that have an idle timeout of their own. With
        `avoids_leaderless`, a member without a leader ends the stream, if there are other endpoints.
        """
        link, token = self.connected(endpoint)
        _log.debug("%s at %s: opening a stream", method.name, link.endpoint)
        requires_leader = self.options.requires_leader or (avoids_leaderless and len(self._candidates(endpoint)) > 1)
        call = link.open(method, timeout_seconds, token, requires_leader=requires_leader)
        call.write(method.serialize(request), is_last=method.kind is CallShape.SERVER_STREAM)
        return Stream(link, call, method, token)

    def connected(self, endpoint: Endpoint | None) -> tuple[Link, str]:
        """The link to `endpoint`, or to the first endpoint with a connection, and the token to send there."""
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
        """A connected link to `endpoint`. If the call has no choice, and the endpoint has ever answered, a refusal is retried.

        Raises `EndpointUnreachable`, `EndpointTls`, `CredentialsUnreadable` or `CredentialsInvalid`, at the latest after
        the dial timeout and the time for a diagnosis.
        """
        self._refuse_if_closed()
        link = self._own_link(endpoint)
        known_failure = link.failure
        with link.lock:
            if link.connection is None or not link.connection.is_usable:
                if link.failure is not None and link.failure is not known_failure:
                    raise link.failure  # another thread has just waited for this result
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
        """Note that `endpoint` has failed, so that later calls begin at the next one."""
        endpoints = self.options.endpoints
        if endpoints[self._preferred] == endpoint:
            self._preferred = (self._preferred + 1) % len(endpoints)

    def log_in(self) -> None:
        """Get a token now from the first endpoint with a connection. Raises the same errors as `unary`."""
        if self.options.credentials.user:
            self.connected(None)

    def forget_token(self, used: str) -> bool:
        """Make the next call log in again, unless the token `used` is already replaced. Returns whether there is a user."""
        if self.options.credentials.user and self._token == used:
            self._token = None
        return bool(self.options.credentials.user)

    def _own_link(self, endpoint: Endpoint) -> Link:
        """The link of this process. That of a parent has its connection, and locks that a thread of the parent may have held."""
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
        """Whether a call tries its endpoints again after all have failed; if so, this returns after a pause."""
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
        """The error of a call that has failed everywhere. Waiting for a leader in vain is a timeout, as on a single endpoint."""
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
        if not _log.isEnabledFor(logging.INFO):  # a program may make thousands of calls a second
            return self._exchange(link, method, request, call)
        with log_request(_log, f"{method.name} at {link.endpoint}", quoted=(CallFailed,)):
            return self._exchange(link, method, request, call)

    def _exchange[Request: Message, Response](
        self, link: Link, method: Method[Request, Response], request: Request, call: RunningCall
    ) -> Response:
        """Send one request, and read one answer. A call that could stream more is cancelled afterwards."""
        is_unary = method.kind is CallShape.UNARY
        try:
            call.write(method.serialize(request), is_last=is_unary)
            messages = call.read()
            if messages and is_unary:
                call.read()  # the status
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
        """The token to send; empty for none. Logs in if necessary, and raises `CallFailed` if this member cannot do that now."""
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
                return ""  # like etcd's own client: unneeded credentials are ignored
            if problem.is_about_member:
                raise CallFailed(problem.code, problem.text, is_unsent=True) from problem
            raise grpc_errors.translate(problem, link.endpoint, doing=method.name) from problem

    def _candidates(self, endpoint: Endpoint | None) -> list[Endpoint]:
        if endpoint is not None:
            return [endpoint]
        endpoints, first = self.options.endpoints, self._preferred
        return [*endpoints[first:], *endpoints[:first]]


def together(problems: list[errors.BackstayError]) -> errors.BackstayError:
    """One error for the failures of several endpoints. If all failures have the same kind, the error has this kind too."""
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
    """One next step for `problems`. If their next steps differ only in `--endpoints`, it has all these endpoints.

    If they differ in more, it is empty, which stands for the usual next step of this kind of error.
    """
    steps = [problem.next_step for problem in problems]
    corrected = [step for step in steps if isinstance(step, OtherScheme)]
    if len(corrected) == len(steps) and len({step.task for step in corrected}) == 1:
        return OtherScheme.of(corrected[0].task, (url for step in corrected for url in step.urls))
    return steps[0] if len(set(steps)) == 1 else ""
