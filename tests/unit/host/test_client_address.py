"""Every command connects to a local etcd at an address that works, and verifies the name that its clients use."""

import json
from pathlib import Path

import pytest
import trustme

from backstay import errors
from backstay.host import LocalHost
from backstay.host.discovery import Installation, client_address, discover
from backstay.host.discovery.manual_start import ManualStart
from backstay.host.discovery.statefulset_pod import FILE, PodSettings
from backstay.host.manual import ManualEtcd
from backstay.resolve import manual_etcd
from backstay.resolve.clusters import reach
from backstay.resolve.connection_options import resolve
from backstay.text.typed_json import to_json

NAME = "etcd1.example.internal"
POD = "etcd-0.etcd.shop.svc"
SERVICE = "etcd-client.shop.svc.cluster.local"


def write(root: Path, path: str, text: str) -> None:
    file = root / path.lstrip("/")
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)


def write_certificate(root: Path, *names: str) -> None:
    write(root, "/tls.crt", trustme.CA().issue_cert(*names).cert_chain_pems[0].bytes().decode())


def unit(root: Path, monkeypatch: pytest.MonkeyPatch, scheme: str, *flags: str, is_reachable: bool) -> Installation:
    """An etcd that listens on all interfaces and advertises `NAME`. No connection is opened."""
    monkeypatch.setattr(client_address, "addresses_with_server", lambda port: (f"0.0.0.0:{port}",))
    monkeypatch.setattr(client_address, "_succeeds_now", lambda host, port: is_reachable)
    urls = f"--listen-client-urls={scheme}://0.0.0.0:2379 --advertise-client-urls={scheme}://{NAME}:2379"
    command = f"/usr/bin/etcd --data-dir=/data {urls} {' '.join(flags)}"
    write(root, "/etc/systemd/system/etcd.service", f"[Service]\nExecStart={command}\n")
    etcd = discover(root).chosen
    assert etcd is not None
    return etcd


@pytest.mark.parametrize(("is_reachable", "host"), [(True, NAME), (False, "127.0.0.1")])
def test_the_loopback_address_replaces_an_advertised_address_that_fails(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_reachable: bool, host: str
) -> None:
    assert unit(tmp_path, monkeypatch, "http", is_reachable=is_reachable).endpoint == f"http://{host}:2379"
    assert reach(resolve({}, {}), root=tmp_path).options.endpoints[0].host == host


@pytest.mark.parametrize(
    ("names", "peer_flag", "host", "server_name"),
    [
        ((NAME, "127.0.0.1"), "", "127.0.0.1", ""),
        ((NAME,), "", "127.0.0.1", NAME),
        ((NAME,), f"--initial-advertise-peer-urls=https://{NAME}:2380", NAME, ""),
    ],
)
def test_the_fallback_still_verifies_the_certificate(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, names: tuple[str, ...], peer_flag: str, host: str, server_name: str
) -> None:
    write_certificate(tmp_path, *names)
    etcd = unit(tmp_path, monkeypatch, "https", "--cert-file=/tls.crt", peer_flag, is_reachable=False)
    assert (etcd.endpoint, etcd.credentials.server_name) == (f"https://{host}:2379", server_name)


@pytest.mark.parametrize(
    ("advertised", "certified", "host", "server_name"),
    [
        (SERVICE, SERVICE, POD, SERVICE),
        (f"{POD}.cluster.local", "*.etcd.shop.svc.cluster.local", f"{POD}.cluster.local", ""),
        (SERVICE, POD, POD, ""),
        (SERVICE, "other.example", POD, ""),
    ],
)
def test_a_pod_is_verified_against_its_advertised_name(
    tmp_path: Path, advertised: str, certified: str, host: str, server_name: str
) -> None:
    write_certificate(tmp_path, certified)
    flags = {
        "name": "etcd0",
        "listen-client-urls": "https://0.0.0.0:2379",
        "advertise-client-urls": f"https://{advertised}:2379",
        "initial-advertise-peer-urls": "http://localhost:2380",
        "cert-file": "/tls.crt",
    }
    write(tmp_path, FILE, json.dumps(to_json(PodSettings(address=POD, image="etcd", flags=flags, aliases=()))))
    etcd = discover(tmp_path).chosen
    assert etcd is not None
    assert (etcd.endpoint, etcd.credentials.server_name) == (f"https://{host}:2379", server_name)


def run_manually(monkeypatch: pytest.MonkeyPatch, *command_lines: str) -> None:
    starts = [ManualStart(("etcd", *line.split()), {}, "/srv") for line in command_lines]
    monkeypatch.setattr(
        "backstay.host.manual.running_etcds", lambda host: [ManualEtcd(one.describe(7), one) for one in starts]
    )
    monkeypatch.setattr("backstay.runtime.machine.default_endpoint", lambda: "127.0.0.1:2379")


def test_every_command_finds_a_manually_started_etcd(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    run_manually(monkeypatch, "--listen-client-urls=http://127.0.0.1:4001")
    assert reach(resolve({}, {}), root=tmp_path, listens=lambda endpoint: False).options.endpoints[0].port == 4001

    run_manually(monkeypatch, *(f"--listen-client-urls=http://127.0.0.1:{port}" for port in (4001, 4002)))
    with pytest.raises(errors.InstallationUnclear):
        reach(resolve({}, {}), root=tmp_path, listens=lambda endpoint: False)


def test_a_manually_started_member_of_three_is_unsupported_rather_than_missing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    members = ",".join(f"m{number}=http://127.0.0.{number}:2380" for number in (1, 2, 3))
    run_manually(monkeypatch, f"--name=m1 --initial-cluster={members}")
    with pytest.raises(errors.LayoutUnsupported) as raised:
        manual_etcd.refuse_member_of_several(LocalHost(tmp_path), "old.db")
    assert f"restore old.db --all-members --initial-cluster {members}" in raised.value.next_step
