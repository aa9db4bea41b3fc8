"""The container images of a control plane, made of conda-forge's Kubernetes and the tests' etcd. Programs lie where the official
images have them. The names begin with `images.invalid`, because a guest never pulls anything.
"""

import json
import shutil
from collections.abc import Iterable
from pathlib import Path

from tools.image.layout import ImageFacts, tree_as_tar, write_layout
from tools.image.root import OWN_MACHINE
from tools.image.wheel import epoch
from tools.peers.sources import run

REGISTRY = "images.invalid"
PAUSE = "pause:3.10"
CONTROL_PLANE = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_C_LIBRARY = (
    "lib64/ld-linux-x86-64.so.2",
    *(f"lib/x86_64-linux-gnu/{name}" for name in ("libc.so.6", "libdl.so.2", "libpthread.so.0", "libresolv.so.2")),
)
"""Unlike the official builds, those of conda-forge need it."""
_PAUSE_SOURCE = """\
#include <signal.h>
#include <unistd.h>
static void end(int signal) { _exit(0); }
int main(void) { signal(SIGTERM, end); signal(SIGINT, end); signal(SIGCHLD, SIG_IGN); for (;;) pause(); }
"""


def write_kubernetes_images(target: Path, version: str, programs: Path, scratch: Path) -> None:
    """An archive in the directory `target` for each static pod of Kubernetes `version`."""
    for name in CONTROL_PLANE:
        layer = _layer(scratch / f"{name}-{version}", [programs / name])
        for library in _C_LIBRARY:
            (layer / library).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(Path("/") / library, layer / library)
        _write_archive(target, f"{name}:v{version}", layer)


def write_etcd_image(target: Path, version: str, programs: Path, scratch: Path) -> None:
    """The archive of etcd `version`, with kubeadm's kind of tag."""
    layer = _layer(scratch / f"etcd-{version}", (programs / name for name in ("etcd", "etcdctl", "etcdutl")))
    _write_archive(target, f"etcd:{version}-0", layer)


def write_pause_image(target: Path, scratch: Path) -> None:
    """The archive of the image that holds a pod's namespaces."""
    layer = _layer(scratch / "pause", [])
    (scratch / "pause.c").write_text(_PAUSE_SOURCE, "utf-8")
    run(["gcc", "-static", "-Os", "pause.c", "-o", str(layer / "pause")], scratch, 600)
    _write_archive(target, PAUSE, layer, entrypoint=("/pause",))


def _layer(layer: Path, programs: Iterable[Path]) -> Path:
    for directory in ("usr/local/bin", "etc", "tmp"):
        (layer / directory).mkdir(parents=True)
    for program in programs:
        shutil.copy(program, layer / "usr/local/bin")
    return layer


def _write_archive(target: Path, name: str, layer: Path, *, entrypoint: tuple[str, ...] = ()) -> None:
    """NAME-TAG.tar: an OCI layout for containerd, with the list that docker reads beside it."""
    layout, reference = layer.with_name(f"{layer.name}-layout"), f"{REGISTRY}/{name}"
    facts = ImageFacts(reference, epoch(), entrypoint, "0", {"PATH": _PATH})
    digest = write_layout(layout, {OWN_MACHINE: [(name, layer)]}, facts)
    manifest = json.loads((layout / _blob(digest)).read_bytes())
    listed = {
        "Config": _blob(manifest["config"]["digest"]),
        "RepoTags": [reference],
        "Layers": [_blob(each["digest"]) for each in manifest["layers"]],
    }
    (layout / "manifest.json").write_text(json.dumps([listed]), "utf-8")
    (target / f"{name.replace(':', '-')}.tar").write_bytes(tree_as_tar(layout, epoch()))


def _blob(digest: str) -> str:
    return f"blobs/{digest.replace(':', '/')}"
