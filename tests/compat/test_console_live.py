"""The console on a running etcd: its members, the lease of a key, and the comparison of a backup with it."""

import html
import json
import re
from pathlib import Path

import pytest

from backstay.blobs.local import LocalStore
from backstay.console.responses import Options
from backstay.console.site import LIVE, Dataset, Site, datasets_of
from backstay.etcd.messages.results import AlarmType
from backstay.kube.objects import Settings
from backstay.resolve.connection_options import resolve
from backstay.resolve.repositories import Access
from backstay.resolve.sources import NO_CACHE, Sources
from backstay.telemetry import SilentReporter
from tests.support.backups.sample_repository import Cluster, SampleRepository
from tests.support.console.console_pages import follow
from tests.support.console.console_server import served
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness.peers import Peer


def test_members_and_leases_are_shown(newest_peer: Peer, tmp_path: Path) -> None:
    access = Access.from_arguments((), {"BACKSTAY_STATE_DIR": str(tmp_path / "state")})
    with EtcdProcess(
        newest_peer, tmp_path / "data", extra_args=("--heartbeat-interval=10", "--election-timeout=100")
    ) as etcd:
        sources = Sources(resolve({}, {"ETCDCTL_ENDPOINTS": etcd.endpoint}), access, cache=NO_CACHE)
        with (
            served(Site([Dataset(LIVE, LIVE)], sources, Settings())) as console,
            sources.connect(SilentReporter()) as client,
        ):
            client.kv.put(b"/worker", b"1", lease=client.lease.grant(600).lease_id)
            assert "The lease has a TTL of 600 s" in follow(console, "/live/key?k=/worker")
            assert "The only member is healthy" in follow(console, "/live/members")
            client.maintenance.activate_alarm(client.maintenance.status().header.member_id, AlarmType.NOSPACE)
            assert "leader ! alarm NOSPACE" in follow(console, "/live/members")


@pytest.mark.extended
def test_a_backup_is_compared_with_the_running_etcd(newest_peer: Peer, tmp_path: Path) -> None:
    def stored(name: str, **metadata: object) -> tuple[bytes, bytes]:
        whole = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": "shop", **metadata}}
        return f"/registry/configmaps/shop/{name}".encode(), json.dumps(whole).encode()

    cluster, environment = Cluster(), {"BACKSTAY_STATE_DIR": str(tmp_path / "state")}
    for name in ("gone", "held", "kept"):
        cluster.put(*stored(name))
    (tmp_path / "near").mkdir()
    SampleRepository(LocalStore(tmp_path / "near"), plaintext=True, spill=tmp_path).back_up(cluster)
    access = Access.from_arguments((), environment)
    with EtcdProcess(newest_peer, tmp_path / "data") as etcd:
        environment["ETCDCTL_ENDPOINTS"] = etcd.endpoint
        sources = Sources(resolve({}, environment), access, cache=NO_CACHE)
        with sources.connect(SilentReporter()) as client:
            for key, value in (
                stored("kept"),
                stored("new"),
                stored("held", deletionTimestamp="t", finalizers=["a.test/b"]),
            ):
                client.kv.put(key, value)
        datasets = [
            *datasets_of(str(tmp_path / "near"), access, "", Options()),
            Dataset("file", str(cluster.file(tmp_path / "file"))),
        ]
        with served(Site(datasets, sources, Settings()), environment) as console:
            for page in ("/prod", "/file/objects"):
                target = html.unescape(
                    re.findall(r'href="([^"]+)">Compare with the running etcd', console.get(page).body)[0]
                )
                said = follow(console, target)
                assert "2 objects were deleted" in said and "1 created" in said
                assert "held ConfigMap, shop blocked by a.test/b: if the finalizer's controller is running" in said
                assert "new ConfigMap shop" in follow(console, f"{target}&list=created")
                counts = json.loads(console.get(f"{target}&as=json").body)["counts"]
                assert (counts["deleted"], counts["created"]) == (2, 1)
