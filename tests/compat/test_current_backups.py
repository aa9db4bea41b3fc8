"""A snapshot or a backup has the cluster's newest writes, or says that it may lack them. A client writes during every test."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from backstay.crypto.key_slots import read_identities
from backstay.etcd.connection_options import Endpoint
from backstay.resolve.clusters import listens
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.etcd.etcd_process import free_ports
from tests.support.etcd.partitioned_cluster import PartitionedCluster, busy_cluster
from tests.support.harness import peers

IMPATIENT = ("--command-timeout", "2s")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PartitionedCluster]:
    with busy_cluster(peers.newest(), tmp_path_factory.mktemp("cluster")) as cluster:
        yield cluster


@pytest.fixture
def proxy(cluster: PartitionedCluster, tmp_path: Path) -> Iterator[str]:
    address = f"127.0.0.1:{free_ports(1)[0]}"
    words = [cluster.peer.etcd, "grpc-proxy", "start", "--endpoints", cluster.endpoints, "--listen-addr", address]
    with subprocess.Popen(words, cwd=tmp_path, stderr=subprocess.DEVNULL) as process:
        try:
            assert wait_until(lambda: listens(Endpoint.parse(address)), SystemClock(), timeout=60)
            yield address
        finally:
            process.kill()


@pytest.fixture
def host(tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> RepositoryCli:
    monkeypatch.chdir(tmp_path)
    return RepositoryCli(tmp_path, capsys)


def set_up(host: RepositoryCli, endpoint: str) -> None:
    assert host.run("config", "init", "--to", "near", "--endpoints", endpoint) == 0, host.err
    (identity,) = read_identities(host.key.read_text(), "key")
    file = Path("backstay.toml")
    plain = f'[repositories.files]\nlocation = "{host.place}"\nform = "plain"\nrecipients = ["{identity.public}"]\n'
    file.write_text(file.read_text().replace('["near"]', '["near", "files"]') + plain)


def status(host: RepositoryCli) -> tuple[set[str], list[str]]:
    """The warnings, and the backup that counts in each copy."""
    host.run("status", "-o", "json")
    (said,) = json.loads(host.out)
    warnings = {found["code"] for found in said["findings"] if found["severity"] != "note"}
    return warnings, [copy["newest"] for copy in said["copies"]]


@pytest.mark.parametrize("saves", [10, pytest.param(200, marks=pytest.mark.soak)])
def test_no_save_of_a_sound_cluster_is_warned_of(
    cluster: PartitionedCluster, proxy: str, host: RepositoryCli, saves: int
) -> None:
    for endpoint in (proxy, cluster.members["three"].endpoint) * saves:
        before = cluster.written
        saved = host.json("snapshot", "save", "saved.db", "--replace", "--endpoints", endpoint)
        assert saved["revision"] >= before
        assert not [found for found in saved["findings"] if found["severity"] != "note"]


def test_a_named_member_without_a_quorum_is_saved_with_a_warning(
    cluster: PartitionedCluster, host: RepositoryCli
) -> None:
    with cluster.cut_off("three"):
        for words in (("save", host.place / "saved.db", "-q"), ("rotate", host.place, "--keep", "7d")):
            assert host.run("snapshot", *words, "--endpoints", cluster.members["three"].endpoint, *IMPATIENT) == 3
            assert "no quorum" in " ".join((host.out + host.err).split())
    assert len(list(host.place.glob("*.db"))) == 2


def test_behind_a_proxy_a_save_is_current_or_says_otherwise(
    cluster: PartitionedCluster, proxy: str, host: RepositoryCli
) -> None:
    with cluster.cut_off("three"):
        for number in range(4):
            before = cluster.written
            ended = host.run("snapshot", "save", f"{number}.db", "--endpoints", proxy, "-o", "json", *IMPATIENT)
            assert ended in (0, 3), host.err
            assert ended == 3 or json.loads(host.out)["revision"] >= before


@pytest.mark.extended
def test_a_cut_off_host_saves_another_member_and_its_own_copy_beats_nothing(
    cluster: PartitionedCluster, host: RepositoryCli
) -> None:
    own = cluster.members["three"].endpoint
    set_up(host, own)
    with cluster.cut_off("three"):
        before = cluster.written
        assert host.run("run", "--once") == 0, host.out
        _, current = status(host)
        for _ in range(2):
            assert host.run("run", "--now", "--endpoints", own, *IMPATIENT) == 3
        assert status(host) == ({"snapshot-stale"}, current)
        assert len(list(host.place.glob("*.age"))) == 2, "the same stale data is not stored again"
        assert host.json("restore", "near", "--to", "newest.db")["revision"] >= before
        assert host.json("snapshot", "status", host.place, "--identity", host.key)["revision"] >= before
    assert host.run("run", "--now") == 0, host.out
    assert status(host)[0] == set()


@pytest.mark.extended
def test_an_imported_stale_file_beats_nothing(cluster: PartitionedCluster, host: RepositoryCli) -> None:
    rotate = ("snapshot", "rotate", host.place, "--keep", "7d", *IMPATIENT, "--endpoints")
    with cluster.cut_off("three"):
        before = cluster.written
        assert host.run(*rotate, cluster.members["one"].endpoint) == 0, host.err
        assert host.run(*rotate, cluster.members["three"].endpoint) == 3
    assert host.run("config", "init", "--to", "near", "--endpoints", cluster.members["one"].endpoint) == 0
    assert host.run("import", host.place, "near") == 0, host.out + host.err
    assert host.json("restore", "near", "--to", "newest.db")["revision"] >= before, host.err
