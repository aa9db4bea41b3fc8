"""A fast-starting API server for tests: the labs' mock API server, run in-process on top of a real etcd.

with small_api_server(etcd.endpoint, tmp_path / "kubeconfig") as server:
    run(["kube", "restore", backup, "--kubeconfig", server.kubeconfig])
    server.requests                 # the method and path of every request so far
"""

import http.server
import json
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from backstay.lab.cluster.kubernetes_api import KubernetesApi, Reply
from backstay.lab.cluster.object_store import ObjectStore


@dataclass
class SmallApiServer:
    """A running mock API server and its kubeconfig."""

    store: ObjectStore
    kubeconfig: Path
    api: KubernetesApi
    etcd: str
    requests: list[tuple[str, str]] = field(default_factory=list)
    refuse: Callable[[str, str, Any], Reply | None] = lambda method, path, body: None
    """A hook that can intercept a request. It takes (method, path, body) and returns (status, body), or None to let the
    server respond.
    """

    @property
    def writes(self) -> list[tuple[str, str]]:
        """The write requests received so far, excluding dry runs."""
        return [each for each in self.requests if each[0] != "GET" and "dryRun=" not in each[1]]

    def find(self, kind: str, name: str, namespace: str = "") -> dict[str, Any] | None:
        """Return a stored object, or None if it does not exist."""
        found = self.store.objects.get(self.store.objects.find(kind), name, namespace)
        return found.json if found is not None else None


@contextmanager
def small_api_server(endpoint: str, kubeconfig: Path) -> Iterator[SmallApiServer]:
    """Serve the objects of the etcd at `endpoint` on a free port of this machine, and write `kubeconfig`."""
    with ObjectStore({"etcd-servers": endpoint}) as store:
        api, lock = KubernetesApi(store), threading.Lock()
        server = SmallApiServer(store, kubeconfig, api, endpoint)

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def handle(self) -> None:
                with suppress(ConnectionError):  # Some tests kill the client while it waits for a response.
                    super().handle()

            def do_GET(self) -> None:
                content = self.rfile.read(int(self.headers.get("Content-Length") or 0))
                with lock:
                    server.requests.append((self.command, self.path))
                    reply = server.refuse(self.command, self.path, json.loads(content) if content else None)
                    status, body = reply or api.answer(
                        self.command, self.path, content, self.headers.get("Content-Type", "")
                    )
                text = json.dumps(body).encode()
                self.send_response(status)
                self.send_header("Content-Length", str(len(text)))
                self.end_headers()
                self.wfile.write(text)

            do_POST = do_PUT = do_PATCH = do_DELETE = do_GET

            def log_message(self, format: str, *arguments: Any) -> None:
                pass

        listening = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        here = {"name": "here"}
        content = {
            "clusters": [{**here, "cluster": {"server": f"http://127.0.0.1:{listening.server_port}"}}],
            "users": [{**here, "user": {"token": "administrator"}}],
            "contexts": [{**here, "context": {"cluster": "here", "user": "here"}}],
            "current-context": "here",
        }
        kubeconfig.write_text(json.dumps(content))
        thread = threading.Thread(target=listening.serve_forever, args=(0.02,), daemon=True)
        thread.start()
        try:
            yield server
        finally:
            listening.shutdown()
            listening.server_close()
            thread.join()
