"""Runs `backstay kube shell --write-kubeconfig` as a subprocess and sends raw HTTP requests to it."""

import base64
import http.client
import json
import signal
import ssl
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

ANSWER_SECONDS = 60.0
TABLE = {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io,application/json"}
METADATA = {"Accept": "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io"}


class Reply(NamedTuple):
    status: int
    text: str
    warnings: list[str]

    @property
    def json(self) -> Any:
        return json.loads(self.text)


class Served:
    """An HTTPS client configured from the kubeconfig that `kube shell` wrote."""

    def __init__(self, process: subprocess.Popen[bytes], kubeconfig: Path) -> None:
        self.process, self.kubeconfig = process, kubeconfig
        content = json.loads(kubeconfig.read_bytes())
        cluster = content["clusters"][0]["cluster"]
        self.context = content["current-context"]
        self._address = cluster["server"].removeprefix("https://")
        self._trust = ssl.create_default_context(
            cadata=base64.b64decode(cluster["certificate-authority-data"]).decode()
        )
        self._authorization = {"Authorization": f"Bearer {content['users'][0]['user']['token']}"}

    def request(
        self, path: str, headers: Mapping[str, str] | None = None, method: str = "GET", body: bytes | None = None
    ) -> Reply:
        """Send a request and read the complete response. A watch request must therefore set `timeoutSeconds`."""
        with closing(http.client.HTTPSConnection(self._address, timeout=ANSWER_SECONDS, context=self._trust)) as line:
            line.request(method, path, body, {**self._authorization, **(headers or {})})
            reply = line.getresponse()
            return Reply(reply.status, reply.read().decode(), reply.headers.get_all("Warning") or [])


@contextmanager
def served(directory: Path, *words: object, environment: Mapping[str, str] | None = None) -> Iterator[Served]:
    """Run `kube shell` on the source specified by `words` for the duration of the block."""
    kubeconfig = directory / "backup.kubeconfig"
    command = [sys.executable, "-m", "backstay", "kube", "shell", *map(str, words), f"--write-kubeconfig={kubeconfig}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=environment) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.readline(), "kube shell has ended"
            yield Served(process, kubeconfig)
        finally:
            process.send_signal(signal.SIGTERM)
