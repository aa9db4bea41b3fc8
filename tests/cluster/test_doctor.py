"""`doctor` on a real node: it names the cause, `--fix` repairs it with all keys, and `--undo` gives the same bytes back."""

from dataclasses import dataclass

import pytest

from tests.support.kubernetes.real_cluster import ETCD_MANIFEST, MANIFESTS, Boot, Host, Scenario

PKI = "/etc/kubernetes/pki/etcd"
ETCD_READY = "curl --silent --fail http://127.0.0.1:2381/readyz"
QUOTA, CERTIFICATES = (f"docs/guide/failures/{name}.md" for name in ("quota-exceeded", "certificate-expired"))


@dataclass(frozen=True)
class Fault:
    name: str
    cause: str
    script: str


def edit(expression: str) -> str:
    return f"sed '{expression}' {ETCD_MANIFEST} >/run/edited; cat /run/edited >{ETCD_MANIFEST}"


def add(flag: str) -> str:
    return edit(rf"s#^    - etcd$#&\n    - {flag}#")


FAULTS = (
    Fault("a flag that this etcd does not have", "settings-wrong", add("--debug")),
    Fault("a size with a unit", "settings-wrong", add("--quota-backend-bytes=8G")),
    Fault("a slash after the port", "settings-wrong", edit(r"s#- --listen-peer-urls=.*#&/#")),
    Fault("an unknown cipher suite", "settings-wrong", add("--cipher-suites=TLS_NONE")),
    Fault("https without a certificate", "settings-wrong", edit("/- --cert-file=/d")),
    Fault("the manifest was moved away", "manifest-missing", f"mv {ETCD_MANIFEST} /etc/kubernetes/"),
    Fault("a copy beside the manifest", "manifest-copy", f"cp {ETCD_MANIFEST} {ETCD_MANIFEST}.bak"),
    Fault("a directory of a proxy", "database-damaged", "mkdir /var/lib/etcd/proxy"),
    Fault("another key", "certificate-wrong", f"openssl genrsa -out {PKI}/server.key 2048"),
    Fault("a missing certificate", "certificate-wrong", f"mv {PKI}/peer.crt ."),
)
_RESTART = "pkill -KILL '^(etcd|kube-)'; systemctl restart kubelet"


@pytest.mark.parametrize("faults", [FAULTS[:5], FAULTS[5:]], ids=["settings", "files"])
def test_each_repair_keeps_all_keys_and_can_be_undone(
    boot: Boot, scenario: Scenario, faults: tuple[Fault, ...]
) -> None:
    """On a node with only etcd's pod: an API server would make each of the restarts four times as long."""
    (host,) = boot("control-plane")
    host.run(f"mv {MANIFESTS}/kube-* .; {_RESTART}")
    host.readiness = ETCD_READY
    host.check("cp -a /etc/kubernetes healthy")

    def files() -> str:
        return host.checksums(MANIFESTS, "/etc/kubernetes/pki") + host.check("ls /var/lib/etcd")

    for fault in faults:
        with scenario.outage(host, f"({fault.name})"):
            host.run(f"{fault.script}; {_RESTART}")
            broken = files()
            scenario.begin_repair()
            host.until_cause(fault.cause)
            fixed = host.backstay(f"doctor --fix --cause {fault.cause} --yes", status=(0, 3))
            assert fixed["outcome"]["state"] == "repaired"
        assert scenario.after == scenario.before, fault.name
        assert files() != broken

        host.backstay("doctor --undo --yes", status=(0, 3, 4))
        assert files() == broken, fault.name
        host.run(f"rm -rf /etc/kubernetes /var/lib/etcd/proxy; cp -a healthy /etc/kubernetes; {_RESTART}")


def test_a_database_at_its_quota_takes_writes_again(host: Host, scenario: Scenario) -> None:
    host.set_flag("--quota-backend-bytes=16777216")
    host.until_etcd_has("--quota-backend-bytes")
    with scenario.outage(host):
        host.check(
            "head -c 1000000 /dev/urandom >/run/large; for i in $(seq 40); do ectl put large </run/large || break; done"
        )
        assert "NOSPACE" in host.check("ectl alarm list")
        scenario.begin_repair()
        assert host.diagnosis()["cause"] == "quota-exceeded"
        host.type(QUOTA, "sudo backstay doctor --fix", "--yes", status=(0, 3))
    assert scenario.lost == set()
    assert host.create("after") in host.stored_keys()


@pytest.mark.parametrize("kubelet", ["still running", "restarted"])
def test_expired_certificates_are_renewed_by_following_the_next_steps(
    kubelet: str, host: Host, scenario: Scenario
) -> None:
    with scenario.outage(host):
        host.check("date -s '+400 days'")
        if kubelet == "restarted":  # from then on, it exits at each start
            host.check("systemctl restart kubelet")
        assert host.run("api /readyz").status != 0
        scenario.begin_repair()
        assert host.diagnosis()["next_command"].startswith("sudo kubeadm certs renew all")
        host.type(CERTIFICATES, "sudo kubeadm certs renew all")
        host.check(f"{host.diagnosis()['next_command'].partition('#')[0]} --yes || test $? = 3")
    assert scenario.lost == set()
    assert host.create("after") in host.stored_keys()
    host.until("kubectl --kubeconfig /etc/kubernetes/kubelet.conf get node $(hostname)")
    host.check("systemctl is-active kubelet")
