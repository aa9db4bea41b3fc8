"""A simulated kube-apiserver that serves the objects in etcd and reports that it is ready while it can read etcd over
mTLS.

    python api_server.py [founding] [watching=KEY=FILE] [library=PATH] --etcd-servers=... --secure-port=...

* `founding`: create the four default namespaces if etcd is empty, which makes a failed restore look healthy
* `watching`: append a line to FILE every second while KEY exists
* `library`: the PYTHONPATH for importing backstay, which is required to serve objects

Flags that start with `--` are kube-apiserver flags. Like kube-apiserver, the simulator reads its certificates and
`--encryption-provider-config` only once, and exits at startup if a file is missing. This file runs as a script and
needs only the standard library to start; backstay is imported on the first object request.
"""

import base64
import contextlib
import http.client
import http.server
import json
import os
import ssl
import sys
import threading
import time
from pathlib import Path
from typing import Any

lazy from backstay.lab.cluster.kubernetes_api import KubernetesApi
lazy from backstay.lab.cluster.object_store import ObjectStore

FIRST_NAMESPACES = ("default", "kube-node-lease", "kube-public", "kube-system")
_SECONDS = 1.0
_FILES = (
    "etcd-cafile",
    "etcd-certfile",
    "etcd-keyfile",
    "tls-cert-file",
    "tls-private-key-file",
    "encryption-provider-config",
)


def print_line(line: str) -> None:
    """Write one line to the server's log."""
    sys.stdout.write(f"{time.strftime('%H:%M:%S')} {line}\n")
    sys.stdout.flush()


class Store:
    """A minimal etcd client that uses the JSON gateway."""

    def __init__(self, flags: dict[str, str]) -> None:
        self._address = flags["etcd-servers"].split(",")[0].partition("//")[2]
        self._trust = ssl.create_default_context(cafile=flags["etcd-cafile"])
        self._trust.load_cert_chain(flags["etcd-certfile"], flags["etcd-keyfile"])

    def ask(self, call: str, body: dict[str, Any]) -> dict[str, Any]:
        """Send a KV request to etcd and return the decoded response. Failures raise `OSError`, `HTTPException` or `ValueError`."""
        connection = http.client.HTTPSConnection(self._address, timeout=_SECONDS, context=self._trust)
        try:
            connection.request("POST", f"/v3/kv/{call}", json.dumps(body))
            answer = connection.getresponse()
            if answer.status != 200:
                raise OSError(
                    f"etcd returned HTTP status {answer.status}: {answer.read(500).decode(errors='replace').strip()}"
                )
            found = json.loads(answer.read())
            return found if isinstance(found, dict) else {}
        finally:
            connection.close()

    def has(self, key: str, end: str = "") -> bool:
        """Check whether `key` exists or, if `end` is given, whether any key exists in the range from `key` to `end`."""
        body: dict[str, Any] = {"key": _coded(key), "limit": 1, "keys_only": True}
        return bool(self.ask("range", body | ({"range_end": _coded(end)} if end else {})).get("kvs"))

    def put(self, key: str, value: dict[str, Any]) -> None:
        """Write an object to etcd as JSON."""
        self.ask("put", {"key": _coded(key), "value": _coded(json.dumps(value) + "\n")})


def _coded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def found(store: Store) -> None:
    """Wait for etcd to become available, then create the default namespaces if no namespace exists."""
    while True:
        with contextlib.suppress(OSError, http.client.HTTPException, ValueError):
            if store.has("/registry/namespaces/", "/registry/namespaces0"):
                return
            for name in FIRST_NAMESPACES:
                body = {"kind": "Namespace", "apiVersion": "v1", "metadata": {"name": name}}
                store.put(f"/registry/namespaces/{name}", body | {"spec": {"finalizers": ["kubernetes"]}})
            print_line("etcd was empty; created the initial namespaces")
            return
        time.sleep(_SECONDS / 5)


def watch(store: Store, key: str, file: str) -> None:
    """Append a timestamp to `file` every second while `key` exists in etcd."""
    while True:
        with contextlib.suppress(OSError, http.client.HTTPException, ValueError):
            if store.has(key):
                with Path(file).open("a") as notes:
                    notes.write(f"{time.time():.0f}\n")
        time.sleep(_SECONDS)


class Objects:
    """A wrapper for `backstay.lab.cluster.kubernetes_api`, which is imported from the path `library` on first use."""

    def __init__(self, flags: dict[str, str], library: str) -> None:
        self._flags = flags
        self._library = library
        self._api: Any = None
        self._lock = threading.Lock()

    def answer(self, method: str, address: str, content: bytes, content_type: str) -> tuple[int, bytes]:
        """Handle a Kubernetes API request and return the HTTP status and response body."""
        with self._lock:
            if self._api is None:
                sys.path += self._library.split(os.pathsep)
                self._api = KubernetesApi(ObjectStore(self._flags))
            status, body = self._api.answer(method, address, content, content_type)
            return status, json.dumps(body).encode()


def handler(store: Store, objects: Objects | None) -> type[http.server.BaseHTTPRequestHandler]:
    """Return the HTTP request handler class. If consecutive readiness checks fail, only the first failure is logged."""
    failing: list[str] = []

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        # Disable Nagle's algorithm because the headers and body are sent in separate writes.
        disable_nagle_algorithm = True

        def do_GET(self) -> None:
            status, body = 200, b"ok"
            if self.path.startswith(("/readyz", "/healthz")):
                try:
                    store.has("ready")
                    failing.clear()
                except (OSError, http.client.HTTPException, ValueError) as problem:
                    status, body = 500, b"[-]etcd failed: reason withheld\nreadyz check failed\n"
                    if not failing:
                        print_line(f"grpc: addrConn.createTransport failed to connect to etcd: {problem}")
                    failing.append(str(problem))
            elif not self.path.startswith("/livez"):
                self._answer_with_objects()
                return
            self._send(status, body, "text/plain")

        def _answer_with_objects(self) -> None:
            if objects is None:
                self._send(404, b"this stand-in serves only /readyz and /livez\n", "text/plain")
                return
            content = self.rfile.read(int(self.headers.get("Content-Length") or 0))
            try:
                status, body = objects.answer(self.command, self.path, content, self.headers.get("Content-Type", ""))
            except Exception as problem:  # Keep running if etcd is unavailable, because the next request may succeed.
                status, body = (
                    500,
                    json.dumps({"kind": "Status", "message": f"{type(problem).__name__}: {problem}"}).encode(),
                )
            self._send(status, body, "application/json")

        do_POST = do_PUT = do_PATCH = do_DELETE = _answer_with_objects

        def _send(self, status: int, body: bytes, content_type: str) -> None:
            self.send_response(status)
            self.send_header("Content-Type", content_type)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *arguments: Any) -> None:
            pass

    return Handler


def main(words: list[str]) -> int:
    """Serve requests until the process is terminated."""
    flags = {}
    for word in words:
        if word.startswith("--"):
            name, _, value = word[2:].partition("=")
            flags[name] = value
    for name in _FILES:
        if name in flags and not os.path.isfile(flags[name]):
            print_line(f"Error: --{name}: open {flags[name]}: no such file or directory")
            return 1
    try:
        store = Store(flags)
        library = next((word.partition("=")[2] for word in words if word.startswith("library=")), "")
        objects = Objects(flags, library) if library else None
        server = http.server.ThreadingHTTPServer(("127.0.0.1", int(flags["secure-port"])), handler(store, objects))
        own = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        own.load_cert_chain(flags["tls-cert-file"], flags["tls-private-key-file"])
        server.socket = own.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    except (KeyError, ValueError, OSError) as problem:
        print_line(f"Error: {type(problem).__name__}: {problem}")
        return 1
    print_line(f"serving on 127.0.0.1:{flags['secure-port']} with the certificates loaded at startup")
    if "founding" in words:
        threading.Thread(target=found, args=(store,), daemon=True).start()
    for word in words:
        if word.startswith("watching="):
            _, key, file = word.split("=", 2)
            threading.Thread(target=watch, args=(store, key, file), daemon=True).start()
    server.serve_forever()
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
