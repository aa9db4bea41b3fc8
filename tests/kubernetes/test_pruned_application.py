"""An application changes twice and is pruned on a real API server, and nobody types anything until etcd has forgotten that."""

import base64
from collections.abc import Sequence
from pathlib import Path

import pytest

from backstay.sources.live import LiveSource
from tests.support.backups.timer_hosts import timer_hosts
from tests.support.harness.peers import Peer, Tool
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.hosts.three_hosts import quickly
from tests.support.kubernetes.kubernetes_cli import ClusterCli

pytestmark = pytest.mark.timeout(900)

IMAGES = ("web:1", "web:2", "web:3")
TOKENS = tuple(base64.b64encode(word).decode() for word in (b"first", b"second", b"third"))


@pytest.mark.parametrize("names", [("cp1",), ("cp1", "cp2", "cp3")], ids=["one host", "three hosts"])
def test_each_version_can_be_seen_and_the_last_one_comes_back_also_six_days_later(
    newest_peer: Peer, kubernetes: Tool, tmp_path: Path, names: Sequence[str]
) -> None:
    plane = ControlPlane(
        tmp_path / "plane",
        newest_peer,
        api_server=kubernetes.directory / "kube-apiserver",
        api_server_flags=("--etcd-compaction-interval=20s",),
    )
    with plane, timer_hosts(tmp_path / "hosts") as hosts:
        plane.wait_ready()
        cli = ClusterCli(plane, kubernetes)
        cli.apply([{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": f"team-{n}"}} for n in range(20)])
        today, later = applications = ("team-1", "team-2")
        for namespace in applications:
            cli.kubectl("-n", namespace, "create", "deployment", "web", f"--image={IMAGES[0]}")
            cli.kubectl("-n", namespace, "create", "secret", "generic", "env", "--from-literal=token=first")
        hosts.variables["KUBECONFIG"] = str(plane.path(PKI) / "administrator.conf")
        hosts.set_up(cli.connection, names)

        def run_timers(**after: float) -> None:
            hosts.wait(**after)
            for name in reversed(names):
                hosts.timer(name)

        def see_and_restore(namespace: str, host: str, *key: object) -> None:
            for name, values in (("deployment/web", IMAGES), ("secret/env", TOKENS)):
                history = hosts.must("kube", "history", name, "-n", namespace, "--show-secrets", *key, host=host)
                assert all(value in history for value in values) and "deleted" in history.splitlines()[-1], history
            selection = ("deployment/web", "secret/env", "-n", namespace)
            hosts.must("kube", "restore", *selection, "--yes", "--wait", "0s", *key, host=host)
            restored = cli.kubectl("get", *selection, "-o", "jsonpath={..image} {..token}").stdout
            assert restored.split() == [IMAGES[-1], TOKENS[-1]]

        for image, token in zip(IMAGES[1:], TOKENS[1:], strict=True):
            run_timers(minutes=2)
            for namespace in applications:
                cli.kubectl("-n", namespace, "set", "image", "deployment/web", f"web={image}")
                cli.kubectl("-n", namespace, "patch", "secret", "env", "-p", f'{{"data": {{"token": "{token}"}}}}')
        for namespace in applications:
            cli.kubectl("-n", namespace, "delete", "deployment/web", "secret/env")
        with LiveSource(quickly(plane)) as etcd:
            pruned = etcd.revision
            for _ in range(15):
                run_timers(minutes=2)
            while etcd.compact_revision < pruned:
                seen = etcd.revision
                cli.wait_for(lambda seen=seen: etcd.revision > seen, "the API server writes nothing")
                run_timers()
        assert not hosts.backups(extra=True)
        for other in names[:-1]:  # only the host that stores the changes has their key
            assert "--identity" in hosts.type("kube", "history", "secret/env", "-n", today, host=other).err
        see_and_restore(today, names[-1])

        for _ in range(6):
            run_timers(days=1)
        see_and_restore(later, names[0], "--identity", hosts.key)
        assert not hosts.alerts
