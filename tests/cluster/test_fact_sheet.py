"""What `doctor` shows on a real node, where no rule of its own knows the cause, or where etcd is gone."""

import re

from tests.support.incidents.screen_size import excess_of
from tests.support.kubernetes.real_cluster import ETCD_MANIFEST, Host, Scenario

SUPER_ADMIN = "kubectl --kubeconfig /etc/kubernetes/super-admin.conf"


def back_up(host: Host) -> None:
    host.check("mkdir -p /etc/backstay; sudo backstay config init --to /mnt/backups /etc/backstay/backstay.toml")
    host.check("sudo backstay run --now --once")


def doctor(host: Host) -> str:
    """The screen of an outage."""
    result = host.run("sudo backstay doctor")
    assert result.status in (3, 4), result
    assert not excess_of(result.out, members=1), result
    return result.out


def next_in(screen: str) -> str:
    return re.search(r"^NEXT: +(.*)", screen, re.MULTILINE)[1]


def test_a_probe_that_kills_etcd_is_shown_in_the_words_of_the_kubelet(host: Host) -> None:
    """etcd's metrics move to another port, and the liveness probe still asks the old one."""
    edits = (
        r"s#\(--listen-metrics-urls=.*\):2381#\1:2391#",
        "/startupProbe:/,/timeoutSeconds/d",
        "s/periodSeconds: 120/periodSeconds: 45/",
        "s/failureThreshold: .*/failureThreshold: 2/",
    )
    script = "; ".join(edits)
    host.check(f"sed '{script}' {ETCD_MANIFEST} >/run/edited; cat /run/edited >{ETCD_MANIFEST}")
    host.until("ls /var/log/pods/kube-system_etcd-*/etcd/2.log && pgrep -f '^etcd .*:2391'")
    host.until("ectl endpoint health")
    screen = doctor(host)
    words = " ".join(screen.split())
    assert "the liveness probe checks 127.0.0.1:2381" in words, screen
    assert 'kubelet: "Liveness probe failed: Get http://127.0.0.1:2381/livez' in words, screen
    assert re.search(r"^process +! .*restarts", screen, re.MULTILINE), screen


def test_after_kubeadm_reset_the_next_step_brings_the_host_back(host: Host, scenario: Scenario) -> None:
    created = host.create("shop")
    back_up(host)
    with scenario.outage(host):
        host.check("kubeadm reset --force")
        scenario.begin_repair()
        screen = doctor(host)
        assert "etcd is accepting requests" not in " ".join(screen.split())
        assert next_in(screen).startswith("sudo backstay recover"), screen
        host.check(f"{next_in(screen)} --yes")
    assert created in scenario.after
    host.until("kubectl wait --for=condition=Ready node/cp1")


def test_the_printed_kube_restore_lets_locked_out_administrators_in_again(host: Host) -> None:
    back_up(host)
    host.check(f"{SUPER_ADMIN} delete clusterrolebinding kubeadm:cluster-admins")
    host.until("kubectl get nodes 2>&1 | grep Forbidden")
    host.until_cause("locked-out")
    screen = doctor(host)
    assert "forbidden" in screen.lower()
    assert next_in(screen).startswith("sudo backstay kube restore clusterrolebinding/"), screen
    host.check(f"{next_in(screen)} --yes")
    host.until("kubectl get nodes")
    assert host.diagnosis()["cause"] != "locked-out"
