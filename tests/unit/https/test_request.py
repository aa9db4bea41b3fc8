"""A request is bounded in time and size, is sent once, and never reveals its path or headers."""

import http.server
import logging
import socket
import threading
import traceback
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

import pytest

from backstay.https.request import LARGEST_ANSWER, NoAnswer, exchange
from tests.support.etcd.api_server_client import serving
from tests.support.etcd.etcd_process import free_ports
from tests.support.services.proxy import AUTHORITY, context_for, proxy

CANARY = "planted-canary"


@contextmanager
def responding(status: int, headers: Mapping[str, str], body: bytes, paths: list[str]) -> Iterator[str]:
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            paths.append(self.path)
            self.send_response(status)
            for name, value in {"Content-Length": str(len(body)), **headers}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *arguments: object) -> None:
            """Keep stderr clean."""

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@pytest.mark.parametrize("status", [307, 429, 503])
def test_a_request_is_neither_redirected_nor_repeated(status: int) -> None:
    paths: list[str] = []
    with responding(status, {"location": "/other", "Retry-After": "0"}, b"", paths) as address:
        response = exchange("GET", f"{address}/first?a=b%2Fc", b"", {})
    assert (response.status, response.headers["Location"], paths) == (status, "/other", ["/first?a=b%2Fc"])


def test_the_size_of_a_response_is_limited() -> None:
    with responding(200, {}, bytes(LARGEST_ANSWER), []) as address:
        assert len(exchange("GET", address, b"", {}).body) == LARGEST_ANSWER
    with responding(200, {}, bytes(LARGEST_ANSWER + 1), []) as address, pytest.raises(NoAnswer, match="too large"):
        exchange("GET", address, b"", {})


def test_a_truncated_response_is_a_failure() -> None:
    with responding(200, {"Content-Length": "9"}, b"half", []) as address, pytest.raises(NoAnswer, match="Incomplete"):
        exchange("GET", address, b"", {})


def test_a_failure_gives_its_cause_without_the_path() -> None:
    (closed,) = free_ports(1)
    with (
        socket.create_server(("127.0.0.1", 0)) as silent,
        serving(lambda *_: (200, {}, {}), context_for("a.invalid")) as tls,
    ):
        for address, environment, cause in (
            (f"http://127.0.0.1:{closed}", {}, "Connection refused"),
            (f"http://127.0.0.1:{silent.getsockname()[1]}", {}, "timed out"),
            (f"https://127.0.0.1:{tls}", {}, "CERTIFICATE_VERIFY_FAILED"),
            ("https://a.invalid", {"HTTPS_PROXY": f"http://ann:{CANARY}@127.0.0.1:{closed}"}, "proxy 127.0.0.1:"),
        ):
            with pytest.raises(NoAnswer, match=cause) as failure:
                exchange("GET", f"{address}/{CANARY}", b"", {}, timeout=0.5, environment=environment)
            assert CANARY not in "".join(traceback.format_exception(failure.value))


def test_https_is_tunnelled_through_the_proxy_and_the_name_is_verified() -> None:
    requests: list[bytes] = []
    authority = AUTHORITY.cert_pem.bytes().decode()
    with serving(lambda *_: (200, {}, {}), context_for("a.invalid")) as port, proxy("http", port, requests) as url:
        variables = {"HTTPS_PROXY": url}
        assert (
            exchange("GET", "https://a.invalid", b"", {}, authority_pem=authority, environment=variables).status == 200
        )
        with pytest.raises(NoAnswer, match="mismatch"):
            exchange("GET", "https://b.invalid", b"", {}, authority_pem=authority, environment=variables)
    assert requests[0].startswith(b"CONNECT a.invalid:443 ")
    assert b"Proxy-Authorization: Basic YW5uOnNlY3JldA==" in requests[0]


def test_a_handler_on_the_root_logger_does_not_receive_the_path(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.DEBUG)
    with responding(200, {}, b"", []) as address:
        exchange("GET", f"{address}/{CANARY}", b"", {})
    assert "status 200" in caplog.text
    assert CANARY not in caplog.text
