"""Writes container images to simulated containerd, Docker and CRI-O image stores under a temporary root.

A layer maps each path to its content: bytes for an executable, or a string for the target of a symbolic link.
"""

import gzip
import hashlib
import io
import json
import tarfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from backstay.formats.bbolt import build, layout
from backstay.formats.bbolt.page_writer import leaf_image
from backstay.formats.protowire import varint

type Layer = Mapping[str, bytes | str]
type Images = Mapping[str, Sequence[Layer]]


def containerd(root: Path, images: Images, *, is_unpacked: bool = True, place: str = "var/lib/containerd") -> None:
    """Write `images` to a containerd image store. Each image index also lists a second platform that was never pulled.

    If `is_unpacked` is true, only unpacked layers are stored, as when containerd runs with `discard_unpacked_layers`.
    Otherwise, only compressed layers are stored, to simulate a snapshotter that does not store layers as directories.
    """
    store = root / place
    blobs, snapshotter = (
        store / "io.containerd.content.v1.content/blobs",
        store / "io.containerd.snapshotter.v1.overlayfs",
    )
    names: dict[str, Any] = {}
    keys: dict[str, Any] = {}
    numbers: dict[str, Any] = {}
    for name, layers in images.items():
        packed = [gzip.compress(_tar(layer), 1, mtime=0) for layer in layers]
        manifest = {
            "config": {"digest": _blob(blobs, _configuration(layers))},
            "layers": [{"digest": _digest(data) if is_unpacked else _blob(blobs, data)} for data in packed],
        }
        platforms = [{"digest": _digest(b"never pulled")}, {"digest": _blob(blobs, json.dumps(manifest).encode())}]
        names[name] = {"target": {"digest": _blob(blobs, json.dumps({"manifests": platforms}).encode()).encode()}}
        for chain_id, layer in _chain(layers if is_unpacked else ()):
            if chain_id not in keys:
                number = 200 + len(keys)
                keys[chain_id] = {"name": f"k8s.io/{number}/{chain_id}".encode()}
                numbers[f"k8s.io/{number}/{chain_id}"] = {"id": varint(number)}
                _unpack(layer, snapshotter / f"snapshots/{number}/fs")
    namespace = {"images": names, "snapshots": {"overlayfs": keys}}
    _bbolt(store / "io.containerd.metadata.v1.bolt/meta.db", {"k8s.io": namespace, "version": b"\x06"})
    _bbolt(snapshotter / "metadata.db", {"snapshots": numbers})


def docker(root: Path, images: Images) -> None:
    store, names = root / "var/lib/docker", {}
    for name, layers in images.items():
        names[name] = {name: _blob(store / "image/overlay2/imagedb/content", _configuration(layers))}
        for chain_id, layer in _chain(layers):
            _write(store / "image/overlay2/layerdb" / chain_id.replace(":", "/") / "cache-id", chain_id[-12:].encode())
            _unpack(layer, store / "overlay2" / chain_id[-12:] / "diff")
    _write(store / "image/overlay2/repositories.json", json.dumps({"Repositories": names}).encode())


def cri_o(root: Path, images: Images, *, place: str = "var/lib/containers/storage") -> None:
    store = root / place
    listed, known = [], []
    for name, layers in images.items():
        parent: dict[str, str] = {}
        for chain_id, layer in _chain(layers):
            known.append({"id": chain_id[7:], **parent})
            _unpack(layer, store / "overlay" / chain_id[7:] / "diff")
            parent = {"parent": chain_id[7:]}
        listed.append({"names": [name], "layer": parent["parent"]})
    _write(store / "overlay-images/images.json", json.dumps(listed).encode())
    _write(store / "overlay-layers/layers.json", json.dumps(known).encode())


STORES: Mapping[str, Callable[[Path, Images], None]] = {
    "containerd": containerd,
    "packed": lambda root, images: containerd(root, images, is_unpacked=False),
    "rke2": lambda root, images: containerd(root, images, place="var/lib/rancher/rke2/agent/containerd"),
    "docker": docker,
    "cri-o": cri_o,
}


def _tar(layer: Layer) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for name, content in layer.items():
            member = tarfile.TarInfo(f"./{name}")
            if isinstance(content, str):
                member.type, member.linkname = tarfile.SYMTYPE, content
                archive.addfile(member)
            else:
                member.size, member.mode = len(content), 0o755
                archive.addfile(member, io.BytesIO(content))
    return packed.getvalue()


def _unpack(layer: Layer, directory: Path) -> None:
    if directory.exists():
        return
    for name, content in layer.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        if isinstance(content, str):
            (directory / name).symlink_to(content)
        else:
            (directory / name).write_bytes(content)
            (directory / name).chmod(0o755)


def _configuration(layers: Sequence[Layer]) -> bytes:
    return json.dumps({"rootfs": {"diff_ids": [_digest(_tar(layer)) for layer in layers]}}).encode()


def _chain(layers: Sequence[Layer]) -> Iterator[tuple[str, Layer]]:
    below = ""
    for layer in layers:
        own = _digest(_tar(layer))
        below = _digest(f"{below} {own}".encode()) if below else own
        yield below, layer


def _digest(data: bytes) -> str:
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def _blob(directory: Path, data: bytes) -> str:
    _write(directory / _digest(data).replace(":", "/"), data)
    return _digest(data)


def _write(path: Path, data: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)


def _bbolt(path: Path, v1: Mapping[str, Any]) -> None:
    """Write a bbolt database with the single bucket `v1`. Nested mappings become nested buckets."""

    def items(bucket: Mapping[str, Any]) -> list[tuple[bytes, bytes]]:
        return sorted((key.encode(), each if isinstance(each, bytes) else inline(each)) for key, each in bucket.items())

    def inline(bucket: Mapping[str, Any]) -> bytes:
        return layout.BUCKET_HEADER.pack(0, 0) + b"".join(leaf_image(0, items(bucket), 0, overflow=0))

    pages: list[bytes] = []
    built = build([(b"v1", items(v1))], pages.extend)
    _write(path, built.meta_pages + b"".join(pages))
