"""Three real kube-apiservers beside three members: everything is lost, and each host comes back by one command.

`make test-kubernetes` runs this. With `-s` it prints the measured seconds; on two quiet cores they should stay below 30 and 60.
"""

import sys
import time
from pathlib import Path

import pytest

from tests.support.harness import peers
from tests.support.harness.peers import Tool
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.hosts.three_hosts import Hosts, joining, recover
from tests.support.incidents.recoveries import save
from tests.support.kubernetes.kubernetes_api import Informer, KubernetesApi
from tests.support.kubernetes.kubernetes_recovery import CONFIGMAPS, VERSIONS, change_after_backup, check_objects, fill


def api_of(plane: ControlPlane) -> KubernetesApi:
    return KubernetesApi(plane.ports.api_server, plane.path(PKI) / "ca.crt")


@pytest.mark.parametrize("version", VERSIONS)
def test_three_api_servers_serve_what_the_backup_held(kubernetes: Tool, version: str, tmp_path: Path) -> None:
    peer = peers.peer(version)
    with Hosts(tmp_path, peer, api_server=kubernetes.directory / "kube-apiserver") as hosts:
        hosts.wait_ready()
        first = api_of(hosts["cp1"])
        fill(first, 0)
        with Informer(api_of(hosts["cp3"]), CONFIGMAPS) as informer:
            hosts["cp3"].wait_for(lambda: informer.lists == 1, "the informer does not list")
            backup = save(hosts["cp1"], tmp_path / "etcd.db")
            change_after_backup(first)
            hosts["cp3"].wait_for(lambda: "late" in informer.objects, "the informer is deaf")

            hosts.power_cut()
            hosts.wipe()
            hosts.power_on("cp1")
            begun = time.monotonic()
            founded = recover(hosts["cp1"], "--from", backup, "--gone", "cp2", "--gone", "cp3", etcd=peer.etcd)
            seconds_to_first = time.monotonic() - begun
            check_objects(first, 0)
            reports = {"cp1": founded}
            for name in ("cp2", "cp3"):
                hosts.power_on(name)
                reports[name] = recover(hosts[name], *joining(founded))
            hosts.wait_ready()
            seconds_to_all = time.monotonic() - begun
            same = hosts.same_everywhere()
            sys.stdout.write(
                f"\n{peer}, Kubernetes {kubernetes.version}: API ready on the first host after {seconds_to_first:.1f} s; "
                f"three voters with one HashKV ({same.hash}) and three API servers after {seconds_to_all:.1f} s\n"
            )
            for name, report in reports.items():
                steps = ", ".join(
                    f"{step} {seconds:.1f}" for step, seconds in report["seconds"].items() if seconds > 0.1
                )
                sys.stdout.write(f"  {name}: {steps}\n")
            assert hosts.voters() == ["cp1", "cp2", "cp3"]
            for plane in hosts:
                check_objects(api_of(plane), 0)
            hosts["cp3"].wait_for(lambda: informer.lists == 2, "the informer does not list again")
            api_of(hosts["cp2"]).create(CONFIGMAPS, {"metadata": {"name": "afterwards"}})
            hosts["cp3"].wait_for(lambda: "afterwards" in informer.objects, "the informer is deaf after the recovery")
            assert "late" not in informer.objects
