"""The console on a running etcd: its members, and the lease of a key."""

from __future__ import annotations

from pathlib import Path

from backstay.console.site import LIVE, Book, Site
from backstay.etcd.messages.results import AlarmType
from backstay.kube.objects import Settings
from backstay.resolve.connection_options import resolve
from backstay.resolve.repositories import Access
from backstay.resolve.sources import NO_CACHE, Sources
from backstay.telemetry import SilentReporter
from tests.support.console_pages import follow
from tests.support.console_server import served
from tests.support.etcd_process import EtcdProcess
from tests.support.peers import Peer


def test_members_and_leases_are_shown(newest_peer: Peer, tmp_path: Path) -> None:
    access = Access.from_arguments((), {"BACKSTAY_STATE_DIR": str(tmp_path / "state")})
    with EtcdProcess(
        newest_peer, tmp_path / "data", extra_args=("--heartbeat-interval=10", "--election-timeout=100")
    ) as etcd:
        sources = Sources(resolve({}, {"ETCDCTL_ENDPOINTS": etcd.endpoint}), access, cache=NO_CACHE)
        with (
            served(Site([Book(LIVE, LIVE)], sources, Settings())) as console,
            sources.connect(SilentReporter()) as client,
        ):
            client.kv.put(b"/worker", b"1", lease=client.lease.grant(600).lease_id)
            assert "Its TTL is 600 s" in follow(console, "/live/key?k=/worker")
            assert "The only member is healthy" in follow(console, "/live/members")
            client.maintenance.activate_alarm(client.maintenance.status().header.member_id, AlarmType.NOSPACE)
            assert "leader ! alarm NOSPACE" in follow(console, "/live/members")
