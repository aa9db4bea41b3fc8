"""Reads pages such as `/metrics`, which a member serves on its client address beside gRPC."""

from __future__ import annotations

from http import HTTPStatus

from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.etcd.transport.client_tls import context_of, server_name
from backstay.etcd.transport.handshake import connect
from backstay.https.connection import HTTP_FAILURES, http_connection, send_once
from backstay.runtime.clock import SystemClock

_SECONDS = 10.0
_LARGEST_PAGE = 16 << 20


def read_metric(options: ConnectionOptions, endpoint: Endpoint, name: str) -> float | None:
    """The value of the metric `name`, which has no labels; None if the member does not provide it."""
    for line in read_page(options, endpoint, "/metrics").splitlines():
        if line.startswith(f"{name} "):
            return float(line.split()[1])
    return None


def read_page(options: ConnectionOptions, endpoint: Endpoint, path: str) -> str:
    """The page at `path`; empty if the member does not provide it."""
    connection = http_connection(endpoint.host or "localhost", endpoint.port, timeout=_SECONDS)
    try:
        connection.sock = connect(endpoint, _SECONDS)
        if endpoint.is_tls:
            context = context_of(options.credentials, SystemClock(), "http/1.1")
            host = server_name(endpoint, options.credentials)
            connection.sock = context.wrap_socket(connection.sock, server_hostname=host)
        response = send_once(connection, "GET", path, limit=_LARGEST_PAGE)
        return response.body.decode(errors="replace") if response.status == HTTPStatus.OK else ""
    except HTTP_FAILURES:
        return ""
    finally:
        connection.close()
