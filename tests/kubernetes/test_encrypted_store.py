"""`backstay serve` encrypts what an API server would, and a real API server then reads the directory on a real etcd.

`make test-kubernetes` runs this.
"""

import base64
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import trustme

from backstay.formats.data_directory import MEMBER
from tests.support.harness.peers import Peer, Tool
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.kubernetes.kubernetes_api import KubernetesApi
from tests.support.services.kms_plugin import running_plugin

FILE = "encryption.yaml"
CORE = "/api/v1/namespaces/default"
MARKER = "marmalade"

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(params=["aesgcm", "kms"])
def configuration(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[str]:
    """An EncryptionConfiguration for everything."""
    with running_plugin(tmp_path / "kms.sock") as plugin:
        key = base64.b64encode(bytes(range(32))).decode()
        provider = plugin.provider if request.param == "kms" else f"aesgcm: {{keys: [{{name: key1, secret: {key}}}]}}"
        yield (
            "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\n"
            f"resources:\n- resources: ['*.*']\n  providers:\n  - {provider}\n  - identity: {{}}\n"
        )


def test_an_api_server_reads_what_the_store_has_encrypted(
    configuration: str, newest_peer: Peer, kubernetes: Tool, tmp_path: Path
) -> None:
    file, authority = tmp_path / FILE, trustme.CA()
    file.write_text(configuration)
    serve = [sys.executable, "-m", "backstay", "serve", f"--encryption-config={file}"]
    api_server = kubernetes.directory / "kube-apiserver"
    first = ControlPlane(tmp_path / "first", newest_peer, api_server=api_server, store=serve, authority=authority)
    with first:
        first.wait_ready()
        api = KubernetesApi(first.ports.api_server, first.path(PKI) / "ca.crt")
        secret = {"metadata": {"name": "one"}, "stringData": {"text": MARKER}}
        version = api.create(f"{CORE}/secrets", secret)["metadata"]["resourceVersion"]
    stored = b"".join(each.read_bytes() for each in first.data.rglob("*") if each.is_file())
    assert MARKER.encode() not in stored and base64.b64encode(MARKER.encode()) not in stored

    second = ControlPlane(
        tmp_path / "second", newest_peer, api_server=api_server, authority=authority,
        api_server_flags=[f"--encryption-provider-config={PKI}/{FILE}"],
    )  # fmt: skip
    shutil.copytree(first.data / MEMBER, second.data / MEMBER)
    shutil.copy(file, second.path(PKI) / FILE)
    with second:
        second.wait_ready()
        api = KubernetesApi(second.ports.api_server, second.path(PKI) / "ca.crt")
        found = api.read(f"{CORE}/secrets/one")
        assert base64.b64decode(found["data"]["text"]).decode() == MARKER
        assert found["metadata"]["resourceVersion"] == version
        service = {"metadata": {"name": "web"}, "spec": {"type": "NodePort", "ports": [{"port": 80}]}}
        assert api.create(f"{CORE}/services", service)["spec"]["ports"][0]["nodePort"] >= 30_000
