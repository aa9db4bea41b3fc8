"""A drill finds the etcd of its host wherever it is, and never runs a program that a stranger has chosen."""

import os
import shutil
import subprocess
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from backstay import errors
from backstay.cli.app import run
from backstay.cluster import etcd_binary
from backstay.cluster.etcd_binary import EtcdProgram, probe
from backstay.cluster.etcd_search import find_again, find_etcd_on
from backstay.errors import ExitStatus
from backstay.host import LocalHost, Process
from backstay.host.executables import program_of, trusted_file
from tests.support.etcd.etcd_process import StartEtcd
from tests.support.harness.peers import Peer
from tests.support.hosts import image_stores
from tests.support.hosts.image_stores import STORES, Layer
from tests.support.samples import golden

OWN = "mirror.example/k8s/etcd:3.5.15-0"
ETCD = "usr/local/bin/etcd"
BASE: Layer = {"etc/passwd": b"root"}


@pytest.fixture(autouse=True)
def without_the_etcd_of_this_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(etcd_binary, "USUAL_PLACES", ())


def etcd(version: str, then: str = "") -> bytes:
    return f"#!/bin/sh\n{then}\necho 'etcd Version: {version}'\n".encode()


def write(path: Path, content: bytes) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    path.chmod(0o755)
    return path


def with_manifest(root: Path, image: str = OWN) -> None:
    container = f"{{name: etcd, image: '{image}', command: [etcd, --data-dir=/var/lib/etcd]}}"
    text = f"kind: Pod\nmetadata: {{name: etcd}}\nspec: {{containers: [{container}]}}\n"
    write(root / "etc/kubernetes/manifests/etcd.yaml", text.encode())


def version_on(root: Path, search_path: str = "") -> str | None:
    found = find_etcd_on(LocalHost(root), None, search_path)
    return found.version if found is not None else None


@pytest.mark.parametrize("store", STORES)
@pytest.mark.parametrize(
    "layers",
    [
        [BASE, {ETCD: etcd("3.5.15")}],
        [{ETCD: etcd("3.4.0")}, {ETCD: etcd("3.5.15")}, BASE],
        [{f"{ETCD}-3.5.15": etcd("3.5.15")}, {ETCD: "etcd-3.5.15"}],
        [{"opt/etcd": etcd("3.5.15")}, {ETCD: "/opt/etcd"}],
        [{"opt/bin/etcd": etcd("3.5.15"), "usr/local/bin": "../../opt/bin"}],
    ],
    ids=["file", "replaced", "link", "absolute link", "linked directory"],
)
def test_the_image_of_the_manifest_is_preferred_to_any_other_etcd(
    store: str, layers: list[Layer], tmp_path: Path
) -> None:
    with_manifest(tmp_path)
    STORES[store](tmp_path, {OWN: layers, "registry.k8s.io/etcd:3.6.4-0": [BASE, {ETCD: etcd("3.6.4")}]})
    assert version_on(tmp_path, str(write(tmp_path / "bin/etcd", etcd("3.7.0")).parent)) == "3.5.15"


@pytest.mark.parametrize("store", STORES)
def test_without_a_manifest_the_newest_official_image_is_used_and_no_other_is_run(store: str, tmp_path: Path) -> None:
    strange = [{ETCD: etcd("9.9.9", f"touch {tmp_path}/ran")}]
    images = {f"registry.k8s.io/etcd:{version}-0": [{ETCD: etcd(version)}] for version in ("3.5.9", "3.5.21")}
    names = ("docker.io/somebody/etcd:9.9.9", "evil.example/registry.k8s.io/etcd:9.9.9")
    STORES[store](tmp_path, {**dict.fromkeys(names, strange), **images})
    assert version_on(tmp_path) == "3.5.21"
    assert not (tmp_path / "ran").exists()


@pytest.mark.parametrize("store", ["containerd", "packed"])
@pytest.mark.parametrize("target", ["{outside}", "../" * 20 + "{outside}", "etcd"])
def test_a_link_in_an_image_never_leads_to_the_host(store: str, target: str, tmp_path: Path) -> None:
    with_manifest(tmp_path)
    outside = write(tmp_path / "outside/etcd", etcd("9.9.9"))
    STORES[store](tmp_path, {OWN: [{ETCD: target.format(outside=outside)}]})
    assert version_on(tmp_path) is None


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("etc/containerd/config.toml", 'sandbox_image = "mirror.example/k8s/pause:3.10"'),
        (
            "etc/kubernetes/manifests/kube-scheduler.yaml",
            "kind: Pod\nspec: {containers: [{name: kube-scheduler, image: mirror.example/k8s/kube-scheduler:v1.34.0}]}",
        ),
    ],
    ids=["pause", "scheduler"],
)
def test_without_its_manifest_etcd_is_found_beside_the_other_images(path: str, text: str, tmp_path: Path) -> None:
    write(tmp_path / path, text.encode())
    strange = {"mirror.example/team/etcd:9.9.9": [{ETCD: etcd("9.9.9")}]}
    image_stores.containerd(tmp_path, {OWN: [{ETCD: etcd("3.5.15")}], **strange})
    assert version_on(tmp_path) == "3.5.15"


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("etc/crio/crio.conf", '[crio]\nroot = "/data/images"'),
        ("etc/crio/crio.conf.d/10-disks.conf", '[crio]\nroot = "/data/containers"\nimagestore = "/data/images"'),
        ("etc/containers/storage.conf", '[storage]\ngraphroot = "/data/images"'),
        ("etc/containers/storage.conf", '[storage]\nimagestore = "/data/images"'),
    ],
)
def test_the_images_of_cri_o_are_found_where_its_settings_put_them(path: str, text: str, tmp_path: Path) -> None:
    with_manifest(tmp_path)
    write(tmp_path / "etc/crio/crio.conf.d/20-log.conf", b"not TOML")
    write(tmp_path / path, text.encode())
    image_stores.cri_o(tmp_path, {OWN: [BASE, {ETCD: etcd("3.5.15")}]}, place="data/images")
    assert version_on(tmp_path) == "3.5.15"


def test_the_files_of_a_real_containerd_are_understood(tmp_path: Path) -> None:
    """The archive has the databases, manifests and configurations of a node of `make test-cluster`, without the layers."""
    with tarfile.open(Path(__file__).parents[1] / "data/containerd-1.6.20.tar.xz") as archive:
        archive.extractall(tmp_path)
    with_manifest(tmp_path, "images.invalid/etcd:3.5.35-0")
    for number in range(1, 6):
        layer = tmp_path / f"var/lib/containerd/io.containerd.snapshotter.v1.overlayfs/snapshots/{number}/fs"
        write(layer / ETCD, etcd(f"0.0.{number}"))
    assert version_on(tmp_path) == "0.0.2"


def test_a_damaged_store_does_not_hide_the_others(tmp_path: Path) -> None:
    with_manifest(tmp_path)
    for store in ("containerd", "docker", "cri-o"):
        STORES[store](tmp_path, {OWN: [{ETCD: etcd("3.5.15")}]})
    for path in (*tmp_path.rglob("meta.db"), *tmp_path.rglob("repositories.json")):
        os.truncate(path, path.stat().st_size - 7 if path.suffix == ".json" else 9000)
    assert version_on(tmp_path) == "3.5.15"


def test_a_wrapper_that_starts_the_real_member_is_never_run(tmp_path: Path) -> None:
    line = f'touch {tmp_path}/ran\n/usr/bin/false docker \\\n run --name=etcd1 quay.io/coreos/etcd "$@"'
    wrapper = write(tmp_path / "bin/etcd", etcd("3.5.15", line))
    assert version_on(tmp_path, str(wrapper.parent)) is None
    with pytest.raises(errors.EtcdProgramMissing, match="a wrapper script that runs etcd in a container"):
        find_etcd_on(LocalHost(tmp_path), wrapper, "")
    assert not (tmp_path / "ran").exists()


def test_a_file_that_others_can_replace_is_not_trusted(tmp_path: Path) -> None:
    program = write(tmp_path / "opt/etcd", etcd("3.5.15"))
    assert trusted_file(program) == program
    for path in (program, program.parent):
        path.chmod(0o757)
        assert trusted_file(program) is None
        path.chmod(0o755)


@contextmanager
def deleted_program(directory: Path) -> Iterator[Process]:
    """A process whose file exists nowhere on the host, as in a container."""
    program = Path(shutil.copy("/bin/sh", directory / "etcd"))
    with subprocess.Popen([program, "-c", "read line"], stdin=subprocess.PIPE) as process:
        program.unlink()
        yield Process(process.pid, "etcd", (str(program),), os.geteuid())


def test_the_program_of_a_process_outlives_the_process(tmp_path: Path) -> None:
    with deleted_program(tmp_path) as process:
        path = program_of(process)
    assert path is not None
    assert path.read_bytes() == Path("/bin/sh").read_bytes()


@pytest.mark.parametrize(
    ("uids", "namespace", "cgroup", "is_trusted"),
    [
        ("0 0 0 0", "host", "/user.slice", True),
        ("0 0 0 0", "own", f"/kubepods/pod{'a' * 32}/c", True),
        ("0 0 0 0", "own", "/kubepods/pod0a1b2c3d-0000-4000-8000-0123456789ab/c", False),
        ("0 0 0 0", "own", "/system.slice/docker-0a1b.scope", False),
        ("54321 54321 54321 54321", "host", "/user.slice", False),
        ("54321 0 0 0", "host", "/user.slice", False),
        ("54321 54321 54321 54321", "own", f"/user.slice/pod{'a' * 32}", False),
    ],
)
def test_only_a_process_of_root_on_the_host_or_in_a_static_pod_is_trusted(
    uids: str, namespace: str, cgroup: str, is_trusted: bool, tmp_path: Path
) -> None:
    write(tmp_path / "7/status", f"Name:\tetcd\nUid:\t{uids}\n".encode())
    write(tmp_path / "7/cgroup", f"0::{cgroup}\n".encode())
    (tmp_path / "7/exe").symlink_to(write(tmp_path / "etcd", etcd("3.5.15")))
    for name, target in (("7", namespace), ("self", "host")):
        (tmp_path / name / "ns").mkdir(parents=True)
        (tmp_path / name / "ns/mnt").symlink_to(target)
    assert (program_of(Process(7, "etcd", ("etcd",), 0), tmp_path) is not None) == is_trusted


def test_a_resumed_recovery_does_not_run_what_another_process_has_open(tmp_path: Path) -> None:
    with write(tmp_path / "other", etcd("9.9.9")).open("rb") as file:
        path = Path("/proc/self").resolve() / "fd" / str(file.fileno())
        assert probe(path) is not None
        assert find_again(LocalHost(tmp_path), EtcdProgram(path, "3.5.15")) is None


def drill_on(root: Path, capsys: pytest.CaptureFixture[str]) -> tuple[int, str]:
    snapshot = write(root / "etcd.db", golden.snapshot("3.7.3"))
    user = f"root:{golden.expectation('3.7.3/snapshot')['passwords']['root']}"
    status = run(["drill", str(snapshot), "--user", user], {"BACKSTAY_HOST_ROOT": str(root), "PATH": ""})
    return status, capsys.readouterr().out


def test_a_drill_uses_a_running_etcd(
    newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    start_etcd(newest_peer)
    status, out = drill_on(tmp_path, capsys)
    assert (status, "to a temporary etcd and verified" in out) == (0, True)


def test_a_drill_uses_a_packed_image_without_writing_it_to_a_disk(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with_manifest(tmp_path)
    image_stores.containerd(tmp_path, {OWN: [BASE, {ETCD: newest_peer.etcd.read_bytes()}]}, is_unpacked=False)
    status, out = drill_on(tmp_path, capsys)
    assert (status, "to a temporary etcd and verified" in out) == (0, True)


def test_a_drill_without_an_etcd_has_not_passed_and_says_how_to_get_one(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    image_stores.docker(tmp_path, {OWN: [{ETCD: etcd("3.5.15")}]})
    status, out = drill_on(tmp_path, capsys)
    assert status == ExitStatus.WARNINGS
    assert f"the image {OWN} was not used" in out and f"--etcd {tmp_path}/var/lib/docker/overlay2/" in out
    assert "passed" not in out.replace(str(tmp_path), "")
    assert "INCOMPLETE" in out and "to install etcd, download a release" in out
