"""Without `peerAddress`, k0s takes the address of its first interface, which need not have the default route."""

import sys
from ipaddress import IPv4Address
from pathlib import Path

import pytest
import trustme

from backstay.host.discovery import HostFiles
from backstay.host.discovery.k0s_snap import find_controller
from backstay.recover.distributions.k0s import plan_join

ADDRESSES = ("10.0.0.5", "10.0.0.9", "192.168.7.2", "10.244.0.1")
ROUTES = (
    ("eth1", "0.0.0.0", 0),
    ("eth1", "192.168.7.0", 24),
    ("kube-bridge", "10.244.0.0", 24),
    ("eth0", "10.0.0.0", 24),
)
INDEXES = {"kube-bridge": 2, "eth0": 3, "eth1": 4}


def host(root: Path, unit: str = "") -> HostFiles:
    def in_hex(address: str | int) -> str:
        return f"{int.from_bytes(IPv4Address(address).packed, sys.byteorder):08X}"

    rows = (f"{name} {in_hex(net)} 0 1 0 0 0 {in_hex(2**32 - 2 ** (32 - bits))}" for name, net, bits in ROUTES)
    files = {
        "proc/net/route": "\n".join(["Iface", *rows]),
        "proc/net/fib_trie": "".join(f"|-- {address}\n /32 host LOCAL\n" for address in ADDRESSES),
        "etc/systemd/system/k0scontroller.service": f"[Service]\nExecStart=/usr/local/bin/k0s controller\n{unit}",
        **{f"sys/class/net/{name}/ifindex": str(index) for name, index in INDEXES.items()},
    }
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return HostFiles(root)


@pytest.mark.parametrize(
    ("certified", "expected"),
    [("", "10.0.0.5"), ("10.0.0.9", "10.0.0.9"), ("10.1.1.1", "10.0.0.5")],
    ids=["the first interface", "beside a lower virtual address", "after the host has moved"],
)
def test_the_peer_certificate_shows_the_address_that_k0s_has_taken(
    certified: str, expected: str, tmp_path: Path
) -> None:
    if certified:
        (tmp_path / "var/lib/k0s/pki/etcd").mkdir(parents=True)
        trustme.CA().issue_cert(certified).cert_chain_pems[0].write_to_path(tmp_path / "var/lib/k0s/pki/etcd/peer.crt")
    assert find_controller(host(tmp_path)).peer_address == expected


def test_a_join_keeps_the_variables_of_the_unit_and_prints_no_secret(tmp_path: Path) -> None:
    files = host(tmp_path, 'Environment="HTTPS_PROXY=http://proxy:3128" "HTTP_PROXY=http://me:hunter2@proxy"\n')
    steps = plan_join(find_controller(files), "https://10.0.0.1:9443", files).steps
    (install,) = (step for step in steps if "install" in step.command)
    assert install.command.endswith(" --env HTTPS_PROXY=http://proxy:3128")
    assert "HTTP_PROXY" in install.what
    assert "hunter2" not in str(steps)
