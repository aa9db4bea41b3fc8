"""A metric of a member is read from its client address, with and without TLS."""

import ssl
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
import trustme

from backstay.etcd.connection_options import ConnectionOptions, Credentials
from backstay.etcd.metrics_page import read_metric


class Member(BaseHTTPRequestHandler):
    """Answers with two metrics."""

    def do_GET(self) -> None:
        self.send_response(200 if self.path == "/metrics" else 404)
        self.end_headers()
        self.wfile.write(b"# TYPE memory gauge\nmemory_total 7\nmemory 42\n")

    def log_message(self, *_: object) -> None:
        """Say nothing."""


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_a_metric_is_found_by_its_whole_name(scheme: str, tmp_path: Path) -> None:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.crt")
    with HTTPServer(("127.0.0.1", 0), Member) as server:
        if scheme == "https":
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            authority.issue_cert("127.0.0.1").configure_cert(context)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        url = f"{scheme}://127.0.0.1:{server.server_port}"
        options = ConnectionOptions.of([url], Credentials(cacert=str(tmp_path / "ca.crt")))
        serving = threading.Thread(target=lambda: [server.handle_request() for _ in range(2)])
        serving.start()
        assert [read_metric(options, options.endpoints[0], name) for name in ("memory", "other")] == [42.0, None]
        serving.join()
