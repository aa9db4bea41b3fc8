"""A real kubeadm node that 0.7.0 has set up: the upgrade, a reboot, and a deletion that only the timer sees."""

from __future__ import annotations

import re

import backstay
from tests.support.kubernetes.real_cluster import Boot, Host, Scenario

README = "README.md"
GUIDE = "docs/guide/upgrade.md"
CONFIGURATION = "/etc/backstay/backstay.toml"
MAILS = "/var/lib/backstay/mails"
NO_RUN = "! systemctl list-jobs | grep backstay-etcd"
RUNS_OF_THIS_BOOT = "journalctl -b -u backstay-etcd -o cat | grep -cE '^(Finished|Failed to start)'"


def test_an_upgraded_host_is_quiet_after_a_reboot_and_its_timer_saves_a_deleted_namespace(
    boot: Boot, scenario: Scenario
) -> None:
    (host,) = boot("control-plane", is_busy=True)
    host.until_ready()
    host.open_shop()
    create_other_objects(host)
    set_up_with_last_release(host)
    old_backups = list_backups(host)
    old_timer = host.check("systemctl cat backstay-etcd.timer")

    upgrade(host)
    assert backstay.__version__ in host.check("backstay version")
    assert host.check("systemctl cat backstay-etcd.timer") != old_timer
    assert old_backups < list_backups(host)

    reboot(host)
    assert_quiet(host)
    wait_for_timer(host)
    assert_quiet(host)

    host.check("kubectl create configmap late -n production --from-literal=since=backup")
    with scenario.outage(host):
        host.check("kubectl delete namespace production --timeout 10m")
        wait_for_timer(host)
        compact_history(host)
        scenario.begin_repair()
        status = host.type(README, "sudo backstay status").out
        assert "DELETED: namespace production" in status
        (command,) = re.findall(r"Bring it back: +(.*)", status)
        host.check(f"{command} --yes")
    host.until_rolled_out()
    assert {key for key in scenario.lost if "/endpointslices/" not in key} == set(), "slices get new names"
    assert host.check("kubectl get configmap late -n production -o jsonpath='{.data.since}'") == "backup"
    assert "DELETED" not in host.type(README, "sudo backstay status").out
    assert_quiet(host)


def create_other_objects(host: Host) -> None:
    """If the shop were most of the cluster, its deletion would cause the warning about a mass deletion instead."""
    for number in range(10):
        host.create(f"other-{number}")


def set_up_with_last_release(host: Host) -> None:
    """README's set-up, whose secret keys then leave the host. The next backup is half a day away."""
    host.check("dpkg --purge backstay; dpkg --install released/backstay_0.7.0_amd64.deb; mkdir -p /mnt/nas")
    options = f"--schedule $(date -d '12 hours' +%H:00) --keep-daily 7 {CONFIGURATION}"
    host.type(README, "sudo backstay config init --to /mnt/backups --to /mnt/nas", options)
    host.mail_alerts(CONFIGURATION)
    host.type(README, "sudo backstay deploy systemd --start")
    host.check("rm /etc/backstay/operator.key")


def upgrade(host: Host) -> None:
    """The steps of the upgrade guide. Only later alerts count."""
    host.type(GUIDE, "sudo systemctl stop backstay-CLUSTER.timer", CLUSTER="etcd")
    host.until(NO_RUN)
    host.check(f": >{MAILS}")
    host.type("docs/guide/install.md", f"sudo apt install ./backstay_{backstay.__version__}_amd64.deb", "--yes")
    host.type(GUIDE, "sudo systemctl start backstay-CLUSTER.timer", CLUSTER="etcd")
    host.type(GUIDE, "sudo backstay run --test")
    host.type(README, "sudo backstay deploy systemd --start")


def reboot(host: Host) -> None:
    """Wait until the controllers work again. While they start, the guest's one processor can make /readyz fail."""
    host.guest.reboot()
    host.until_ready()
    published = "/api/v1/namespaces/default/configmaps/kube-root-ca.crt"
    host.until(f"api {published} -X DELETE")
    host.until(f"api {published}")
    host.until_ready()


def list_backups(host: Host) -> set[str]:
    return {backup["id"] for backup in host.backstay("list near")}


def wait_for_timer(host: Host) -> None:
    """Wait for a whole run that the timer starts from now on."""
    host.until(NO_RUN)
    runs = int(host.run(RUNS_OF_THIS_BOOT).out)
    host.until(f"test $({RUNS_OF_THIS_BOOT}) -gt {runs}")
    assert host.check("systemctl show --value -p Result backstay-etcd").strip() == "success"


def compact_history(host: Host) -> None:
    """Do what the API server does within ten minutes."""
    host.check("ectl compact --physical $(ectl get x -w fields | awk '/Revision/{print $3}')")


def assert_quiet(host: Host) -> None:
    """Both commands end with 0. The guest reaches no time server, so the warning about its clock would be right."""
    diagnosis = host.type(README, "sudo backstay doctor", "--skip clock")
    status = host.type(README, "sudo backstay status")
    assert not re.search("crash|restart", diagnosis.text + status.text, re.IGNORECASE)
    assert host.check(f"cat {MAILS}") == ""
