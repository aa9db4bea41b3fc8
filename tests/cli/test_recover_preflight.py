"""`recover` stops nothing that could not start again, says what it does not know, and can always be overruled."""

import socket
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.errors import ExitStatus
from backstay.host import DiskSpace, LocalHost
from backstay.host.control_plane import STOP_ORDER
from backstay.host.images import check_images
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness.peers import Peer
from tests.support.hosts.container_runtime import PAUSE, SOCKET, Runtime, serving
from tests.support.hosts.kubelet import ControlPlane
from tests.support.samples import golden

pytestmark = pytest.mark.slow

type Plan = Callable[..., tuple[int, str]]
ROOMY = DiskSpace("/var", "ext4", 100 << 30, 50 << 30, 0, 0, False)


@pytest.fixture
def node(newest_peer: Peer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ControlPlane:
    """The files of a kubeadm node on which nothing runs."""
    monkeypatch.setattr(LocalHost, "disk", lambda host, path: ROOMY)
    return ControlPlane(tmp_path / "host", newest_peer)


@pytest.fixture
def runtime(node: ControlPlane) -> Iterator[Runtime]:
    with serving(node.root, [PAUSE, *(image_of(node, name) for name in STOP_ORDER)]) as served:
        yield served


@pytest.fixture
def plan(node: ControlPlane, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Plan:
    (tmp_path / "etcd.db").write_bytes(golden.snapshot("3.6.16"))

    def planned(*options: str) -> tuple[int, str]:
        words = ["recover", "--from", str(tmp_path / "etcd.db"), "--plan", *options]
        status = run(words, {"BACKSTAY_HOST_ROOT": str(node.root), "PATH": ""})
        return status, " ".join("".join(capsys.readouterr()).replace(str(tmp_path), "").split())

    return planned


def image_of(node: ControlPlane, name: str) -> str:
    return f"registry.k8s.io/{name}:{node.peer.version}-0"


def write(node: ControlPlane, path: str, text: str) -> None:
    node.path(path).parent.mkdir(parents=True, exist_ok=True)
    node.path(path).write_text(text)


def test_with_everything_in_place_the_plan_has_no_doubts(node: ControlPlane, runtime: Runtime, plan: Plan) -> None:
    node.data.chmod(0o755)
    status, said = plan("-v")
    assert status == 0
    assert "image" not in said and "--lease" not in said
    assert "mode 0700" in said


@pytest.mark.parametrize("name", ["pause", "etcd", "kube-scheduler"])
def test_a_missing_image_is_refused_unless_the_administrator_insists(
    name: str, node: ControlPlane, runtime: Runtime, plan: Plan
) -> None:
    image = PAUSE if name == "pause" else image_of(node, name)
    runtime.images.remove(image)
    status, said = plan()
    assert status == ExitStatus.REFUSED
    assert f"pull {image}`" in said and "--skip-preflight" in said
    status, said = plan("--skip-preflight")
    assert status == 0
    assert "may fail to restart" in said and image in said


def test_the_image_of_a_pod_that_is_not_stopped_is_only_a_note(
    node: ControlPlane, runtime: Runtime, plan: Plan
) -> None:
    node.write_manifest("kube-vip", ["kube-vip"])
    status, said = plan()
    assert status == 0 and "so kube-vip cannot restart" in said


def test_a_danger_to_the_data_cannot_be_skipped(node: ControlPlane, plan: Plan) -> None:
    node.write_manifest("etcd", node.etcd_command("--force-new-cluster"))
    status, said = plan("--skip-preflight")
    assert status == ExitStatus.REFUSED
    assert "--force-new-cluster" in said and "--skip-preflight" not in said


def test_a_pause_image_that_the_runtime_does_not_name(node: ControlPlane, runtime: Runtime, plan: Plan) -> None:
    runtime.pause = ""
    status, said = plan()
    assert status == 0 and "could not verify the version of the pause image" in said
    runtime.images.remove(PAUSE)
    assert "is missing the pause image, which" in plan()[1]
    write(node, "/etc/containerd/config.toml", "[plugins.x.pinned_images]\n  sandbox = 'mirror.example/sandbox:1'\n")
    assert "is missing the pause image mirror.example/sandbox:1" in plan()[1]


def test_the_runtime_of_the_kubelet_is_asked_and_no_other(node: ControlPlane, runtime: Runtime, plan: Plan) -> None:
    write(node, "/var/lib/kubelet/config.yaml", "containerRuntimeEndpoint: unix:///run/crio/crio.sock\n")
    status, said = plan()
    assert status == ExitStatus.REFUSED and "unix:///run/crio/crio.sock is not working" in said
    with serving(node.root, runtime.images, socket="run/crio/crio.sock") as other:
        assert plan()[0] == 0
        other.is_ready = False
        assert plan()[0] == ExitStatus.REFUSED


@pytest.mark.parametrize(
    ("available", "expected", "words"),
    [(1 << 20, ExitStatus.REFUSED, "cannot create containers"), (10 << 30, 0, "the kubelet is deleting unused images")],
)
def test_the_disk_of_the_images_needs_room_too(
    available: int, expected: int, words: str, runtime: Runtime, plan: Plan, monkeypatch: pytest.MonkeyPatch
) -> None:
    full = replace(ROOMY, available=available)
    monkeypatch.setattr(LocalHost, "disk", lambda host, path: full if path.name == "containerd" else ROOMY)
    status, said = plan()
    assert status == expected and words in said


def test_a_runtime_that_hangs_is_unknown_and_not_down(node: ControlPlane, monkeypatch: pytest.MonkeyPatch) -> None:
    node.path(SOCKET).parent.mkdir(parents=True)
    monkeypatch.chdir(node.path(SOCKET).parent)
    with socket.socket(socket.AF_UNIX) as silent:
        silent.bind(Path(SOCKET).name)
        silent.listen()
        state = check_images(LocalHost(node.root), sorted(node.manifests.iterdir()), seconds=0.1)
    assert state.answers is None and state.why
    assert [image.is_present for image in state.images] == [None] * len(STOP_ORDER)


def test_the_certificate_of_the_api_server_is_checked(node: ControlPlane, plan: Plan) -> None:
    node.path("/etc/kubernetes/pki/apiserver.crt").unlink()
    status, said = plan()
    assert status == ExitStatus.REFUSED and "the API server's certificate" in said


def test_a_mistyped_authority_is_refused_before_anything_stops(plan: Plan, tmp_path: Path) -> None:
    status, said = plan("--cacert", str(tmp_path / "absent.crt"))
    assert status == ExitStatus.REFUSED and "absent.crt" in said


def test_an_etcd_without_its_systemd_is_saved_before_anybody_stops_it(
    newest_peer: Peer, node: ControlPlane, plan: Plan
) -> None:
    for manifest in node.manifests.iterdir():
        manifest.unlink()
    with EtcdProcess(newest_peer, node.data) as etcd:
        flags = f"--data-dir=/var/lib/etcd --listen-client-urls={etcd.endpoint} --advertise-client-urls={etcd.endpoint}"
        write(node, "/etc/systemd/system/etcd.service", f"[Service]\nExecStart=/usr/bin/etcd {flags}\n")
        assert "stop etcd using the same method that started it" in plan()[1]
        (node.data / "member/snap/db").unlink()
        _, said = plan()
    assert "do not stop etcd yet" in said and "stop process" not in said
