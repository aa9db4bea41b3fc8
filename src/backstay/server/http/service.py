"""Route HTTP requests to the gateway, health, version or metrics handler. Most response bodies match etcd's."""

import asyncio
import json
import posixpath
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from http import HTTPStatus

from backstay.errors.suggest import quoted
from backstay.server.calls.call_counters import Traffic
from backstay.server.calls.contract import Conn, Peer
from backstay.server.calls.inbox import Inbox
from backstay.server.etcd_version import VERSION
from backstay.server.http.connection import HttpConnection
from backstay.server.http.gateway import Gateway
from backstay.server.http.gateway.paths import OLD_PREFIX, PREFIX
from backstay.server.http.health import Health
from backstay.server.http.messages import JSON, Exchange, Headers, Request, Response, moved, not_found, only, text
from backstay.server.http.metrics import Metrics
from backstay.server.http.statistics import Statistics
from backstay.server.identity import MemberIdentity
from backstay.server.listeners.frontend import ChosenTransport
from backstay.server.listeners.listener import Serves

ANYBODY = frozenset({"*"})
_COMMON_NAME_IGNORED = (
    "CommonName of client sending a request against gateway will be ignored and not used as expected\n"
)
_FOREIGN_ORIGIN = "requests from web pages are rejected unless --cors lists their origin\n"

Answer = Callable[[Request], Awaitable[Response]]


@dataclass(frozen=True, slots=True)
class HttpOptions:
    """Settings for the HTTP endpoints.

    `origins` lists the allowed CORS origins, and `hosts` lists the Host header values accepted over plain HTTP. In
    both, `*` matches any value.
    """

    origins: frozenset[str] = frozenset()
    hosts: frozenset[str] = ANYBODY
    has_gateway: bool = True


@dataclass(frozen=True, slots=True)
class _Connection:
    """The properties of a connection that affect how its requests are handled."""

    serves: Serves
    is_secure: bool
    peer: Peer


class HttpService:
    """The HTTP request router of the embedded server. `limit_bytes` is the maximum message size for the JSON gateway."""

    def __init__(
        self,
        inbox: Inbox,
        statistics: Statistics,
        traffic: Traffic,
        identity: MemberIdentity,
        limit_bytes: int,
        options: HttpOptions | None = None,
        transport: ChosenTransport | None = None,
    ) -> None:
        self._options = options or HttpOptions()
        self._statistics = statistics
        self._gateway = Gateway(inbox, traffic, identity, limit_bytes)
        self._metrics = Metrics(statistics, traffic, identity, transport or ChosenTransport("none"))
        self._health = Health(inbox, statistics, self._metrics.count_check)
        self._running: set[asyncio.Future[None]] = set()

    def connection(self, conn: Conn, serves: Serves, peer: Peer, is_secure: bool) -> asyncio.Protocol:
        """Create the asyncio protocol for a new connection."""
        connection = _Connection(serves, is_secure, peer)

        async def serve(exchange: Exchange) -> None:
            over = asyncio.get_running_loop().create_future()
            self._running.add(over)
            try:
                await self._serve(exchange, connection)
            finally:
                self._running.discard(over)
                over.set_result(None)

        return HttpConnection(serve, conn)

    async def finish(self, grace_seconds: float) -> None:
        """Wait up to `grace_seconds` for in-flight requests to complete."""
        running = tuple(self._running)
        if running and grace_seconds > 0:
            await asyncio.wait(running, timeout=grace_seconds)

    async def _serve(self, exchange: Exchange, connection: _Connection) -> None:
        request = exchange.request
        refusal = self._refusal(request, connection)
        if refusal is not None:
            exchange.respond(refusal)
            return
        with_cors = _WithCors(exchange, self._origin_headers(request))
        target = with_cors.request.target
        if request.method == "OPTIONS":
            with_cors.respond(Response(HTTPStatus.OK, (), b""))
        elif (tidy := _tidy(target)) != target:
            with_cors.respond(moved(request, tidy))
        elif Serves.HTTP not in connection.serves or not self._options.has_gateway:
            with_cors.respond(await self._plain(request, connection))
        elif with_cors.request.path.startswith(PREFIX):
            await self._gateway.serve(with_cors)
        elif request.path == PREFIX.rstrip("/"):
            with_cors.respond(moved(request, PREFIX))
        else:
            with_cors.respond(await self._plain(request, connection))

    async def _plain(self, request: Request, connection: _Connection) -> Response:
        path = request.path
        if path == "/metrics":
            return self._metrics.page(request)
        if path == "/health":
            response = await self._health.health(request)
            if request.method == "GET":
                self._metrics.count_health(response.status == HTTPStatus.OK)
            return response
        if path == "/livez" or path.startswith("/livez/"):
            return await self._health.live(request)
        if path == "/readyz" or path.startswith("/readyz/"):
            return await self._health.ready(request)
        if path == "/version" and Serves.HTTP in connection.serves:
            return self._version() if request.method == "GET" else only("GET")
        if path == "/debug/vars" and Serves.HTTP in connection.serves:
            return Response(HTTPStatus.OK, JSON, json.dumps(dict(self._statistics.numbers())).encode())
        return not_found()

    def _version(self) -> Response:
        agreed = self._statistics.cluster_version()
        body = f'{{"etcdserver":"{VERSION}","etcdcluster":"{agreed}","storage":"{agreed}"}}'
        return Response(HTTPStatus.OK, JSON, body.encode())

    def _refusal(self, request: Request, connection: _Connection) -> Response | None:
        # Reject disallowed origins outright. Merely omitting the CORS headers, as etcd does, would still let a web page
        # write to the database.
        origin = request.headers.get("origin")
        if origin is not None and self._options.origins.isdisjoint(("*", origin)):
            return text(HTTPStatus.FORBIDDEN, _FOREIGN_ORIGIN)
        if not connection.is_secure:
            host = _host(request.headers.get("host", ""))
            if "*" not in self._options.hosts and host not in self._options.hosts:
                return text(HTTPStatus.MISDIRECTED_REQUEST, _unknown_host(host))
        elif connection.peer.common_name and request.path.startswith(PREFIX) and self._statistics.auth_is_enabled():
            return text(HTTPStatus.BAD_REQUEST, _COMMON_NAME_IGNORED)
        return None

    def _origin_headers(self, request: Request) -> Headers:
        origins = self._options.origins
        origin = "*" if "*" in origins else request.headers.get("origin", "")
        if origin != "*" and origin not in origins:
            return ()
        return (
            ("Access-Control-Allow-Headers", "accept, content-type, authorization"),
            ("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE"),
            ("Access-Control-Allow-Origin", origin),
        )


class _WithCors:
    """An `Exchange` wrapper that adds CORS headers to responses and rewrites the legacy `/v3beta/` path prefix."""

    def __init__(self, exchange: Exchange, headers: Headers) -> None:
        self._exchange = exchange
        self._headers = headers
        self.request = exchange.request
        if self.request.path.startswith(OLD_PREFIX):
            self.request = self.request.moved(OLD_PREFIX, PREFIX)
        self.gone = exchange.gone
        self.body = exchange.body
        self.pieces = exchange.pieces
        self.write = exchange.write
        self.end = exchange.end

    def respond(self, response: Response) -> None:
        self._exchange.respond(Response(response.status, (*self._headers, *response.headers), response.body))

    def begin(self, status: int, headers: Headers) -> None:
        self._exchange.begin(status, (*self._headers, *headers))


def _tidy(target: str) -> str:
    """Normalise a path by removing empty, `.` and `..` segments. For example, a client configured with
    `http://HOST:PORT/` may request `//version`.
    """
    path, question, query = target.partition("?")
    tidy = posixpath.normpath("/" + path.lstrip("/"))
    if path.endswith("/") and tidy != "/":
        tidy += "/"
    return tidy + question + query


def _host(header: str) -> str:
    if header.startswith("["):
        return header.partition("]")[0].removeprefix("[")
    return header.rpartition(":")[0] if header.count(":") == 1 else header


def _unknown_host(host: str) -> str:
    return (
        f'backstay does not serve plain HTTP requests for the host name "{host}".\n\nUse TLS, or allow the name with '
        f"--host-whitelist={quoted(host)}. Host names are checked because a web page could\notherwise reach this "
        "server through its own domain (DNS rebinding).\n"
    )
