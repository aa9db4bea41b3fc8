"""If a host loses control-plane files, `doctor` names the backup that contains them, and its command restores them."""

import json
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.backups.protected_host import ProtectedHost
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import MANIFESTS, PKI, ControlPlane
from tests.support.incidents.followed_advice import SKIPPED
from tests.support.incidents.recoveries import fill

KEYS = 10


@pytest.fixture
def host(newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Iterator[ProtectedHost]:
    """A running control plane with one backup."""
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        host.configure(archives=False)
        host.config.write_text(host.config.read_text() + 'companions = ["kubeadm"]\nwatch = false\n')
        plane.wait_ready()
        fill(plane, KEYS)
        assert host.run("run", "--once") == 0, host.err
        yield host


def diagnose(host: ProtectedHost) -> Any:
    host.run("doctor", *SKIPPED, "-o", "json")
    return json.loads(host.out)


def follow(host: ProtectedHost, command: str) -> None:
    """Run a printed command, and wait for the control plane."""
    words = shlex.split(command, comments=True)
    arguments = words[words.index("backstay") + 1 :]
    host.run(*arguments, "--yes")
    host.plane.wait_ready()
    with host.plane.client() as client:
        assert len(client.kv.range(b"/registry/", range_end=b"/registry0").items) == KEYS


def backup_name(host: ProtectedHost) -> str:
    (backup,) = host.json("list", "near")
    return f"near@{backup['id']}"


def forget_data_keys(host: ProtectedHost) -> None:
    """A host keeps the data keys of its recent backups, with which it reads them without an identity."""
    keys = [path for path in (host.place / "state").rglob("*") if "epoch" in str(path) and path.is_file()]
    assert keys
    for path in keys:
        path.unlink()


def lose(host: ProtectedHost, *paths: str) -> None:
    """Delete `paths` while the control plane is stopped, as if the host had restarted afterwards."""
    host.plane.kubelet.pause()
    host.plane.kubelet.kill_all()
    for path in map(host.plane.path, paths):
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink()
    host.plane.kubelet.go_on()


@pytest.mark.integration
def test_a_deleted_kubernetes_directory_leads_to_recover(host: ProtectedHost) -> None:
    backup = backup_name(host)
    lose(host, "/etc/kubernetes")

    answer = diagnose(host)

    assert answer["cause"] == "nothing-starts-etcd"
    assert backup in answer["sentence"]
    assert answer["next_command"].endswith("backstay recover")
    follow(host, answer["next_command"])


@pytest.mark.extended
@pytest.mark.parametrize(
    ("path", "cause"),
    [
        (f"{MANIFESTS}/etcd.yaml", "manifest-missing"),
        (f"{MANIFESTS}/kube-apiserver.yaml", "manifest-missing"),
        (f"{PKI}/etcd/server.key", "certificate-wrong"),
        (f"{PKI}/etcd/ca.crt", "certificate-wrong"),
        (f"{PKI}/apiserver.key", "certificate-wrong"),
    ],
)
def test_a_single_file_is_restored_as_it_was(host: ProtectedHost, path: str, cause: str) -> None:
    backup = backup_name(host)
    file = host.plane.path(path)
    before = (file.read_bytes(), file.stat().st_mode)
    lose(host, path)

    answer = diagnose(host)

    assert answer["cause"] == cause
    assert backup in answer["sentence"]
    follow(host, answer["next_command"])
    assert "PRIVATE KEY" not in host.out + host.err
    assert (file.read_bytes(), file.stat().st_mode) == before


@pytest.mark.extended
def test_a_newer_backup_without_the_file_is_skipped_even_without_an_identity(
    host: ProtectedHost, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    backup = backup_name(host)
    manifest = host.plane.manifests / "kube-scheduler.yaml"
    manifest.unlink()
    host.run("run", "--now")
    assert len(host.json("list", "near")) == 2
    host.key.rename(tmp_path / "operator.key")
    forget_data_keys(host)
    monkeypatch.chdir(tmp_path)

    answer = diagnose(host)

    assert backup in answer["sentence"]
    assert "--fix --cause manifest-missing --identity operator.key" in answer["next_command"]
    follow(host, answer["next_command"])
    assert manifest.exists()


@pytest.mark.extended
def test_a_restored_manifest_does_not_start_an_empty_cluster(host: ProtectedHost) -> None:
    lose(host, f"{MANIFESTS}/etcd.yaml", "/var/lib/etcd/member")

    host.run("doctor", *SKIPPED, "--fix", "--cause", "manifest-missing", "--yes", "-o", "json")

    assert "--initial-cluster-state=existing" in (host.plane.manifests / "etcd.yaml").read_text()
    follow(host, json.loads(host.out)["next_command"])


@pytest.mark.extended
def test_a_moved_manifest_and_an_unused_key_are_not_restored(host: ProtectedHost) -> None:
    host.plane.give_authority_key()
    assert host.run("run", "--now") == 0, host.err
    host.plane.path(f"{PKI}/etcd/ca.key").unlink()
    assert diagnose(host)["cause"] == "none"

    shutil.copy(host.plane.manifests / "etcd.yaml", host.plane.path("/etc/kubernetes"))
    lose(host, f"{MANIFESTS}/etcd.yaml")
    assert diagnose(host)["repair"]["title"] == "restore the etcd manifest"


@pytest.mark.extended
@pytest.mark.parametrize("name", ["apiserver.key", "apiserver.crt"])
def test_a_saved_file_is_not_restored_beside_a_renewed_partner(name: str, host: ProtectedHost) -> None:
    host.plane.issue_certificates()
    host.plane.path(f"{PKI}/{name}").unlink()

    answer = diagnose(host)

    assert (answer["cause"], answer["repair"]) == ("certificate-wrong", None)
    assert "does not match the newer" in host.out
