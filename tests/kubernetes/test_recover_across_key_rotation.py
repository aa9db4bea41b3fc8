"""After `recover --at` across a change of keys, a real API server reads every Secret. So it does after the rollback."""

from pathlib import Path

import pytest

from tests.support.backups.protected_host import ProtectedHost
from tests.support.harness.peers import Peer, Tool
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.kubernetes.encrypted_values import configuration
from tests.support.kubernetes.kubernetes_api import KubernetesApi

FILE = f"{PKI}/encryption.yaml"
SECRETS = "/api/v1/namespaces/kube-system/secrets"

pytestmark = pytest.mark.timeout(900)


@pytest.mark.parametrize(
    ("old", "new", "count"),
    [("secretbox:one:a", "aesgcm:two:b", 3), ("aescbc:one:a", "aescbc:one:b", 1000)],
    ids=["rotated", "overwritten, with enough Secrets for a lucky padding"],
)
def test_the_secrets_of_the_backup_are_readable(
    newest_peer: Peer, kubernetes: Tool, tmp_path: Path, old: str, new: str, count: int
) -> None:
    program, flag = kubernetes.directory / "kube-apiserver", f"--encryption-provider-config={FILE}"
    plane = ControlPlane(tmp_path / "host", newest_peer, api_server=program, api_server_flags=[flag])
    plane.path(FILE).write_text(configuration(old))
    plane.path("/etc/kubernetes/admin.conf").write_text(plane.path(f"{PKI}/administrator.conf").read_text())
    with plane:
        plane.wait_ready()
        api = KubernetesApi(plane.ports.api_server, plane.path(PKI) / "ca.crt")
        for number in range(count):
            api.create(SECRETS, {"metadata": {"name": f"old-{number}"}})
        host = ProtectedHost(plane, tmp_path / "keys")
        host.configure()
        assert host.run("backup", "near", "--with-companions", "kubeadm") == 0
        with plane.client() as client:
            client.kv.delete_range(b"/registry/secrets/", range_end=b"/registry/secrets0")
        plane.path(FILE).write_text(configuration(new))
        plane.give_api_server()
        plane.wait_ready()
        api.create(SECRETS, {"metadata": {"name": "new"}})

        assert host.run("recover", "--at", "latest", "--cluster-name", plane.name, "--yes") == 0
        assert len(api.read(SECRETS)["items"]) == count

        assert host.run("recover", "--rollback", "--yes") == 0
        plane.wait_ready()
        assert plane.path(FILE).read_text() == configuration(new)
        assert [secret["metadata"]["name"] for secret in api.read(SECRETS)["items"]] == ["new"]
