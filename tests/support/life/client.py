"""A Kubernetes client that writes continuously and records which writes were acknowledged."""

import base64
import contextlib
import http.client
import itertools
import json
import ssl
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from tests.support.kubernetes.kubernetes_api import Refused

NAMESPACES = "/api/v1/namespaces"
KINDS = ("configmaps", "secrets")
FAILURES = (Refused, OSError, http.client.HTTPException)
_PAUSE_SECONDS = 1.0
_OBJECTS = 10


@dataclass(frozen=True)
class ApiServer:
    """A client for one API server that authenticates with a certificate or a token."""

    address: str
    tls: ssl.SSLContext
    token: str = ""

    def call(self, method: str, path: str, body: object = None) -> Any:
        headers = {"Content-Type": "application/json"} | (
            {"Authorization": f"Bearer {self.token}"} if self.token else {}
        )
        connection = http.client.HTTPSConnection(self.address, 6443, timeout=10, context=self.tls)
        with contextlib.closing(connection):
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            answer = connection.getresponse()
            text = answer.read().decode()
        if answer.status >= 300:
            raise Refused(answer.status, text)
        return json.loads(text) if text.startswith("{") else text

    def is_ready(self) -> bool:
        with contextlib.suppress(*FAILURES):
            return bool(self.call("GET", "/readyz"))
        return False

    def put(self, namespace: str, kind: str, name: str, number: int) -> None:
        """Create or replace an object whose only value is `number`."""
        text = base64.b64encode(b"%d" % number).decode() if kind == "secrets" else str(number)
        collection, body = f"{NAMESPACES}/{namespace}/{kind}", {"metadata": {"name": name}, "data": {"number": text}}
        try:
            self.call("PUT", f"{collection}/{name}", body)
        except Refused as refused:
            if refused.status != 404:
                raise
            self.call("POST", collection, body)

    def rewrite(self, path: str) -> None:
        """Rewrite an object unchanged. Conflicts are ignored, because they mean that another client has just rewritten it."""
        try:
            self.call("PUT", path, self.call("GET", path))
        except Refused as refused:
            if refused.status != 409:
                raise

    def numbers(self, namespace: str) -> dict[tuple[str, str], int]:
        """Return the number stored in each ConfigMap and Secret of a namespace, keyed by kind and name."""
        return {
            (kind, item["metadata"]["name"]): int(decode(item["data"]["number"]))
            for kind, decode in zip(KINDS, (str, base64.b64decode), strict=True)
            for item in self.call("GET", f"{NAMESPACES}/{namespace}/{kind}")["items"]
        }


class Client:
    """A background client that writes increasing numbers to ConfigMaps and Secrets in the `office` namespace, through
    any available API server.
    """

    def __init__(self, servers: Callable[[], Sequence[ApiServer]], now: Callable[[], datetime]) -> None:
        self._servers, self._now = servers, now
        self._ledger: list[tuple[datetime, tuple[str, str], int]] = []
        self._seconds: list[float] = []
        self._is_over = threading.Event()
        self._turn = threading.Lock()

    @property
    def writes(self) -> int:
        return len(self._ledger)

    @property
    def recent_seconds(self) -> list[float]:
        """The write latencies from roughly the last two minutes."""
        return self._seconds[-120:]

    @contextlib.contextmanager
    def writing(self) -> Iterator[None]:
        thread = threading.Thread(target=self._write)
        thread.start()
        try:
            yield
        finally:
            self._is_over.set()
            thread.join()

    @contextlib.contextmanager
    def disaster(self, allowed_since: datetime) -> Iterator[None]:
        """Pause writes during a simulated disaster, because a new write could mask a lost one. Writes made since
        `allowed_since` are allowed to be lost.
        """
        with self._turn:
            self._ledger = [entry for entry in self._ledger if entry[0] < allowed_since]
            yield

    def acknowledged(self) -> dict[tuple[str, str], int]:
        """Return the last acknowledged number for each object."""
        return {name: number for _, name, number in list(self._ledger)}

    def _write(self) -> None:
        for number in itertools.count():
            if self._is_over.wait(_PAUSE_SECONDS):
                return
            name = KINDS[number % 2], f"file-{number % _OBJECTS}"
            with self._turn:
                for server in self._servers():
                    with contextlib.suppress(*FAILURES):
                        begun = time.monotonic()
                        server.put("office", *name, number)
                        self._seconds.append(time.monotonic() - begun)
                        self._ledger.append((self._now(), name, number))
                        break
