"""Serve the read-only Kubernetes API on the loopback interface.

Every request must include a random bearer token, because other users on the host can also connect. TLS is required
because clients do not send tokens without it. Each server generates its own certificate, and the private key is written
to disk only for as long as it takes to load it.
"""

import asyncio
import base64
import contextlib
import hmac
import itertools
import json
import os
import secrets
import ssl
from collections.abc import AsyncIterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta
from http import HTTPStatus
from pathlib import Path
from typing import NamedTuple

from backstay.cluster.certificates import generate
from backstay.cluster.certificates.layout import SERVER
from backstay.durable.os_errors import translated
from backstay.kube.read_only_api.access import READ_ONLY, USER
from backstay.kube.read_only_api.api import JSON, Answer, Api, Watch
from backstay.kube.read_only_api.status import Failure
from backstay.kube.values import JsonObject
from backstay.server.calls.contract import Conn
from backstay.server.http.connection import HttpConnection
from backstay.server.http.messages import Exchange, Headers, Response, TooLarge

HOST = "127.0.0.1"
_LARGEST_BODY_BYTES = 3 << 20
"""The maximum request body size, which matches the limit of the Kubernetes API server."""
_LIFETIME = timedelta(days=365)


class Endpoint(NamedTuple):
    """The URL, certificate and token that a client needs to connect to the server."""

    url: str
    certificate: bytes
    token: str

    def kubeconfig(self, context: str) -> bytes:
        """Generate a kubeconfig with a single context and a cluster of the same name."""
        cluster = {"server": self.url, "certificate-authority-data": base64.b64encode(self.certificate).decode()}
        content = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": context,
            "contexts": [{"name": context, "context": {"cluster": context, "user": USER}}],
            "clusters": [{"name": context, "cluster": cluster}],
            "users": [{"name": USER, "user": {"token": self.token}}],
        }
        return json.dumps(content, indent=2).encode() + b"\n"  # JSON is valid YAML.


@contextlib.asynccontextmanager
async def serving(api: Api, private_directory: Path, now: datetime) -> AsyncIterator[Endpoint]:
    """Serve `api` on a free port for the duration of the context.

    The TLS key is written temporarily to `private_directory`. An I/O error while doing so is raised as a backstay
    error.
    """
    tls, certificate = _tls(private_directory, now)
    token, numbers = secrets.token_urlsafe(32), itertools.count(1)
    worker = ThreadPoolExecutor(1, "kube-api")
    serve = _Requests(api, token, worker).serve
    listener = await asyncio.get_running_loop().create_server(
        lambda: HttpConnection(serve, Conn(next(numbers))), HOST, 0, ssl=tls
    )
    try:
        yield Endpoint(f"https://{HOST}:{listener.sockets[0].getsockname()[1]}", certificate, token)
    finally:
        listener.close()
        worker.shutdown(cancel_futures=True)  # Wait for the worker to stop, because the caller closes the source next.


class _Requests:
    """A request handler that checks the bearer token and computes the response on the `worker` thread."""

    def __init__(self, api: Api, token: str, worker: ThreadPoolExecutor) -> None:
        self._api, self._authorization, self._worker = api, f"Bearer {token}".encode(), worker

    async def serve(self, exchange: Exchange) -> None:
        given = exchange.request.headers.get("authorization", "").encode()
        if not hmac.compare_digest(given, self._authorization):
            _fail(exchange, Failure(HTTPStatus.UNAUTHORIZED, "Unauthorized"))
            return
        try:
            body = await exchange.body(_LARGEST_BODY_BYTES)
        except TooLarge:
            _fail(exchange, Failure(HTTPStatus.FORBIDDEN, READ_ONLY))
            return
        answer = await asyncio.get_running_loop().run_in_executor(
            self._worker, self._api.answer, exchange.request, body
        )
        if isinstance(answer, Watch):
            await _watch(exchange, answer)
        else:
            _respond(exchange, answer)


def _fail(exchange: Exchange, failure: Failure) -> None:
    _respond(exchange, Answer(failure.status, code=failure.code))


def _respond(exchange: Exchange, answer: Answer) -> None:
    body = answer.body if isinstance(answer.body, bytes) else _line(answer.body)
    exchange.respond(Response(answer.code, _headers(answer.media_type, answer.warnings), body))


async def _watch(exchange: Exchange, watch: Watch) -> None:
    exchange.begin(HTTPStatus.OK, _headers(JSON, watch.warnings))
    for event in watch.events:
        await exchange.write(_line(event))
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(exchange.gone.wait(), watch.seconds or None)


def _headers(media_type: str, warnings: Sequence[str]) -> Headers:
    """Build response headers that forbid caching. Each warning is encoded as a quoted string (RFC 7234, section 5.5)."""
    quoted = (json.dumps(warning.encode("unicode_escape").decode()) for warning in warnings)
    warning_headers = (("Warning", f"299 - {warning}") for warning in quoted)
    return (("Content-Type", media_type), ("Cache-Control", "no-store"), *warning_headers)


def _line(value: JsonObject) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode() + b"\n"


def _tls(private_directory: Path, now: datetime) -> tuple[ssl.SSLContext, bytes]:
    key = generate.new_key(generate.Algorithm.ECDSA_P256)
    validity = generate.Validity(now - generate.BACKDATED, now + _LIFETIME)
    certificate = generate.certificate_pem(generate.issue(SERVER, key, (HOST,), validity, None, os.urandom))
    context, file = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), private_directory / "server.pem"
    with translated(file):
        # The `ssl` module can load a private key only from a file.
        file.write_bytes(generate.key_pem(key) + certificate)
        context.load_cert_chain(file)
        file.unlink()
    return context, certificate
