"""The deleted namespace: three hundred objects of two dozen kinds come back from a snapshot through a real API server.

`make test-kubernetes` runs this. With `-s` it prints what was exported, what the controllers made again, and the seconds.
"""

import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.harness.peers import Peer, Tool
from tests.support.hosts.kubelet import ControlPlane
from tests.support.kubernetes import kubernetes_shop
from tests.support.kubernetes.kubernetes_cli import NAMESPACE, ClusterCli

pytestmark = pytest.mark.timeout(1800)

AS_IT_WAS = ("--missing-in", "live", "--keep-addresses")
"""A Service with another address would count as changed."""


def test_a_deleted_namespace_comes_back_and_nothing_is_lost(
    newest_peer: Peer, kubernetes: Tool, tmp_path: Path
) -> None:
    snapshot = tmp_path / "backup.db"
    objects = [kubernetes_shop.definition(), *kubernetes_shop.objects(NAMESPACE)]
    assert len(objects) > 300
    assert len({each["kind"] for each in objects}) > 20
    with cluster(tmp_path / "first", newest_peer, kubernetes) as cli:
        cli.apply(objects[:1], objects[1:])
        cli.wait_for(lambda: cli.count("pods") >= 30, "the controllers make no pods")
        cli.backstay("snapshot", "save", str(snapshot), *cli.connection)
        cli.kubectl("delete", "namespace", NAMESPACE, "--timeout=240s")
        gone = cli.lost(snapshot, "-n", NAMESPACE)
        assert gone["counts"]["deleted"] >= 250

        begun = time.monotonic()
        said = cli.bring_back(snapshot, "-n", NAMESPACE, *AS_IT_WAS)
        seconds = time.monotonic() - begun
        kept = cli.wait_until_nothing_is_lost(snapshot, "-n", NAMESPACE)
        cli.wait_for(lambda: cli.count("pods") >= 30, "the controllers make no pods again")
        whole = cli.lost(snapshot)
        assert not [each for each in whole["changes"] if each["change"] != "created"], whole["changes"]
        report(
            f"Kubernetes {kubernetes.version}: {gone['counts']} gone, {kept['restored']} restored in {seconds:.0f} s",
            said,
        )

    with cluster(tmp_path / "second", newest_peer, kubernetes) as cli:
        cli.bring_back(snapshot, *AS_IT_WAS, fails=True)  # what has no definition yet is refused
        cli.wait_for(lambda: cli.kubectl("get", "cars", "-A", fails=True).returncode == 0, "the kind is not served")
        said = cli.bring_back(snapshot, *AS_IT_WAS)
        kept = cli.wait_until_nothing_is_lost(snapshot)
        report(f"into an empty cluster: {kept['restored']} restored", said)


@contextmanager
def cluster(root: Path, peer: Peer, kubernetes: Tool, *flags: str) -> Iterator[ClusterCli]:
    """A control plane with its controllers, until the end of the block."""
    plane = ControlPlane(
        root, peer, api_server=kubernetes.directory / "kube-apiserver", api_server_flags=flags,
        controllers=kubernetes.directory / "kube-controller-manager",
    )  # fmt: skip
    with plane:
        plane.wait_ready()
        yield ClusterCli(plane, kubernetes)


def report(what: str, said: str) -> None:
    sys.stdout.write(f"\n{what}\n{said}")
