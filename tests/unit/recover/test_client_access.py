"""A restored control plane counts as working only for the name, CA and address that its clients know."""

import json
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
import trustme

from backstay.host import LocalHost
from backstay.recover.host.client_access import ClientAccess, check_client_access
from backstay.runtime.clock import SystemClock
from tests.support.hosts.cluster_keys import ClusterKeys, write_files

SAVED = ClusterKeys()


class ApiServer(ThreadingHTTPServer):
    """A mock API server that publishes `endpoint` in cluster-info."""

    endpoint = ""
    revision = 1_000_000_100
    accepts_clients = True

    @property
    def url(self) -> str:
        return f"https://localhost:{self.server_port}"


class Handler(BaseHTTPRequestHandler):
    server: ApiServer

    def do_GET(self) -> None:
        kubeconfig = json.dumps({"clusters": [{"cluster": {"server": self.server.endpoint}}]})
        body = {"data": {"kubeconfig": kubeconfig}, "metadata": {"resourceVersion": str(self.server.revision)}}
        content = json.dumps(body).encode()
        is_public = self.path.endswith("cluster-info")
        self.send_response(200 if is_public or self.server.accepts_clients else 403)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, format: str, *args: object) -> None:
        pass


@contextmanager
def api_server(authority: trustme.CA = SAVED.authority, name: str = "localhost") -> Iterator[ApiServer]:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert(name).configure_cert(context)
    with ApiServer(("127.0.0.1", 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        server.endpoint = server.url
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server
        finally:
            server.shutdown()


def check(root: Path, server: ApiServer) -> ClientAccess:
    write_files(root, SAVED.files())
    return check_client_access(LocalHost(root), "127.0.0.1", server.server_port, "10.0.0.1", SystemClock(), max_wait=0)


def test_the_saved_name_and_ca_pass(tmp_path: Path) -> None:
    with api_server() as server:
        assert check(tmp_path, server) == ClientAccess()


@pytest.mark.parametrize(
    ("authority", "name"), [(trustme.CA(), "localhost"), (SAVED.authority, "127.0.0.1")], ids=["other CA", "other name"]
)
def test_a_certificate_that_old_clients_reject_is_a_problem(tmp_path: Path, authority: trustme.CA, name: str) -> None:
    with api_server(authority, name) as server:
        assert "the API server at the name localhost" in check(tmp_path, server).problem


def test_a_server_that_rejects_the_client_certificate_is_a_problem(tmp_path: Path) -> None:
    with api_server() as server:
        server.accepts_clients = False
        assert check(tmp_path, server).problem


@pytest.mark.parametrize("authority", [SAVED.authority, trustme.CA()], ids=["the old cluster", "another cluster"])
def test_an_endpoint_that_leads_elsewhere_must_be_redirected(tmp_path: Path, authority: trustme.CA) -> None:
    with api_server() as server, api_server(authority) as other:
        other.revision = 100
        server.endpoint = other.url
        access = check(tmp_path, server)
    assert (access.problem, access.unrouted) == ("", other.url)
    assert access.redirects[0].startswith(
        f"update your load balancer, DNS or virtual IP so that localhost:{other.server_port} "
        f"points to 10.0.0.1:{server.server_port}"
    )
