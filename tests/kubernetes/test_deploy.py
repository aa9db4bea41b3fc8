"""The CronJob of `backstay deploy` as a real API server sees it: accepted by a server-side dry run, nothing of it unknown.

`make test-kubernetes` runs this.
"""

import subprocess
from pathlib import Path

from tests.support.harness.peers import Peer, Tool
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.kubernetes.kubernetes_deployment import CONFIGURATION, deployed

VARIATIONS = (
    [],
    ["--node", "control-plane-1", "--signing-key-secret", "signing", "--metrics-dir", "/var/lib/node_exporter"],
    ["--namespace", "backups", "--pull-secret", "registry", "--schedule", "15 3 * * 1-5"],
)


def test_every_manifest_passes_a_server_side_dry_run(newest_peer: Peer, kubernetes: Tool, tmp_path: Path) -> None:
    with ControlPlane(tmp_path / "host", newest_peer, api_server=kubernetes.directory / "kube-apiserver") as plane:
        plane.wait_ready()
        kubectl = [kubernetes.directory / "kubectl", f"--kubeconfig={plane.path(PKI) / 'administrator.conf'}"]
        for name in ("kube-system", "backups"):
            subprocess.run([*kubectl, "create", "namespace", name], capture_output=True, check=False)
        for tier in ("critical", "development"):
            (tmp_path / "backstay.toml").write_text(CONFIGURATION.replace("TIER", tier))
            for variation in VARIATIONS:
                manifests = deployed(tmp_path, variation)
                done = subprocess.run(
                    [*kubectl, "apply", "--dry-run=server", "--validate=strict", "-o", "name", "-f", "-"],
                    input=manifests,
                    env={"HOME": str(tmp_path)},
                    capture_output=True,
                    text=True,
                    timeout=60,
                    check=False,
                )
                # Whatever the server has to say of a manifest, kubectl repeats on standard error.
                assert (done.returncode, _remarks(done.stderr)) == (0, []), done.stderr
                assert done.stdout.split()[-3:] == [
                    f"{kind}/backstay-payments" for kind in ("serviceaccount", "configmap", "cronjob.batch")
                ]


def _remarks(said: str) -> list[str]:
    # A namespace that was made without `apply` gets an annotation from it; that is no remark on the manifest.
    return [line for line in said.splitlines() if "missing the kubectl.kubernetes.io/last-applied" not in line]
