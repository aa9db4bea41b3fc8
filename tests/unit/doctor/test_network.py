"""An etcd that fails because of its network: the log, the settings and the certificates lead to a step that mends it."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from backstay.cluster.certificates import PkiOptions, make_plan, write_certificates
from backstay.cluster.certificates.inspect import CertificateFile, CertificatePaths, read
from backstay.cluster.certificates.layout import SERVER
from backstay.doctor.facts import Facts
from backstay.doctor.repairs.certificates import sign_again, sign_authority_again
from backstay.doctor.repairs.steps import Machine
from backstay.durable import LocalDisk
from backstay.errors import DeadlineExceeded
from backstay.host import LocalHost, Process
from backstay.runtime.clock import SystemClock
from backstay.text.values import MemberId
from tests.support.hosts.host_layouts import pod
from tests.support.incidents.doctor_triggers import codes, own_files
from tests.support.incidents.doctor_units import UNIT, drop_ins, host, repaired, said
from tests.unit.doctor.healthy import ETCD, api_server, facts, health, live, log_of, peer, status

HERE = frozenset({"127.0.0.1", "10.0.0.2"})
PROBER = '{{"caller":"rafthttp/probing_status.go:68","msg":"prober detected unhealthy status","error":"{}"}}'


def unit(root: Path, flags: str, *lines: str, addresses: frozenset[str] = HERE) -> Facts:
    """A host whose unit starts etcd with `flags`. etcd has written `lines`, and ended."""
    words = log_of("journalctl -u etcd", lines) if lines else None
    found = host(root, unit=f"[Service]\nExecStart=/usr/bin/etcd {flags}\n")
    return replace(found, addresses=addresses, log=words)


def corrected(of: Facts) -> str:
    """The flags in the unit after the repair."""
    repaired(of)
    return (of.root / UNIT).read_text().partition("/usr/bin/etcd ")[2].strip()


TWO = "--initial-cluster=a=http://10.0.0.1:2380,b=http://10.0.0.2:2380"
OWN = f"--initial-advertise-peer-urls=http://10.0.0.2:2380 {TWO}"


@pytest.mark.parametrize(
    ("wrong", "right"),
    [
        (  # https://github.com/kubernetes/kubeadm/issues/3186
            f"--listen-client-urls=http://10.0.0.1:2379 --advertise-client-urls=http://10.0.0.2:2379 --name=b {OWN}",
            f"--listen-client-urls=http://10.0.0.2:2379 --advertise-client-urls=http://10.0.0.2:2379 --name=b {OWN}",
        ),
        (
            f"--name=a --listen-peer-urls=http://10.0.0.1:2380 --initial-advertise-peer-urls=http://10.0.0.1:2380 {TWO}",
            f"--name=b --listen-peer-urls=http://10.0.0.2:2380 --initial-advertise-peer-urls=http://10.0.0.2:2380 {TWO}",
        ),
        (  # https://github.com/etcd-io/etcd/issues/11839
            "--listen-peer-urls=http://47.52.141.103:2380 --initial-advertise-peer-urls=http://47.52.141.103:2380",
            "--listen-peer-urls=http://10.0.0.2:2380 --initial-advertise-peer-urls=http://47.52.141.103:2380",
        ),
        (
            "--listen-client-urls=http://0.0.0.0:2379,http://127.0.0.1:2379 --advertise-client-urls=http://10.0.0.2:2379",
            "--listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://10.0.0.2:2379",
        ),
        ("--listen-peer-urls=http://fd00::2:2380", "--listen-peer-urls=http://[fd00::2]:2380"),
        (
            f"--name=b --listen-peer-urls=http://127.0.0.1:2380 {OWN}",
            f"--name=b --listen-peer-urls=http://10.0.0.2:2380 {OWN}",
        ),
    ],
    ids=["of the first host", "copied", "public", "twice", "IPv6", "loopback"],
)
def test_etcd_listens_at_an_address_of_its_own_host(wrong: str, right: str, tmp_path: Path) -> None:
    of = unit(tmp_path, wrong, addresses=HERE | {"fd00::2", "2600::2"})
    assert corrected(of) == right


def test_members_that_have_swapped_their_addresses_keep_their_names(tmp_path: Path) -> None:
    of = unit(tmp_path, f"--name=a --listen-peer-urls=http://10.0.0.1:2380 {TWO}")
    found = said(replace(of, stored=own_files("http://10.0.0.1:2380", "http://10.0.0.2:2380")))
    assert (found.repair, found.next_command) == (None, "ip -brief address")


LINES = (
    ("certificate-names", PROBER.format("x509: cannot validate certificate for 10.0.0.1 because it has no IP SANs")),
    ("certificate-names", PROBER.format("x509: certificate relies on legacy Common Name field, use SANs instead")),
    (
        "certificate-names",
        'rejected connection from "10.0.0.1:42636" (error "tls: \\"10.0.0.1\\" does not match any of DNSNames [\\"cp1\\"] '
        '(lookup cp1 on 1.1.1.1:53: no such host)", ServerName "")',
    ),
    ("certificate-refused", PROBER.format("remote error: tls: bad certificate")),
    ("name-unresolved", PROBER.format("dial tcp: lookup etcd-1 on 10.0.0.53:53: no such host")),
    ("name-unresolved", "W | pkg/netutil: failed resolving host etcd-0.etcd:2380 (lookup etcd-0.etcd: no such host)"),
    ("name-unresolved", "listen tcp: lookup localhost on [10.0.2.3]:53: no such host"),
    ("proxy-between-members", "transport: failed to do connect handshake, response: HTTP/1.1 403 Forbidden"),
)
"""As etcd's releases and their reports have them."""


@pytest.mark.parametrize(("code", "line"), LINES)
def test_a_member_that_cannot_join_names_the_reason_and_not_the_result(code: str, line: str, tmp_path: Path) -> None:
    result = '{"msg":"failed to start etcd","error":"cannot fetch cluster info from peer urls: could not retrieve it"}'
    of = unit(tmp_path, "--name=b --listen-peer-urls=http://10.0.0.2:2380", line, result)
    assert code in codes(of)
    assert "nobody-to-join" not in codes(of)


def test_a_name_that_resolves_again_is_not_a_cause(tmp_path: Path) -> None:
    failed = '{"msg":"failed to resolve URL Host","host":"cp1:2380","error":"lookup cp1: no such host"}'
    found = '{"msg":"resolved URL Host","host":"cp1:2380","resolved-addr":"10.0.0.1:2380"}'
    assert "name-unresolved" in codes(unit(tmp_path, "--name=b", failed))
    assert "name-unresolved" not in codes(unit(tmp_path, "--name=b", failed, found))


def test_a_name_of_this_host_that_others_cannot_reach_is_shown(tmp_path: Path) -> None:
    """Debian and Ubuntu give the host's name the address 127.0.1.1: https://github.com/jepsen-io/jepsen/issues/615."""
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/hosts").write_text("127.0.0.1 localhost\n127.0.1.1 n2\n")
    error = (
        "--initial-cluster has b=http://n2:2380 but missing from --initial-advertise-peer-urls=http://10.0.0.2:2380 "
        '(resolved urls: "http://10.0.0.2:2380" != "http://127.0.1.1:2380")'
    )
    assert said(unit(tmp_path, "--name=b", error)).next_command == "getent hosts n2"


def test_a_member_that_has_lost_the_others_is_led_to_its_firewall() -> None:
    """The client port is open, so the other members answer doctor."""
    alone = replace(health(), status=status(leader=MemberId(0)), problem=DeadlineExceeded("no leader"))
    blocked = log_of("log", (PROBER.format("dial tcp 10.0.0.2:2380: i/o timeout"),))
    firewall = Process(9, "firewalld", ("/usr/bin/python3", "/usr/sbin/firewalld"), 0)
    of = facts(
        live=live([alone, health("https://10.0.0.2:2379")]),
        processes=(ETCD, firewall),
        log=blocked,
    )
    found = said(of)
    assert (found.cause, found.next_command.partition(" ")[2][:12]) == ("member-unreachable", "iptables -S ")
    assert "dial tcp 10.0.0.2:2380: i/o timeout" in found.sentence


def test_etcd_leaves_a_proxy_out(tmp_path: Path) -> None:
    proxied = replace(ETCD, variables={"HTTP_PROXY": "http://proxy.example.org:3128"})
    of = replace(unit(tmp_path, f"--name=b --listen-peer-urls=http://10.0.0.2:2380 {OWN}"), processes=(proxied,))
    repaired(of)
    assert "UnsetEnvironment=HTTP_PROXY" in drop_ins(tmp_path)
    direct = replace(proxied, variables={**proxied.variables, "NO_PROXY": "10.0.0.0/8"})
    assert "proxy-between-members" not in codes(replace(of, processes=(direct,)))


def test_the_api_server_uses_the_scheme_of_etcd(tmp_path: Path) -> None:
    manifest = tmp_path / "kube-apiserver.yaml"
    manifest.write_text(pod("kube-apiserver", ["kube-apiserver", "--etcd-servers=http://10.0.0.1:2379"], {}))
    server = replace(api_server("http://10.0.0.1:2379", ready=500), manifest=manifest)
    assert repaired(facts(root=tmp_path, api_server=server)).cause == "api-server-not-ready"
    assert "--etcd-servers=https://10.0.0.1:2379\n" in manifest.read_text()


def test_members_that_all_run_are_not_started_again(tmp_path: Path) -> None:
    line = PROBER.format("dial tcp 10.0.0.1:2380: connect: no route to host")
    of = unit(tmp_path, f"--name=b --listen-peer-urls=http://10.0.0.2:2380 {OWN}", line)
    of = replace(of, processes=(ETCD,), peers=(peer("a", "http://10.0.0.1:2379", listens=True),))
    assert said(of).next_command.startswith("sudo iptables -S ")


def test_an_old_certificate_gets_the_missing_names_and_its_authority_new_years(tmp_path: Path) -> None:
    """The key of the CA is beside the certificates, as cfssl and etcdadm leave it."""
    past = datetime.now(UTC) - timedelta(days=4000)
    write_certificates(
        make_plan(PkiOptions(tmp_path, ("cp1",)), past), LocalDisk(), lambda count: bytes(range(1, count + 1))
    )
    ca, server, key = tmp_path / "etcd/ca.crt", SERVER.certificate_in(tmp_path), SERVER.key_in(tmp_path)

    place = CertificatePaths("server certificate", server, key, ca, frozenset({"10.0.0.9"}))

    def look() -> tuple[CertificateFile, CertificateFile]:
        return read(place), read(CertificatePaths("", ca))

    old, authority = look()
    machine, now = Machine(LocalHost(tmp_path), LocalDisk(), SystemClock(), None, lambda _: None), datetime.now(UTC)
    for step in (*sign_authority_again(ca, now), *sign_again(place, "cp1", now)):
        step.apply(machine)
    new, authority = look()
    assert new.names == old.names | {"10.0.0.9"}
    assert new.is_issued_by_authority
    assert new.key_fits
    for each in (new, authority):
        assert each.not_after is not None
        assert each.not_after > datetime.now(UTC)
    ca.with_suffix(".key").rename(tmp_path / "elsewhere")
    assert not sign_again(place, "cp1", now)
