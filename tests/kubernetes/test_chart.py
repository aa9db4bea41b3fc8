"""The Helm chart on a real API server with its scheduler and controllers: it saves, verifies, maintains and restores.

`make test-kubernetes` runs this. The pods run from the files of the image, which needs root; `tests/support/kubernetes/node.py`
starts them.
"""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

import backstay
from tests.support.harness import peers
from tests.support.harness.peers import Peer, Tool
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.kubernetes.kubernetes_api import KubernetesApi
from tests.support.kubernetes.kubernetes_scheduler import Cluster, scheduler
from tests.support.kubernetes.node import Node
from tools.chart import pack_chart
from tools.image.__main__ import main as build_image

CONFIGURATION = f"""
[tiers.own]
like = "critical"
archive = "7d"

[repositories.near]
location = "/srv/backups"

[clusters.payments]
endpoints = ["ENDPOINT"]
cacert = "{PKI}/etcd/ca.crt"
cert = "{PKI}/apiserver-etcd-client.crt"
key = "{PKI}/apiserver-etcd-client.key"
tier = "own"
repositories = ["near"]
"""
NAMESPACE = ("--namespace", "kube-system")

pytestmark = pytest.mark.timeout(900)


class HelmCli:
    """An administrator with helm, kubectl and backstay, and the node whose pods back up etcd."""

    def __init__(self, plane: ControlPlane, kubernetes: Tool, node: Node, place: Path) -> None:
        self.plane, self.node, self._place = plane, node, place
        self.cluster = Cluster(plane, kubernetes)
        self._package = pack_chart(place, backstay.__version__, "registry.example/backstay")
        self.configuration = place / "backstay.toml"
        self.configuration.write_text(CONFIGURATION.replace("ENDPOINT", plane.endpoint))
        self.repository, self.identity = plane.path("/srv/backups"), place / "operator.key"

    def helm(self, *words: str, status: int = 0) -> str:
        """What helm prints."""
        access = f"--kubeconfig={self.plane.path(PKI) / 'administrator.conf'}"
        command = [peers.tool("helm").program, *words, *NAMESPACE, access]
        environment = {"HOME": str(self._place), "PATH": ""}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=300, check=False)
        assert done.returncode == status, f"{done.stdout}\n{done.stderr}\n{self.node.log('backstay-payments-test')}"
        return done.stdout + done.stderr

    def install(self, *options: str, status: int = 0) -> str:
        return self.helm(
            "install", "backstay", str(self._package), "--set-file", f"configuration={self.configuration}", *options, status=status
        )  # fmt: skip

    def backstay(self, *words: str | Path) -> str:
        done = subprocess.run([sys.executable, "-m", "backstay", *words], capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def backups(self) -> list[str]:
        return [each["id"] for each in json.loads(self.backstay("list", self.repository, "-o", "json"))]

    def job(self, cronjob: str) -> str:
        """Run a job of the CronJob at once; what its pod has printed."""
        name = f"{cronjob}-now"
        self.cluster.run("create", "job", name, f"--from=cronjob/{cronjob}", *NAMESPACE)
        self.cluster.run("wait", "--for=condition=complete", "--timeout=55s", f"job/{name}", *NAMESPACE)
        (pod,) = json.loads(self.cluster.run("get", "pods", "-l", f"job-name={name}", *NAMESPACE, "-o", "json"))[
            "items"
        ]
        self.cluster.run("delete", "job", name, *NAMESPACE)
        return self.node.log(pod["metadata"]["name"])


@pytest.fixture(scope="module")
def image(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The files of the image of this tree."""
    root = tmp_path_factory.mktemp("image") / "root"
    assert build_image(["--root", str(root)]) == 0
    return root


@pytest.fixture
def cli(image: Path, newest_peer: Peer, kubernetes: Tool, tmp_path: Path) -> Iterator[HelmCli]:
    """A control plane whose etcd nobody has backed up, and a repository that trusts its node."""
    plane = ControlPlane(
        tmp_path / "host", newest_peer, api_server=kubernetes.directory / "kube-apiserver",
        controllers=kubernetes.directory / "kube-controller-manager",
    )  # fmt: skip
    with plane:
        plane.wait_ready()
        api = KubernetesApi(plane.ports.api_server, plane.path(PKI) / "ca.crt")
        with (
            scheduler(plane, kubernetes, tmp_path / "scheduler.log"),
            Node(api, "control-plane-1", plane.root, image, tmp_path) as node,
        ):
            found = HelmCli(plane, kubernetes, node, tmp_path)
            found.repository.mkdir(parents=True)
            state = ("--state-dir", plane.path("/var/lib/backstay"))
            found.backstay("init", found.repository, *state, "--new-identity", found.identity)
            yield found


def test_the_chart_saves_archives_maintains_verifies_and_restores(cli: HelmCli) -> None:
    cli.cluster.run("create", "secret", "generic", "operator", f"--from-file={cli.identity}", *NAMESPACE)
    cli.cluster.run("create", "configmap", "prices", "--from-literal=tea=3", "-n", "default")
    cli.install("--set", "secrets.identity=operator")
    cli.helm("test", "backstay", "--timeout", "120s")
    assert "drill: restored" in cli.node.log("backstay-payments-test")
    cli.plane.wait_for(lambda: len(cli.backups()) >= 2, "neither the CronJob nor the archive makes a backup")
    assert "latest backup test-restored" in cli.job("backstay-payments-maint")
    restored = cli.configuration.with_name("back.db")
    cli.backstay("restore", cli.repository, "--to", restored, "--identity", cli.identity)
    assert "prices" in cli.backstay("kube", "get", restored, "configmaps", "-n", "default")


def test_helm_takes_over_the_objects_of_deploy_and_backups_continue(cli: HelmCli) -> None:
    image = ("--image", f"registry.example/backstay:{backstay.__version__}")
    manifests = cli.backstay("deploy", "cronjob", "--config", cli.configuration, *image, "-o", "json")
    cli.cluster.run("apply", "-f", "-", given=json.loads(manifests))
    cli.plane.wait_for(cli.backups, "neither the CronJob nor the archive makes a backup")
    get = ("get", "cronjob,deployment,configmap,serviceaccount", "-l", "app.kubernetes.io/name=backstay", *NAMESPACE)

    def objects() -> dict[str, object]:
        found = json.loads(cli.cluster.run(*get, "-o", "json"))["items"]
        return {
            each["metadata"]["uid"]: each["spec"] if each["kind"] == "CronJob" else each.get("data") for each in found
        }

    before = objects()
    assert "exists and cannot be imported into the current release" in cli.install(status=1)
    cli.install("--take-ownership")
    assert objects() == before
    cli.helm("test", "backstay", "--timeout", "120s")
    said = cli.node.log("backstay-payments-test")
    assert "saved to 1 of 1 repository" in said
    assert "a full backup" not in said
