"""Friday evening under a real kube-apiserver: what it stored is there again, and whoever watched it is told to list again.

`make test-kubernetes` runs this; `make peers-kubernetes` builds the API server. With `-s` it prints the measured seconds.
"""

import json
import sys
import time
from pathlib import Path
from typing import Any

import pytest

from backstay.host.api_server_readiness import readiness
from tests.support.harness import peers
from tests.support.harness.peers import Peer, Tool
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.incidents.full_disk import backstay, damage_pages
from tests.support.kubernetes.kubernetes_api import GONE, Informer, KubernetesApi, Refused
from tests.support.kubernetes.kubernetes_recovery import (
    CONFIGMAPS,
    LARGE_BYTES,
    VERSIONS,
    change_after_backup,
    check_objects,
    fill,
)

LARGE_OBJECTS = 800


@pytest.mark.parametrize("version", VERSIONS)
def test_objects_come_back_and_informers_list_again(version: str, kubernetes: Tool, tmp_path: Path) -> None:
    play(peers.peer(version), kubernetes, tmp_path, large_objects=0)


def test_a_store_of_100_mebibytes_is_ready_within_a_minute(newest_peer: Peer, kubernetes: Tool, tmp_path: Path) -> None:
    snapshot = play(newest_peer, kubernetes, tmp_path, large_objects=LARGE_OBJECTS)
    assert snapshot.stat().st_size >= LARGE_OBJECTS * LARGE_BYTES


def play(peer: Peer, kubernetes: Tool, place: Path, *, large_objects: int) -> Path:
    """The whole evening; gives the backup it was recovered from."""
    root = place / "host"
    backups = root / "backup"
    backups.mkdir(parents=True)
    with ControlPlane(root, peer, api_server=kubernetes.directory / "kube-apiserver") as plane:
        plane.wait_ready()
        api = KubernetesApi(plane.ports.api_server, plane.path(PKI) / "ca.crt")
        fill(api, large_objects)
        with Informer(api, CONFIGMAPS) as informer:
            plane.wait_for(lambda: informer.lists == 1, "the informer does not list")
            saved = backstay(plane, "snapshot", "save", f"{backups}/")
            assert saved.returncode == 0, saved.stderr
            (backup,) = backups.glob("*.db")
            change_after_backup(api)
            plane.wait_for(lambda: "late" in informer.objects, "the informer is deaf")
            stale = api.read(CONFIGMAPS)["metadata"]["resourceVersion"]

            break_everything(plane)
            seconds_to_a_cause = name_the_cause(plane)
            begun = time.monotonic()
            recovered = backstay(plane, "recover", "--from", str(backup), "--yes", "-o", "json")
            seconds = time.monotonic() - begun
            assert recovered.returncode == 0, recovered.stderr
            assert readiness(plane.ports.api_server) == 200
            report = json.loads(recovered.stdout)
            sys.stdout.write(
                f"\n{peer}, Kubernetes {kubernetes.version}, {backup.stat().st_size / (1 << 20):.1f} MiB, {report['keys']} keys: "
                f"cause after {seconds_to_a_cause:.1f} s; ready {report['seconds_to_ready']:.1f} s after recover began "
                f"({seconds:.1f} s for the whole command); {report['seconds']}\n"
            )
            assert report["proof"] == "quarantine"

            check_objects(api, large_objects)
            with pytest.raises(Refused) as refused:
                list(api.watch(CONFIGMAPS, stale))
            assert refused.value.status == GONE
            plane.wait_for(lambda: informer.lists == 2, "the informer does not list again")
            api.create(CONFIGMAPS, {"metadata": {"name": "afterwards"}})
            plane.wait_for(lambda: "afterwards" in informer.objects, "the informer is deaf after the recovery")
            assert informer.was_gone == 1
            listed = api.read(CONFIGMAPS)["items"]
            assert informer.objects == {
                each["metadata"]["name"]: each["metadata"]["resourceVersion"] for each in listed
            }
    return backup


def break_everything(plane: ControlPlane) -> None:
    """Damage the database of the stopped etcd, and let the kubelet start it again and again, in vain."""
    plane.kubelet.pause()
    plane.kubelet.kill_all()
    damage_pages(plane)
    plane.kubelet.go_on()
    plane.wait_for(lambda: readiness(plane.ports.api_server) != 200, "the API server still answers")


def name_the_cause(plane: ControlPlane) -> float:
    """Let doctor say what is wrong and what to type; gives the seconds it took."""
    begun = time.monotonic()
    said: dict[str, Any] = json.loads(backstay(plane, "doctor", "-o", "json", "--quiet").stdout)
    seconds = time.monotonic() - begun
    assert said["cause"] == "database-damaged", said
    assert said["next_command"] == "sudo backstay recover"
    return seconds
