"""After an installer has overwritten the encryption key, `doctor`'s command makes older and newer Secrets readable."""

import base64
import json
import shlex
from pathlib import Path

import pytest

from backstay.host.api_server_readiness import readiness
from tests.support.backups.protected_host import ProtectedHost
from tests.support.harness.peers import Peer, Tool
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.incidents.followed_advice import SKIPPED
from tests.support.kubernetes.encrypted_values import configuration
from tests.support.kubernetes.kubernetes_api import KubernetesApi

FILE = f"{PKI}/encryption.yaml"
SECRETS = "/api/v1/namespaces/kube-system/secrets"

pytestmark = pytest.mark.timeout(900)


@pytest.mark.parametrize(
    ("old", "new", "count"),
    [("secretbox:one:a", "aesgcm:two:b", 3), ("aescbc:one:a", "aescbc:one:b", 1000)],
    ids=["another name", "the same name, with enough Secrets for a valid padding by chance"],
)
def test_the_printed_command_makes_older_and_newer_secrets_readable(
    newest_peer: Peer,
    kubernetes: Tool,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    old: str,
    new: str,
    count: int,
) -> None:
    program = kubernetes.directory / "kube-apiserver"
    flags = [f"--encryption-provider-config={FILE}"]
    plane = ControlPlane(tmp_path / "host", newest_peer, api_server=program, api_server_flags=flags)
    plane.path(FILE).write_text(configuration(old))
    plane.path("/etc/kubernetes/admin.conf").write_text(plane.path(f"{PKI}/administrator.conf").read_text())
    with plane:
        plane.wait_ready()
        api = KubernetesApi(plane.ports.api_server, plane.path(PKI) / "ca.crt")
        for number in range(count):
            api.create(SECRETS, {"metadata": {"name": f"old-{number}"}, "stringData": {"v": f"old-{number}"}})
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        host.configure(archives=False)
        host.config.write_text(host.config.read_text() + 'companions = ["kubeadm"]\nwatch = false\n')
        assert host.run("run", "--once") == 0, host.err
        (backup,) = host.json("list", "near")

        plane.path(FILE).write_text(configuration(new))
        plane.give_api_server()
        plane.wait_for(lambda: readiness(plane.ports.api_server) == 500, "the API server does not respond")
        plane.wait_for(lambda: api.status_of("/api/v1/namespaces/kube-system") == 200, "it serves no request")
        for number in range(count):
            api.create(SECRETS, {"metadata": {"name": f"new-{number}"}, "stringData": {"v": f"new-{number}"}})
        host.run("run", "--once")

        host.run("doctor", *SKIPPED, "-o", "json")
        answer = json.loads(host.out)
        assert answer["cause"] == "encryption-key-missing"
        assert f"near@{backup['id']}" in answer["sentence"]
        words = shlex.split(answer["next_command"], comments=True)
        host.run(*words[words.index("backstay") + 1 :], "--yes")

        assert "DONE:  repaired" in host.out, host.out
        secrets = api.read(SECRETS)["items"]
        assert len(secrets) == 2 * count
        assert all(base64.b64decode(one["data"]["v"]).decode() == one["metadata"]["name"] for one in secrets)
        assert host.run("run", "--once") == 0, host.err
        host.run("doctor", *SKIPPED, "-o", "json")
        assert json.loads(host.out)["cause"] == "none"
