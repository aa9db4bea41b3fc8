"""`doctor` on a real node: it names the cause, `--fix` repairs it with all keys, and `--undo` gives the same bytes back."""

from __future__ import annotations

from dataclasses import dataclass

import pytest

from tests.support.real_cluster import ETCD_MANIFEST, MANIFESTS, Host, Scenario

pytestmark = pytest.mark.cluster

PKI = "/etc/kubernetes/pki/etcd"
API_SERVER_MANIFEST = f"{MANIFESTS}/kube-apiserver.yaml"
QUOTA, CERTIFICATES = (f"docs/guide/failures/{name}.md" for name in ("quota-exceeded", "certificate-expired"))


@dataclass(frozen=True)
class Fault:
    name: str
    cause: str
    script: str


def edit(expression: str, manifest: str = ETCD_MANIFEST) -> str:
    return f"sed '{expression}' {manifest} >/run/edited; cat /run/edited >{manifest}"


def add(flag: str) -> str:
    return edit(rf"s#^    - etcd$#&\n    - {flag}#")


SETTINGS = (
    Fault("a flag that this etcd does not have", "settings-wrong", add("--debug")),
    Fault("a size with a unit", "settings-wrong", add("--quota-backend-bytes=8G")),
    Fault("an unknown cipher suite", "settings-wrong", add("--cipher-suites=TLS_NONE")),
    Fault("https without a certificate", "settings-wrong", edit("/- --cert-file=/d")),
    Fault("a slash after the port", "settings-wrong", edit(r"s#- --listen-peer-urls=.*#&/#")),
)
FILES = (
    Fault("the manifest was moved away", "manifest-missing", f"mv {ETCD_MANIFEST} /etc/kubernetes/"),
    Fault("a copy beside the manifest", "manifest-copy", f"cp {ETCD_MANIFEST} {ETCD_MANIFEST}.bak"),
    Fault("a directory of a proxy", "database-damaged", "mkdir /var/lib/etcd/proxy; pkill -KILL -x etcd"),
    Fault("another key", "certificate-wrong", f"openssl genrsa -out {PKI}/server.key 2048; pkill -KILL -x etcd"),
    Fault("the API server has another port", "api-server-not-ready", edit("s#0.1:2379#0.1:2390#", API_SERVER_MANIFEST)),
)


@pytest.mark.parametrize("faults", [SETTINGS, FILES], ids=["settings", "files"])
def test_each_repair_keeps_all_keys_and_can_be_undone(
    host: Host, scenario: Scenario, faults: tuple[Fault, ...]
) -> None:
    def files() -> str:
        return host.checksums(MANIFESTS, "/etc/kubernetes/pki") + host.check("ls /var/lib/etcd")

    def fix(cause: str) -> None:
        host.until_cause(cause)
        assert host.backstay(f"doctor --fix --cause {cause} --yes", status=(0, 3))["outcome"]["state"] == "repaired"

    for fault in faults:
        with scenario.outage(host, f"({fault.name})"):
            host.check(fault.script)
            broken = files()
            scenario.begin_repair()
            fix(fault.cause)
        assert scenario.lost == set(), fault.name
        assert files() != broken

        host.backstay("doctor --undo --yes", status=(0, 3, 4))
        assert files() == broken, fault.name
        fix(fault.cause)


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


def test_expired_certificates_are_renewed_by_following_the_next_steps(host: Host, scenario: Scenario) -> None:
    with scenario.outage(host):
        host.check("date -s '+400 days'")
        assert host.run("api /readyz").status != 0
        scenario.begin_repair()
        assert host.diagnosis()["next_command"].startswith("sudo kubeadm certs renew all")
        host.type(CERTIFICATES, "sudo kubeadm certs renew all")
        host.check(f"{host.diagnosis()['next_command'].partition('#')[0]} --yes || test $? = 3")
    assert scenario.lost == set()
    assert host.create("after") in host.stored_keys()
