"""A real kubeadm node that 0.10.0 has set up: the upgrade, the archive, a reboot, and deletions that only the timer sees."""

import base64
import re

import pytest

import backstay
from tests.support.kubernetes.real_cluster import Boot, Host, Scenario

README = "README.md"
GUIDE = "docs/guide/upgrade.md"
JOBS = "docs/guide/common-jobs.md"
CONFIGURATION = "/etc/backstay/backstay.toml"
MAILS = "/var/lib/backstay/mails"
NO_RUN = "! systemctl list-jobs | grep backstay-etcd"
RUNS_OF_THIS_BOOT = "journalctl -b -u backstay-etcd -o cat | grep -cE '^(Finished|Failed to start)'"


@pytest.mark.timeout(3600)
def test_an_upgraded_host_keeps_every_change_across_a_reboot_and_brings_deleted_objects_back(
    boot: Boot, scenario: Scenario
) -> None:
    (host,) = boot("control-plane", is_busy=True)
    host.until_ready()
    host.open_shop()
    create_other_objects(host)
    set_up_with_last_release(host)
    before_upgrade = change_secret(host, "before the upgrade")
    wait_for_timer(host)
    old_backups = list_backups(host)

    upgrade(host)
    assert backstay.__version__ in host.check("backstay version")
    assert old_backups <= list_backups(host)
    wait_for_timer(host)
    assert "Changes were last archived" in host.type(README, "sudo backstay status").out
    backups = list_backups(host)

    before_reboot = change_secret(host, "before the reboot")
    reboot(host)
    assert_quiet(host)
    wait_for_timer(host)
    assert_quiet(host)

    after_reboot = change_secret(host, "after the reboot")
    host.check("kubectl delete secret word -n production")
    wait_for_timer(host)
    compact_history(host)
    assert list_backups(host) == backups, "a gap in the archive causes an extra backup"
    history = host.type(JOBS, "sudo backstay kube history secret/token -n shop", token="word", shop="production")
    assert before_upgrade in history.out
    assert before_reboot in history.out
    assert after_reboot in history.out
    host.check("sudo backstay kube restore secret/word -n production --yes")
    assert read_secret(host) == "after the reboot"
    assert_quiet(host)

    assert_that_a_deleted_namespace_comes_back(host, scenario)
    backups = list_backups(host)
    host.check("sudo backstay run --now")
    assert list_backups(host) - backups


def assert_that_a_deleted_namespace_comes_back(host: Host, scenario: Scenario) -> None:
    host.check("kubectl create configmap late -n production --from-literal=since=backup")
    with scenario.outage(host):
        host.check("kubectl delete namespace production --timeout 10m")
        wait_for_timer(host)
        compact_history(host)
        scenario.begin_repair()
        status = host.type(README, "sudo backstay status").out
        assert "DELETED: namespace production" in status
        (command,) = re.findall(r"To restore it: +(.*)", status)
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
    host.check("dpkg --purge backstay; dpkg --install released/backstay_0.10.0_amd64.deb; mkdir -p /mnt/nas")
    options = f"--schedule $(date -d '12 hours' +%H:00) --keep-daily 7 {CONFIGURATION}"
    host.type(README, "sudo backstay config init --to /mnt/backups --to /mnt/nas", options)
    host.mail_alerts(CONFIGURATION)
    host.type(README, "sudo backstay deploy systemd --start")
    host.check("rm /etc/backstay/operator.key")


def upgrade(host: Host) -> None:
    """The steps of the upgrade guide, during a run. The package must wait for it, and start the timer again."""
    host.check(f": >{MAILS}; systemctl start --no-block backstay-etcd")
    host.type("docs/guide/install.md", f"sudo apt install ./backstay_{backstay.__version__}_amd64.deb", "--yes")
    host.check("systemctl is-active backstay-etcd.timer")
    host.until(NO_RUN)
    host.type(GUIDE, "sudo backstay deploy systemd --start")
    host.type(GUIDE, "sudo backstay run --test")


def change_secret(host: Host, word: str) -> str:
    """Returns the words with which `kube history` begins this version."""
    patch = f'{{"stringData": {{"word": "{word}"}}}}'
    revision = host.check(
        f"kubectl patch secret word -n production -p '{patch}' -o jsonpath={{.metadata.resourceVersion}}"
    )
    return f"revision {int(revision)} "


def read_secret(host: Host) -> str:
    return base64.b64decode(host.check("kubectl get secret word -n production -o jsonpath={.data.word}")).decode()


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
    diagnosis = host.type_until_quiet(README, "sudo backstay doctor", "--skip clock")
    status = host.type(README, "sudo backstay status")
    assert not re.search("crash|restart", diagnosis.text + status.text, re.IGNORECASE)
    assert host.check(f"cat {MAILS}") == ""
