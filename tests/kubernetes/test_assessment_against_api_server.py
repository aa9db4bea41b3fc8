"""A backup is called readable exactly if a real API server, with nothing but that backup, lists all its Secrets."""

import shutil
from pathlib import Path

import pytest

from tests.support.backups.assessed_host import FLAG, KEYS, AssessedHost
from tests.support.harness import peers
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.kubernetes.encrypted_values import configuration
from tests.support.kubernetes.kubernetes_api import KubernetesApi, Refused

SECRETS = "/api/v1/namespaces/kube-system/secrets"

pytestmark = pytest.mark.timeout(1800)


def control_plane(root: Path, peer: Peer, *flags: str) -> ControlPlane:
    program = peers.newest_kubernetes().directory / "kube-apiserver"
    return ControlPlane(root, peer, api_server=program, api_server_flags=["--watch-cache=false", *flags])


def api_of(plane: ControlPlane) -> KubernetesApi:
    """A server with an unreadable Secret never gets ready, but it answers."""
    api = KubernetesApi(plane.ports.api_server, plane.path(PKI) / "ca.crt")

    def answers() -> bool:
        try:
            return bool(api.read("/api/v1/namespaces/kube-system"))
        except OSError, Refused:
            return False

    plane.wait_for(answers, "the API server does not answer")
    return api


def lists_secrets(host: AssessedHost, backup: str, root: Path) -> bool:
    files = root.with_suffix(".files")
    host.json("restore", "near", "--at", backup, "--to", f"{root}.db", "--companions", files)
    keys = Path(f"{files}{KEYS}")
    plane = control_plane(root, host.plane.peer, *([FLAG] if keys.exists() else []))
    if keys.exists():
        shutil.copy(keys, plane.path(KEYS))
    member = (f"--name={plane.name}", f"--initial-cluster={plane.name}={plane.peer_url}")
    member += (f"--initial-advertise-peer-urls={plane.peer_url}",)
    assert host.run("snapshot", "restore", f"{root}.db", "--data-dir", plane.data, *member) == 0, host.err
    with plane:
        try:
            return bool(api_of(plane).read(SECRETS)["items"])
        except Refused as refusal:
            if refusal.status != 500:
                raise
            return False


@pytest.mark.parametrize("provider", ["aescbc", "aesgcm", "secretbox"])
def test_our_verdict_is_that_of_a_new_api_server(
    provider: str, newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    first, other, second = (f"{provider}:{key}" for key in ("one:a", "one:b", "two:c"))
    plane = control_plane(tmp_path / "old", newest_peer, FLAG)
    host, backups, ours = AssessedHost(plane, tmp_path / "home", capsys), {}, {}

    def back_up(case: str, *keys: str) -> None:
        plane.path(KEYS).write_text(configuration(*keys))
        if not keys:
            plane.path(KEYS).unlink()
        host.run("backup", "near")
        backups[case], ours[case] = host.json("list", "near")[-1]["id"], host.answers("readable")[0] == "yes"

    plane.path(KEYS).write_text(configuration(first))
    with plane:
        api_of(plane).create(SECRETS, {"metadata": {"name": "first"}})
        host.set_up()
        back_up("right", first)
        back_up("rotated", second, first)
        back_up("missing")
        back_up("overwritten", other)
        plane.give_api_server()
        api_of(plane).create(SECRETS, {"metadata": {"name": "second"}})
        back_up("mixed", first)
        back_up("mixed-with-both", other, first)

    theirs = {case: lists_secrets(host, backup, tmp_path / case) for case, backup in backups.items()}
    assert ours == theirs
    assert set(theirs.values()) == {True, False}
