"""backstay is quiet on a cluster as its installer leaves it, through ordinary upkeep, and reports a member that dies."""

import contextlib
import itertools
from pathlib import Path

import pytest

from tests.support.harness.sampling import few
from tests.support.hosts.installers import INSTALLERS
from tests.support.life.machine import require_machines
from tests.support.life.stock_cluster import StockCluster

CONFIGURATION = "/etc/backstay/backstay.toml"
CASES = list(dict.fromkeys((("kubeadm", 1), ("talos", 3), *itertools.product(INSTALLERS, (1, 3)))))


def set_up(cluster: StockCluster, *, is_pod: bool) -> None:
    connection = cluster.connection_of("cp1") if is_pod else ""
    line = f"config init --to /var/lib/backups --schedule 02:00 --alert {cluster.alert_address} {connection} {CONFIGURATION}"
    assert cluster.backstay("cp1", line).status == 0
    if is_pod:  # as the chart's guide says
        file = cluster.machines["cp1"].path(CONFIGURATION)
        file.write_text(file.read_text().replace("[clusters.etcd]\n", "[clusters.etcd]\nkeys_elsewhere = true\n"))
    cluster.alerts.clear()


def assert_quiet(cluster: StockCluster, *, is_pod: bool) -> None:
    """The clock is that of the test's machine, and only the first host makes backups."""
    assert cluster.backstay("cp1", "run --now").status == 0
    status = cluster.backstay("cp1", "status")
    assert (status.status, status.text[:3]) == (0, "OK:")
    assert "healthy, checked" in status.text
    for name in dict.fromkeys(("cp1", max(cluster.machines))):
        skipped = "clock" if name == "cp1" else "clock,backups"
        doctor = cluster.backstay(name, f"doctor --skip {skipped} {cluster.connection_of(name) if is_pod else ''}")
        assert (doctor.status, "No problems found." in doctor.text) == (0, True)
    assert cluster.alerts == []


@pytest.mark.extended
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("case", few(CASES, 2), ids=lambda case: f"{case[0]}-{case[1]}")
def test_a_stock_cluster_is_quiet_until_a_member_dies(case: tuple[str, int], tmp_path: Path) -> None:
    require_machines()
    row, size = case
    is_pod = INSTALLERS[row].is_hidden
    with contextlib.ExitStack() as opened:
        cluster = StockCluster(INSTALLERS[row], size, tmp_path, opened)
        cluster.install()
        set_up(cluster, is_pod=is_pod)
        assert_quiet(cluster, is_pod=is_pod)
        for upkeep in (cluster.reboot, cluster.restart, cluster.renew_certificates, cluster.replace_authority):
            upkeep()
            assert_quiet(cluster, is_pod=is_pod)

        cluster.stop(f"cp{size}", "KILL")
        for minutes in (5, 10, 30):  # the others may need the first look to elect a leader
            cluster.set_clock_ahead(minutes=minutes)
            cluster.backstay("cp1", "run --once")
        assert cluster.backstay("cp1", "status").text.startswith("ETCD: An etcd member")
        dead = "member cp3" if size == 3 else "[member-unreachable]"
        assert any(alert["state"] == "failing" and dead in alert["text"] for alert in cluster.alerts)
