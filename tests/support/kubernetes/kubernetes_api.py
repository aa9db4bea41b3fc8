"""A minimal client for a real API server, and an informer that lists and watches like a controller.

    api = KubernetesApi(plane.ports.api_server, plane.path(PKI) / "ca.crt")
    api.create("/api/v1/namespaces/shop/configmaps", {"metadata": {"name": "prices"}, "data": {...}})
    with Informer(api, "/api/v1/namespaces/shop/configmaps") as informer:
        informer.objects                       # name -> resource version, updated by a watch

An HTTP error normally raises `Refused` with its status. A watch on compacted history raises it with status 410.
"""

import http.client
import json
import socket
import ssl
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from tests.support.hosts.kubelet import ADMINISTRATOR_TOKEN

ANSWER_SECONDS = 20.0
WATCH_SECONDS = 5
"""The server-side watch timeout. To continue, the caller starts a new watch from the last resource version."""
_IDLE_SECONDS = 30.0
"""The idle time after which the client reconnects, because the API server closes connections that are idle for 90 seconds."""
GONE = 410
BOOKMARK = "BOOKMARK"


class Refused(Exception):
    """Raised when the API server responds with an unsuccessful status."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(f"{status}: {message}")
        self.status = status


class _Connection(http.client.HTTPSConnection):
    """An HTTPS connection that wraps its socket in TLS before connecting.

    Older Python 3.11 releases leak the socket if the peer resets it just before `wrap_socket`, which happens when a
    server shuts down.
    """

    def __init__(self, port: int, trust: ssl.SSLContext) -> None:
        super().__init__("127.0.0.1", port, context=trust)
        self._trust = trust

    def connect(self) -> None:
        self.sock = self._trust.wrap_socket(socket.socket(), server_hostname=self.host)
        self.sock.settimeout(ANSWER_SECONDS)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            self.sock.connect((self.host, self.port))
        except OSError:
            self.close()
            raise


class KubernetesApi:
    """A client with administrator access to an API server on a local port."""

    def __init__(self, port: int, authority: Path) -> None:
        self._port = port
        self._authority = authority
        self._kept: http.client.HTTPSConnection | None = None
        self._used = time.monotonic()
        self._trust = ssl.create_default_context(cafile=str(authority))

    def create(self, path: str, body: Mapping[str, Any]) -> dict[str, Any]:
        """Create an object in the collection `path`."""
        return self._call("POST", path, body)

    def read(self, path: str) -> dict[str, Any]:
        """Get an object or a list of objects."""
        return self._call("GET", path)

    def replace(self, path: str, body: Mapping[str, Any]) -> dict[str, Any]:
        """Replace an object or its status."""
        return self._call("PUT", path, body)

    def metrics(self) -> str:
        """Return the API server's metrics in the Prometheus text format."""
        with closing(self._connection()) as connection:
            connection.request("GET", "/metrics", headers=self._headers())
            return connection.getresponse().read().decode()

    def delete(self, path: str) -> None:
        self._call("DELETE", path)

    def status_of(self, path: str) -> int:
        """Return the HTTP status of a GET request. Connection errors are propagated."""
        try:
            self._call("GET", path)
        except Refused as refused:
            return refused.status
        return 200

    def watch(self, path: str, resource_version: str) -> Iterator[dict[str, Any]]:
        """Yield the collection's events after `resource_version` until the watch times out. Raises `Refused` on an API error."""
        query = f"watch=1&allowWatchBookmarks=true&timeoutSeconds={WATCH_SECONDS}&resourceVersion={resource_version}"
        with closing(self._connection()) as connection:
            connection.request("GET", f"{path}?{query}", headers=self._headers())
            answer = connection.getresponse()
            if answer.status != 200:
                raise Refused(answer.status, answer.read().decode(errors="replace"))
            for line in answer:
                event = json.loads(line)
                if event["type"] == "ERROR":
                    raise Refused(event["object"]["code"], event["object"]["message"])
                yield event

    @contextmanager
    def kept_open(self) -> Iterator[KubernetesApi]:
        """Yield a client that reuses one connection, for making many calls from a single thread."""
        session = KubernetesApi(self._port, self._authority)
        with closing(session._connection()) as session._kept:
            yield session

    def _call(self, method: str, path: str, body: Mapping[str, Any] | None = None) -> dict[str, Any]:
        if self._kept is not None:
            if time.monotonic() - self._used > _IDLE_SECONDS:
                self._kept.close()  # The next request reconnects.
            self._used = time.monotonic()
            return self._call_over(self._kept, method, path, body)
        with closing(self._connection()) as connection:
            return self._call_over(connection, method, path, body)

    def _call_over(
        self, connection: http.client.HTTPSConnection, method: str, path: str, body: Mapping[str, Any] | None
    ) -> dict[str, Any]:
        connection.request(method, path, json.dumps(body) if body is not None else None, self._headers())
        answer = connection.getresponse()
        text = answer.read().decode()
        if answer.status >= 300:
            raise Refused(answer.status, text)
        found: dict[str, Any] = json.loads(text)
        return found

    def _connection(self) -> http.client.HTTPSConnection:
        return _Connection(self._port, self._trust)

    @staticmethod
    def _headers() -> dict[str, str]:
        return {"Authorization": f"Bearer {ADMINISTRATOR_TOKEN}", "Content-Type": "application/json"}


class Informer(threading.Thread):
    """A thread that mirrors a collection by listing and then watching it. It lists again if its resource version has
    expired, and retries after connection errors.
    """

    def __init__(self, api: KubernetesApi, path: str) -> None:
        super().__init__(name="informer", daemon=True)
        self._api = api
        self._path = path
        self._is_over = threading.Event()
        self.objects: dict[str, str] = {}
        self.lists = 0
        self.was_gone = 0

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._is_over.set()
        self.join(WATCH_SECONDS + ANSWER_SECONDS)

    def run(self) -> None:
        version = ""
        while not self._is_over.is_set():
            try:
                version = self._watch(version or self._list())
            except Refused as refused:
                if refused.status == GONE:
                    self.was_gone += 1
                    version = ""
                self._is_over.wait(0.1)
            except OSError, http.client.HTTPException, ValueError:
                self._is_over.wait(0.1)

    def _list(self) -> str:
        listed = self._api.read(self._path)
        self.objects = {each["metadata"]["name"]: each["metadata"]["resourceVersion"] for each in listed["items"]}
        self.lists += 1
        version: str = listed["metadata"]["resourceVersion"]
        return version

    def _watch(self, version: str) -> str:
        for event in self._api.watch(self._path, version):
            metadata = event["object"]["metadata"]
            version = metadata["resourceVersion"]
            if event["type"] == "DELETED":
                self.objects.pop(metadata["name"], None)
            elif event["type"] != BOOKMARK:
                self.objects[metadata["name"]] = version
            if self._is_over.is_set():
                break
        return version
