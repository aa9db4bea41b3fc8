"""Test hosts that take scheduled backups of a small Kubernetes cluster to two repositories. The private key has been
moved off the hosts.
"""

import itertools
import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from backstay.cli.commands.console.site import made_site
from backstay.cli.output.reporter import Reporting
from backstay.etcd import Client, ConnectionOptions
from backstay.kube.objects import Settings
from backstay.resolve.connection_options import resolve
from backstay.resolve.repositories import Access
from backstay.resolve.sources import Sources
from tests.support.backups.timer_hosts import Said, TimerHosts, timer_hosts
from tests.support.console.console_pages import follow
from tests.support.console.console_server import served
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.hosts.kubelet import ControlPlane
from tests.support.kubernetes.namespace_lives import Namespaces
from tests.support.kubernetes.small_api_server import SmallApiServer
from tests.support.kubernetes.small_cluster import made

COPIES = ("near", "far")


class Story:
    """A test scenario with the README's configuration and two repositories. `cp1` took the latest backup and therefore
    runs the change archive.
    """

    def __init__(self, hosts: TimerHosts, cluster: Namespaces, server: SmallApiServer) -> None:
        self.hosts, self.cluster, self.server = hosts, cluster, server
        self.names = ["cp1"]
        self.keys = ["-i", hosts.key]

    def set_up(self, count: int = 1, *options: str, late: str = "") -> None:
        hosts = self.hosts
        places = [word for copy in COPIES for word in ("--to", hosts.root / copy)]
        night = f"{hosts.now() + timedelta(hours=12):%H}:00"
        hosts.must("config", "init", "--endpoints", self.server.etcd, *places, "--schedule", night, *options)
        self._text = re.sub(r"(?m)^state_dir.*", "", hosts.config.read_text())
        self.use(*(copy for copy in COPIES if copy != late))
        hosts.key.parent.mkdir()
        for file in (*hosts.root.glob("recovery-*"), hosts.root / hosts.key.name):
            file.rename(hosts.key.parent / file.name)
        self.names = [f"cp{number}" for number in range(1, count + 1)]
        for name, copy in itertools.product(self.names[1:], COPIES):
            kit = hosts.key.parent / f"recovery-{copy}.txt"
            hosts.must("admit", copy, "--writer", name, "--root-key", kit, host=name)
        for name in reversed(self.names):
            hosts.type("run", "--now", host=name)

    def use(self, *copies: str) -> None:
        self.hosts.config.write_text(
            re.sub(r"(?m)^repositories = .*", f"repositories = {json.dumps(copies)}", self._text)
        )

    def write(self, name: str, value: str) -> None:
        self.cluster.put(made("ConfigMap", name, data={"v": value}))

    def value(self, name: str) -> str | None:
        found = self.server.find("configmap", name, "shop")
        return found and found["data"]["v"]

    def tick(self) -> None:
        """Advance the clock by two minutes, run each host's scheduled command and then compact etcd as the API server would."""
        self.hosts.wait(minutes=2)
        for name in self.names:
            self.hosts.type("run", "--once", host=name)
        self.cluster.client.kv.compact(self.cluster.client.maintenance.status().header.revision, physical=True)
        self.cluster.client.kv.put(b"compact_rev_key", b"")

    @contextmanager
    def without(self, copy: str) -> Iterator[None]:
        place = self.hosts.root / copy
        away = place.rename(place.with_name("away"))
        yield
        away.rename(place)

    def json(self, *words: object, host: str = "cp1") -> Any:
        said = self.hosts.type(*words, "-o", "json", host=host)
        assert said.status in (0, 3), said.out + said.err
        return json.loads(said.out)

    def backups(self) -> int:
        return sum(len(list(self.hosts.root.glob(f"{copy}/manifests/*/*"))) for copy in COPIES)

    def console_page(self, address: str) -> str:
        environment = self.hosts.environment() | {"BACKSTAY_IDENTITY": str(self.hosts.key)}
        sources = Sources(resolve({}, {}), Access.from_arguments((), environment))
        with served(made_site("", sources, Settings(), Reporting()), environment) as console:
            return follow(console, address)

    def recovery_plan(self, etcd: EtcdProcess, *options: str) -> Said:
        """Run `recover --plan` on a machine that has the peer URL of `etcd` but none of its data."""
        root = self.hosts.root / "node"
        plane = ControlPlane(root, peers.newest())
        manifest = root / "etc/kubernetes/manifests/etcd.yaml"
        manifest.write_text(manifest.read_text().replace(plane.peer_url, etcd.peer_url))
        self.hosts.config.write_text(self.hosts.config.read_text().replace(etcd.endpoint, plane.endpoint))
        with pytest.MonkeyPatch.context() as patch:
            patch.setitem(self.hosts.variables, "BACKSTAY_HOST_ROOT", str(root))
            return self.hosts.type("recover", "--plan", "-v", "--config", self.hosts.config, *self.keys, *options)


@pytest.fixture
def story(etcd: EtcdProcess, server: SmallApiServer, tmp_path: Path) -> Iterator[Story]:
    with timer_hosts(tmp_path / "hosts") as hosts, Client(ConnectionOptions.of([etcd.endpoint])) as client:
        hosts.variables["KUBECONFIG"] = str(server.kubeconfig)
        cluster = Namespaces(client, hosts.now)
        cluster.create("shop", 20, days_ago=30)
        cluster.create("pay", 3, days_ago=30)
        running = Story(hosts, cluster, server)
        cluster.compact()
        running.write("menu", "night")
        yield running
