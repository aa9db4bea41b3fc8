"""`--hosts` on three real hosts, through their sshd and sudo. Each accident takes one command and one confirmation."""

import json
import re
from collections.abc import Sequence
from typing import Any

from tests.support.kubernetes.real_cluster import MANIFESTS, Boot, Host, assert_three_equal_voters

ADDRESSES = "10.0.0.11,10.0.0.12,10.0.0.13"
_INSTALL_SSH = """
for package in openssh-*.deb lib*.deb; do dpkg --fsys-tarfile $package | tar -x -C / --keep-directory-symlink; done
useradd --system sshd; useradd -m -p '*' admin; echo 'admin ALL=NOPASSWD: ALL' >/etc/sudoers.d/admin
ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key; mkdir -p /run/sshd ~admin/.ssh
systemd-run /usr/sbin/sshd -D -f /dev/null
"""
_CLIENT = "while sleep 2; do key=/ledger/$(date +%s%N); ectl put $key 1 && echo $key >>/srv/ledger; done"
_DESTROY = "pkill -STOP -x etcd; dd if=/dev/urandom of=/var/lib/etcd/member/snap/db bs=4096 count=4 conv=notrunc"


class Administrator:
    """Works on the first host, as an ordinary user."""

    def __init__(self, hosts: Sequence[Host], names: str) -> None:
        self._hosts, self._desk, self._names = hosts, hosts[0], names
        for host in hosts:
            host.check(_INSTALL_SSH)
        key = self._desk.check(
            "cd ~admin/.ssh; ssh-keygen -q -t ed25519 -N '' -f id_ed25519; echo StrictHostKeyChecking accept-new >config; "
            "chown -R admin .; cat id_ed25519.pub"
        )
        for host in hosts:
            host.check(f"echo {key.strip()} >~admin/.ssh/authorized_keys")

    def confirm(self, words: str, *, status: tuple[int, ...] = (0,)) -> Any:
        result = self._desk.run(f"echo y | sudo -iu admin backstay {words} --hosts {self._names} -o json")
        assert result.status in status, result
        return json.loads(result.out)

    def recover(self, options: str = "") -> Any:
        """In a guest, an API server can miss its probe. `recover` then ends with 4, and the cluster must settle by itself."""
        report = self.confirm(f"recover {options}", status=(0, 4))
        if report["problem"]:
            assert re.fullmatch("the API server on .* is not ready", report["problem"]), report
            for host in self._hosts:
                host.until_ready()
        return report

    def diagnose(self) -> Any:
        """Run doctor again if it asks for that."""
        for _ in range(3):
            if (answer := self.confirm("doctor", status=(3, 4)))["cause"] != "checks-unfinished":
                break
        return answer


def unserved_writes(host: Host) -> set[str]:
    acknowledged = set(host.until("cat /srv/ledger").split())
    return acknowledged - host.stored_keys()


def test_three_new_machines_become_the_cluster_and_survive_four_accidents(host: Host, boot: Boot) -> None:
    written = host.create("before")
    host.check(f"rm {MANIFESTS}/kube-{{controller-manager,scheduler}}.yaml")  # in a guest, they hold no election
    host.check("systemctl stop kubelet")
    for flag in ("--heartbeat-interval=300", "--election-timeout=3000"):  # for the new machines, which share two cores
        host.set_flag(flag)
    host.check("mkdir -p /backup/near; cd /etc/backstay; backstay config init --to /backup/near; backstay run --now")
    host.check("cp /etc/backstay/recovery-near.txt /backup/kit.txt; tar -czf saved.tgz -C / backup")
    saved = host.guest.read("saved.tgz")
    host.guest.power_off()

    hosts = first, second, third = boot("node", copies=3)
    for number, new in enumerate(hosts, start=11):
        new.name = f"new{number}"
        new.until("ctr version")
        new.check(
            f"hostname {new.name}; echo 10.0.0.{number} {new.name} >>/etc/hosts; link=$(ip -o route show default | cut -d' ' -f5); "
            f"ip address flush $link; ip address add 10.0.0.{number}/24 dev $link; ip route add default via 10.0.0.254"
        )
    admin = Administrator(hosts, ADDRESSES)
    for new in hosts:  # the guests share no storage, so each has a copy of the repository
        new.guest.write("saved.tgz", saved)
        new.check("tar -xzf saved.tgz -C /; install -o admin -m 600 /backup/kit.txt ~admin; rm /backup/kit.txt")
    notes = admin.recover("--from /backup/near --identity kit.txt")["notes"]
    assert any(note.startswith("backups have resumed") for note in notes), notes
    assert_three_equal_voters(hosts)
    assert written in third.stored_keys()
    first.until("kubectl get node new11 new12 new13")

    yesterday = first.save()
    first.guest.write("/srv/client.sh", _CLIENT)
    first.check("systemd-run bash -l /srv/client.sh")
    first.until("test -s /srv/ledger")

    second.check(f"{_DESTROY}; pkill -KILL -x etcd")
    assert admin.diagnose()["next_command"] == f"backstay recover --hosts {ADDRESSES}"
    assert [host["action"] for host in admin.recover()["hosts"]] == ["keep", "join", "keep"]
    assert not unserved_writes(first)

    for script in (_DESTROY, "pkill -KILL -x etcd"):
        for host in hosts:
            host.check(script)
    assert admin.recover()["recovered"]["lost_nothing"]
    assert not unserved_writes(first)
    assert_three_equal_voters(hosts)

    assert admin.recover(f"--from {yesterday} --cluster-name new11")["recovered"]["loss"]["created"]["count"]
    given_up = unserved_writes(first)
    assert given_up

    second.guest.power_off()
    third.guest.power_off()
    admin.recover("--gone 10.0.0.12 --gone 10.0.0.13")
    first.until_ready()
    assert unserved_writes(first) == given_up
