"""The API server of this host is ready, but the address in admin.conf answers with an error."""

import http.server
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from backstay.host import LocalHost
from backstay.recover.host.admin_kubeconfig import ADMIN_CONF, try_kubectl
from backstay.runtime.clock import SystemClock
from tests.support.incidents.doctor_units import said
from tests.unit.doctor.healthy import api_server, facts

NOT_READY = b"[+]ping ok\n[-]etcd failed: reason withheld\nreadyz check failed\n"


@contextmanager
def server_that_answers(status: int, text: bytes) -> Iterator[str]:
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(status)
            self.end_headers()
            self.wfile.write(text)

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        answer = threading.Thread(target=server.handle_request, daemon=True)
        answer.start()
        yield f"http://127.0.0.1:{server.server_port}"
        answer.join()


def write_admin_conf(host: LocalHost, url: str) -> None:
    kubeconfig = {
        "clusters": [{"name": "c", "cluster": {"server": url}}],
        "contexts": [{"name": "c", "context": {"cluster": "c"}}],
        "current-context": "c",
    }
    host.path(ADMIN_CONF).parent.mkdir(parents=True)
    host.path(ADMIN_CONF).write_text(yaml.safe_dump(kubeconfig))


@pytest.mark.parametrize(
    ("status", "text", "is_blamed"),
    [
        pytest.param(500, NOT_READY, False, id="an API server"),
        pytest.param(500, b"Internal Server Error", True, id="a broken proxy"),
        pytest.param(502, b"Bad Gateway", True, id="a proxy without a server"),
    ],
)
def test_the_load_balancer_is_blamed_only_if_no_api_server_answers_through_it(
    status: int, text: bytes, is_blamed: bool, tmp_path: Path
) -> None:
    host = LocalHost(tmp_path)
    with server_that_answers(status, text) as url:
        write_admin_conf(host, url)
        result = try_kubectl(host, SystemClock())
    answer = said(facts(api_server=replace(api_server(), kubectl=result)))
    assert answer.cause == "api-server-not-ready"
    assert ("load balancer" in answer.decision) is is_blamed
    assert ("cannot reach" in answer.sentence) is is_blamed
