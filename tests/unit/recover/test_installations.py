"""An API server, a backup and a recovery each belong to one etcd of a host, by its endpoint."""

import json
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.config.parser import load
from backstay.durable import LocalDisk
from backstay.host import LocalHost
from backstay.host.discovery import discover
from backstay.jobs.recovery.own_backups import possible_clusters
from backstay.recover import RecoverOptions, gather_host, journal
from backstay.recover.earlier_recoveries import earlier_recoveries
from backstay.recover.lock import exclusive
from backstay.resolve.repositories import Access
from backstay.runtime.clock import SystemClock
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.incidents.recoveries import plan_on
from tests.support.samples import golden

APPLICATION = "http://127.0.0.1:1"


@pytest.fixture
def plane(newest_peer: Peer, tmp_path: Path) -> ControlPlane:
    """The files of a control plane, and of an application's etcd under systemd. Nothing runs."""
    plane = ControlPlane(tmp_path / "host", newest_peer)
    unit = plane.path("/etc/systemd/system/etcd.service")
    unit.parent.mkdir(parents=True)
    urls = f"--listen-client-urls={APPLICATION} --advertise-client-urls={APPLICATION}"
    unit.write_text(f"[Service]\nExecStart=/usr/bin/etcd --data-dir=/var/lib/app {urls}\n")
    plane.path("/var/lib/app").mkdir(0o700)
    return plane


def stops_api_server(plane: ControlPlane, data_dir: str) -> bool:
    facts = gather_host(plane.path(data_dir), LocalHost(plane.root), SystemClock(), shall_start=False)
    return facts.api_server_port is not None


def test_the_api_server_stops_only_with_the_etcd_that_it_uses(plane: ControlPlane) -> None:
    assert (stops_api_server(plane, "/var/lib/etcd"), stops_api_server(plane, "/var/lib/app")) == (True, False)


@pytest.mark.parametrize(
    ("flag", "stops"),
    [
        ("--etcd-servers=http://localhost:1", True),
        ("--etcd-servers=http://balancer.invalid:1", True),
        ("--etcd-servers=http://127.0.0.1:23790", True),
        ("--etcd-servers=https://etcd.invalid:2379 --etcd-servers-overrides=/events#http://127.0.0.1:1", True),
        ("--etcd-servers=https://etcd.invalid:2379", False),
        ("--etcd-servers=https://etcd.invalid:1", False),
    ],
)
def test_an_api_server_stops_if_its_address_may_lead_to_the_etcd(flag: str, stops: bool, plane: ControlPlane) -> None:
    (plane.manifests / "etcd.yaml").unlink()
    shutil.rmtree(plane.path(f"{PKI}/etcd"))
    plane.write_manifest("kube-apiserver", ["kube-apiserver", *flag.split()])
    assert stops_api_server(plane, "/var/lib/app") is stops


def test_a_recovery_counts_only_for_its_own_etcd(plane: ControlPlane, tmp_path: Path) -> None:
    host, disk, clock, application = LocalHost(plane.root), LocalDisk(), SystemClock(), plane.path("/var/lib/app")
    (tmp_path / "etcd.db").write_bytes(golden.snapshot("3.6.16"))
    plan = plan_on(host, RecoverOptions(tmp_path / "etcd.db", data_dir=application))
    with exclusive(host, disk) as directory:
        journal.create(directory, plan, disk, clock).add("done", step="exchange", result={})
    own, other = (discover(plane.root, data_dir=path).chosen for path in (application, plane.data))
    assert [len(earlier_recoveries(host, etcd)) for etcd in (own, other)] == [1, 0]
    assert [journal.option_to_finish(host, disk, clock, path) for path in (application, plane.data)] == ["--resume", ""]
    assert earlier_recoveries(host, replace(own, data_dir=plane.path("/srv/moved")))


def test_the_only_configured_cluster_does_not_belong_to_every_etcd(plane: ControlPlane, tmp_path: Path) -> None:
    (tmp_path / "backstay.toml").write_text(
        f'[repositories.near]\nlocation = "{tmp_path}/near"\n'
        f'[clusters.eu]\nendpoints = ["{plane.endpoint}"]\ntier = "critical"\nrepositories = ["near"]\n'
    )
    configuration, host = load(tmp_path / "backstay.toml"), LocalHost(plane.root)
    assert [
        len(possible_clusters(configuration, [url], host, Access.from_arguments((), {})))
        for url in (plane.endpoint, APPLICATION)
    ] == [1, 0]


def test_doctor_examines_the_selected_etcd_and_repeats_the_option(
    plane: ControlPlane, capsys: pytest.CaptureFixture[str]
) -> None:
    application = plane.path("/var/lib/app")
    application.rmdir()
    golden.unpack("3.5.35/killed", application)
    (application / "member/snap/db").write_bytes(b"\xff" * 65536)
    words = ["doctor", "--data-dir", str(application), "--only", "installation,database,api-server", "-o", "json"]
    assert run(words, {"BACKSTAY_HOST_ROOT": str(plane.root), "PATH": ""}) == 4
    said = json.loads(capsys.readouterr().out)
    assert said["installation"].startswith("systemd unit")
    assert {"api-server-not-ready", "several-installations"}.isdisjoint(found["code"] for found in said["findings"])
    assert said["next_command"].count(f"--data-dir {application}") == 1
