"""A firewall that blocks only incoming connections. The member behind it serves, through the connections that it has opened."""

import contextlib
import json
import shutil
from pathlib import Path

import pytest

from tests.support.hosts.installers import INSTALLERS
from tests.support.life.machine import require_machines
from tests.support.life.stock_cluster import StockCluster

FIREWALL = "table inet filter { chain input { type filter hook input priority 0; iifname eth0 tcp dport 2380 drop; }; }"


def codes_on(cluster: StockCluster, name: str) -> set[str]:
    report = json.loads(cluster.backstay(name, "doctor --only members,connections --quiet -o json").text)
    return {finding["code"] for finding in report["findings"]}


def test_doctor_sees_it_on_the_host_that_nobody_reaches_and_on_the_others(tmp_path: Path) -> None:
    require_machines()
    if shutil.which("nft") is None:
        pytest.skip("nftables is not installed")
    with contextlib.ExitStack() as opened:
        cluster = StockCluster(INSTALLERS["kubeadm"], 3, tmp_path, opened)
        cluster.install()
        assert "peers-blocked" not in codes_on(cluster, "cp3")

        cluster.machines["cp3"].do(f"echo '{FIREWALL}' | nft -f -")
        cluster.restart()
        assert "peers-blocked" in codes_on(cluster, "cp3")
        for name in ("cp1", "cp3"):
            screen = cluster.backstay(name, "doctor --skip clock,backups")
            assert (screen.status, "firewall" in screen.text) == (4, True)

        cluster.machines["cp3"].do("nft flush ruleset")
        cluster.restart()
        assert "peers-blocked" not in codes_on(cluster, "cp3")


def test_a_rule_against_only_new_connections_is_quoted_on_its_host(tmp_path: Path) -> None:
    """The members are still connected, and stay so until one of them restarts."""
    require_machines()
    if shutil.which("nft") is None:
        pytest.skip("nftables is not installed")
    with contextlib.ExitStack() as opened:
        cluster = StockCluster(INSTALLERS["kubeadm"], 3, tmp_path, opened)
        cluster.install()
        cluster.machines["cp3"].do(f"echo '{FIREWALL.replace('drop', 'tcp flags syn / syn,ack drop')}' | nft -f -")
        screen = cluster.backstay("cp3", "doctor --skip clock,backups").text
        assert "No problems found" not in screen
        assert "cp3: its firewall drops new peer connections" in " ".join(screen.split())
        assert "tcp dport 2380" in " ".join(screen.split())
