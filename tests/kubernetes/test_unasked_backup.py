"""A namespace is deleted on a real API server, and nobody types anything until that server has compacted etcd's history."""

import base64
import re
from pathlib import Path

import pytest

from backstay.sources.live import LiveSource
from tests.support.backups.timer_hosts import timer_hosts
from tests.support.harness.peers import Peer, Tool
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.hosts.three_hosts import quickly
from tests.support.kubernetes.kubernetes_cli import ClusterCli

pytestmark = pytest.mark.timeout(900)

HOSTS = ("cp1", "cp2", "cp3")


def test_one_notice_arrives_and_its_command_restores_the_last_state_also_six_days_later(
    newest_peer: Peer, kubernetes: Tool, tmp_path: Path
) -> None:
    plane = ControlPlane(
        tmp_path / "plane",
        newest_peer,
        api_server=kubernetes.directory / "kube-apiserver",
        api_server_flags=("--etcd-compaction-interval=20s",),
        controllers=kubernetes.directory / "kube-controller-manager",
    )
    with plane, timer_hosts(tmp_path / "hosts") as hosts:
        plane.wait_ready()
        cli = ClusterCli(plane, kubernetes)
        names = ["production", "billing", *(f"team-{number}" for number in range(19))]
        cli.apply(
            [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}} for name in names],
            [
                {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "app", "namespace": name}}
                for name in names
            ],
        )
        cli.kubectl("-n", "production", "create", "deployment", "web", "--image=web")
        cli.wait_for(
            lambda: "default" in cli.kubectl("-n", "production", "get", "serviceaccounts").stdout,
            "the controllers do not create the service account",
        )
        hosts.variables["KUBECONFIG"] = str(plane.path(PKI) / "administrator.conf")
        hosts.wait(days=8)  # the age of the namespaces
        hosts.set_up([*cli.connection, "--no-archive"], HOSTS)

        def delete_and_forget(name: str, first: str) -> str:
            cli.kubectl("-n", name, "create", "secret", "generic", "today", "--from-literal=key=1234")
            cli.kubectl("-n", name, "patch", "configmap", "app", "-p", '{"data": {"colour": "green"}}')
            cli.kubectl("delete", "namespace", name, "--wait=false")
            for host in (first, *HOSTS):
                hosts.timer(host)
            cli.kubectl("wait", "--for=delete", f"namespace/{name}", "--timeout=120s")
            with LiveSource(quickly(plane)) as etcd:
                revision = etcd.revision
                cli.wait_for(lambda: etcd.compact_revision >= revision, "the API server does not compact")
            for host in HOSTS:
                hosts.timer(host)
            (notice,) = hosts.alerts
            hosts.alerts.clear()
            return str(notice["text"])

        def assert_last_state(name: str) -> None:
            values = cli.kubectl("-n", name, "get", "secret/today", "configmap/app", "-o", "jsonpath={..data.*}").stdout
            assert values.split() == [base64.b64encode(b"1234").decode(), "green"]

        notice = delete_and_forget("production", "cp2")
        assert "production (5 objects)" in notice
        assert re.search(r"Restored (and verified )?5 objects", hosts.paste(notice, host="cp2"))
        assert_last_state("production")

        notice = delete_and_forget("billing", "cp3")
        for _ in range(6):
            hosts.wait(days=1)
            for host in HOSTS:
                hosts.timer(host)
        assert not hosts.alerts
        assert [[one["name"] for one in hosts.listed(host)] for host in HOSTS] == [["billing"]] * 3
        hosts.paste(notice, "--identity", hosts.key)
        assert_last_state("billing")
