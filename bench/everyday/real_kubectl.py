"""Times `kubectl get pods -A -o yaml` against a real API server on loopback."""

import http.client
import json
import ssl
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from http import HTTPStatus
from pathlib import Path

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from bench import measure
from bench.everyday import objects
from tests.support.etcd.etcd_process import EtcdProcess, free_ports
from tests.support.harness import peers

RELEASE = "kubernetes-1.34"
_TOKEN = "benchmark"  # only for a temporary server on loopback
_START_SECONDS = 300
_COPIED = (b"/registry/pods/", b"/registry/namespaces/")
"""Other kinds, such as webhooks and APIServices, would make the API server connect to addresses that do not exist here."""


def seconds(programs: Path, directory: Path, clones: int) -> float:
    """Return the CPU time of kubectl and the API server for one request. The start of the server and etcd's time are excluded."""
    directory.mkdir()
    with EtcdProcess(peers.newest(), directory / "etcd") as etcd:
        objects.store(etcd.endpoint, (item for item in objects.cluster(clones) if item[0].startswith(_COPIED)))
        with _api_server(programs, directory, etcd.endpoint) as server:
            kubectl = [
                programs / "kubectl",
                "--kubeconfig",
                directory / "kubeconfig",
                "--cache-dir",
                directory / "cache",
            ]
            measure.run([*kubectl, "get", "namespaces"])  # fills the discovery cache
            before = measure.processor_seconds(server)
            client = measure.run([*kubectl, "get", "pods", "-A", "-o", "yaml"])
            return client.processor_seconds + measure.processor_seconds(server) - before


@contextmanager
def _api_server(programs: Path, directory: Path, etcd: str) -> Iterator[int]:
    """Run an API server, write its kubeconfig, and yield its process ID when it is ready."""
    (port,) = free_ports(1)
    url = f"https://127.0.0.1:{port}"
    _write_credentials(directory, url)
    flags = {
        "etcd-servers": etcd,
        "bind-address": "127.0.0.1",
        "advertise-address": "127.0.0.1",
        "endpoint-reconciler-type": "none",
        "secure-port": port,
        "cert-dir": directory,
        "token-auth-file": directory / "tokens.csv",
        "service-cluster-ip-range": "10.96.0.0/16",
        "service-account-issuer": "benchmark",
        "service-account-key-file": directory / "sa.key",
        "service-account-signing-key-file": directory / "sa.key",
    }
    command = [str(programs / "kube-apiserver"), *(f"--{name}={value}" for name, value in flags.items())]
    log = directory / "api-server.log"
    with log.open("wb") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            deadline = time.monotonic() + _START_SECONDS
            while not _is_ready(url, directory / "apiserver.crt"):
                if process.poll() is not None or time.monotonic() > deadline:
                    raise measure.BenchFailed(f"the API server did not start:\n{log.read_text()[-2000:]}")
                time.sleep(0.5)
            yield process.pid
        finally:
            process.kill()


def _write_credentials(directory: Path, url: str) -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    form = serialization.PrivateFormat.TraditionalOpenSSL
    (directory / "sa.key").write_bytes(
        key.private_bytes(serialization.Encoding.PEM, form, serialization.NoEncryption())
    )
    (directory / "tokens.csv").write_text(f"{_TOKEN},admin,admin,system:masters\n")
    kubeconfig = {
        "clusters": [{"name": "here", "cluster": {"server": url, "certificate-authority": "apiserver.crt"}}],
        "users": [{"name": "here", "user": {"token": _TOKEN}}],
        "contexts": [{"name": "here", "context": {"cluster": "here", "user": "here"}}],
        "current-context": "here",
    }
    (directory / "kubeconfig").write_text(json.dumps(kubeconfig))


def _is_ready(url: str, authority: Path) -> bool:
    with suppress(OSError):
        trust = ssl.create_default_context(cafile=authority)
        trust.verify_flags &= ~ssl.VERIFY_X509_STRICT  # the self-signed certificate of the API server does not pass
        with closing(
            http.client.HTTPSConnection(url.removeprefix("https://"), context=trust, timeout=10)
        ) as connection:
            connection.request("GET", "/readyz", headers={"Authorization": f"Bearer {_TOKEN}"})
            return connection.getresponse().status == HTTPStatus.OK
    return False
