"""Nothing is stopped unless the planned members can start and reach each other."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import trustme

from backstay import errors
from backstay.host import LocalHost
from backstay.host.discovery import discover
from backstay.recover.host.reachability import PeerSettings, find_obstacles, read_peer_settings, refuse_unreachable
from backstay.text.typed_json import from_json, to_json
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import PKI, ControlPlane

NOW = datetime.now(UTC)
DAY = timedelta(days=1)
AUTHORITY = trustme.CA()


def certificate(*names: str, authority: trustme.CA = AUTHORITY, **dates: datetime) -> str:
    return b"".join(blob.bytes() for blob in authority.issue_cert(*names, **dates).cert_chain_pems).decode()


def member(number: int, **changes: Any) -> PeerSettings:
    url = f"https://10.0.0.{number}:2380"
    usual = PeerSettings(
        name=f"cp{number}",
        urls=(url,),
        listen_urls=(url,),
        certificate=certificate(f"10.0.0.{number}"),
        authorities=AUTHORITY.cert_pem.bytes().decode(),
        version="3.6.16",
    )
    return replace(usual, **changes)


FAULTS = {
    "is not valid for 10.0.0.1 (it is valid for: 10.9.0.1)": {"certificate": certificate("10.9.0.1")},
    "expired on": {"certificate": certificate("10.0.0.1", not_after=NOW - DAY)},
    "is not valid before": {"certificate": certificate("10.0.0.1", not_before=NOW + DAY)},
    "cp2 does not trust the CA": {"certificate": certificate("10.0.0.1", authority=trustme.CA())},
    "cp1 does not trust the CA": {"authorities": trustme.CA().cert_pem.bytes().decode()},
    "not an address of its host": {"absent_addresses": ("10.9.0.1",)},
    "but it listens on https://127.0.0.1:2380": {"listen_urls": ("https://127.0.0.1:2380",)},
    "but it listens on http://0.0.0.0:2380": {"listen_urls": ("http://0.0.0.0:2380",)},
    "no other host can reach cp1": {"urls": ("http://localhost:2380",), "listen_urls": ()},
    "have the same peer URL": {"urls": ("https://10.0.0.2:2380",), "certificate": certificate("10.0.0.2")},
    "cannot join an etcd": {"version": "3.4.37"},
}
HARMLESS = {
    "a forwarded port": {"listen_urls": ("https://0.0.0.0:12380",)},
    "an intermediate CA": {"certificate": certificate("10.0.0.1", authority=AUTHORITY.create_child_ca())},
    "a wildcard": {"urls": ("https://cp1.Example.org:2380",), "certificate": certificate("*.example.org")},
    "a second URL": {"urls": ("https://10.9.0.1:2380", "https://10.0.0.1:2380")},
    "an unused certificate": {
        "urls": ("http://10.0.0.1:2380",),
        "listen_urls": (),
        "certificate": certificate("x.org"),
    },
    "unknown settings": {"urls": (), "listen_urls": (), "certificate": "", "authorities": "", "version": ""},
}


@pytest.mark.parametrize("words", FAULTS)
def test_a_fault_is_found_on_the_first_member_and_on_one_that_joins(words: str) -> None:
    broken, sound = member(1, **FAULTS[words]), member(2)
    for cluster, joining in ((broken, sound), (sound, broken)):
        ((why, _),) = find_obstacles([cluster], [joining], NOW)
        assert words in why


@pytest.mark.parametrize("case", HARMLESS)
def test_what_works_or_is_unknown_is_no_obstacle(case: str) -> None:
    assert find_obstacles([member(1, **HARMLESS[case])], [member(2), member(3)], NOW) == []


def test_a_single_member_only_has_to_start() -> None:
    assert find_obstacles([member(1, certificate=certificate("10.9.0.1"))], [], NOW) == []
    assert find_obstacles([member(1, absent_addresses=("10.9.0.1",))], [], NOW)


def test_during_an_upgrade_the_old_and_the_new_release_may_join() -> None:
    cluster = [member(1), member(2, version="3.5.35")]
    refused = [
        version
        for version in ("3.4.37", "3.5.1", "3.6.0", "3.7.0")
        if find_obstacles(cluster, [member(3, version=version)], NOW)
    ]
    assert refused == ["3.4.37", "3.7.0"]


def test_an_obstacle_refuses_unless_the_preflight_is_skipped() -> None:
    obstacles = find_obstacles([member(1, certificate=certificate("10.9.0.1"))], [member(2)], NOW)
    with pytest.raises(errors.StartPrevented):
        refuse_unreachable(obstacles, skip=False)
    assert len(refuse_unreachable(obstacles, skip=True)) == 1


def test_the_settings_travel_as_json_and_without_the_private_key(newest_peer: Peer, tmp_path: Path) -> None:
    plane = ControlPlane(tmp_path, newest_peer)
    file = plane.path(f"{PKI}/etcd/peer.crt")
    file.write_text(file.read_text() + file.with_suffix(".key").read_text())
    settings = read_peer_settings(discover(tmp_path).chosen, LocalHost(tmp_path))
    assert from_json(PeerSettings, to_json(settings)) == settings
    assert (settings.urls, settings.version) == ((plane.peer_url,), newest_peer.version)
    assert "CERTIFICATE" in settings.certificate and "PRIVATE" not in settings.certificate
