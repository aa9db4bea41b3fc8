"""Three hosts that `kubeadm join --control-plane` has made, each with its etcd and its API server."""

import re

import pytest

from tests.support.kubernetes.real_cluster import Boot, Host, Scenario, assert_three_equal_voters

GUIDE = "docs/guide/three-members.md"
VOTES = "docs/guide/votes-by-hand.md"


@pytest.fixture
def hosts(boot: Boot) -> list[Host]:
    hosts = boot("three-hosts")
    for host in hosts:
        host.until_ready()
    return hosts


def test_a_member_that_has_lost_its_data_joins_again(hosts: list[Host], scenario: Scenario) -> None:
    first, second, _ = hosts
    written = first.create("before")
    with scenario.outage(second):
        second.lose_data()
        second.until("! pgrep -x etcd")
        scenario.begin_repair()
        assert "recover --join" in second.diagnosis()["next_command"]
        second.type(GUIDE, "sudo backstay recover --join https://10.0.0.1:2379", "--yes")
    assert written in scenario.after
    assert scenario.lost == set()
    assert_three_equal_voters(hosts)


def test_the_last_disk_of_three_brings_the_quorum_back(hosts: list[Host], scenario: Scenario) -> None:
    first, *others = hosts
    written = first.create("before")
    with scenario.outage(first):
        for host in others:
            host.lose_data()
            host.guest.power_off()
        scenario.begin_repair()
        first.until_cause("quorum-lost")
        first.type(VOTES, "sudo backstay recover --stand-by --for cp1 --yes")
        report = first.type(VOTES, "sudo backstay recover --from /var/lib/etcd", "--gone cp2 --gone cp3 --yes -v")
    assert written in scenario.after
    assert scenario.lost == set()

    assert "a restore test with a real etcd" in report.out, "from the image, although its manifest waits elsewhere"

    (join,) = set(re.findall(r"sudo backstay recover --join .*", report.out))
    for host in others:
        host.guest.power_on()
        host.until("ctr version")
        joined = host.run(f"{join} --yes")
        if joined.status != 0:  # three API servers on two busy cores may need more than the four minutes that they get
            assert "the API server did not become ready" in joined.err, joined
            host.check("sudo backstay recover --resume --yes")
    assert_three_equal_voters(hosts)
