"""Finds the layers of an image in the on-disk storage of containerd, Docker, CRI-O and Podman.

This is read-only and needs no daemon, so it works while the runtime is down or its disk is full. An image's
configuration lists the digests of its layers (`diff_ids`). A *chain ID* is the digest of a layer together with all
layers below it.

    containerd   meta.db (bbolt)      name -> manifest, and chain ID -> the name of a snapshot
                 content/blobs/       manifests, configurations, and packed layers unless they were discarded
                 metadata.db (bbolt)  the name of a snapshot -> its number: snapshots/NUMBER/fs
    docker       repositories.json    name -> configuration; layerdb/CHAIN/cache-id -> overlay2/ID/diff
    CRI-O        images.json          name -> top layer; layers.json: layer -> parent; overlay/LAYER/diff

None of these layouts is a public interface. Image storage with an unrecognised layout is treated as empty.
"""

import contextlib
import hashlib
import itertools
import json
import tomllib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from backstay.errors import FormatError
from backstay.formats.bbolt import Bucket, Database, open_database
from backstay.formats.bbolt.reader import open_bucket
from backstay.formats.protowire import whole_varint
from backstay.host.discovery import HostFiles
from backstay.host.image_names import full_name
from backstay.host.images import runtime_settings
from backstay.runtime import file_status

_CONTAINERD_ROOTS = (
    "/var/lib/containerd",
    "/var/lib/rancher/rke2/agent/containerd",
    "/var/lib/rancher/k3s/agent/containerd",
    "/var/lib/k0s/containerd",
)
_UNREADABLE = (OSError, ValueError, LookupError, TypeError, AttributeError, FormatError)

type Wanted = Callable[[str], bool]


@dataclass(frozen=True, slots=True)
class StoredImage:
    """A locally stored image, identified by its full name. `layers` lists its layer directories or tar files, lowest first."""

    name: str
    layers: tuple[Path, ...]


def stored_images(files: HostFiles, is_wanted: Wanted) -> list[StoredImage]:
    """Return the images whose full names satisfy `is_wanted`, from the known storage locations that are readable. An
    image may appear more than once.
    """
    docker = _setting(files, "/etc/docker/daemon.json", json.loads, "data-root") or "/var/lib/docker"
    containerd = _setting(files, "/etc/containerd/config.toml", tomllib.loads, "root")
    roots = dict.fromkeys(filter(None, (containerd, *_CONTAINERD_ROOTS, f"{docker}/containerd/daemon")))
    stores = [
        *(_of_containerd(files.path(root), is_wanted) for root in roots),
        _of_docker(files.path(docker), is_wanted),
        *(_of_containers_storage(files.path(root), is_wanted) for root in _containers_roots(files)),
    ]
    found: list[StoredImage] = []
    for store in stores:
        with contextlib.suppress(*_UNREADABLE):
            found.extend(store)
    return found


def _containers_roots(files: HostFiles) -> list[str]:
    """Return the storage roots of CRI-O and Podman.

    CRI-O's own configuration overrides `storage.conf`, which Podman still uses. An `imagestore` has the same layout as
    a storage root.
    """
    roots: list[object] = []
    for text in reversed(runtime_settings(files, "cri-o")):
        with contextlib.suppress(*_UNREADABLE):
            roots += map(tomllib.loads(text)["crio"].get, ("imagestore", "root"))
    shared = partial(_setting, files, "/etc/containers/storage.conf", tomllib.loads, "storage")
    roots += (shared("imagestore"), shared("graphroot") or "/var/lib/containers/storage")
    return list(dict.fromkeys(str(root) for root in roots if root))


def _setting(files: HostFiles, path: str, parse: Callable[[str], Any], *keys: str) -> str:
    try:
        value = parse(files.read(path))
        for key in keys:
            value = value[key]
    except _UNREADABLE:
        return ""
    return str(value)


def _of_containerd(root: Path, is_wanted: Wanted) -> Iterator[StoredImage]:
    database = open_database((root / "io.containerd.metadata.v1.bolt" / "meta.db").read_bytes())
    blobs = root / "io.containerd.content.v1.content" / "blobs"
    for namespace in _keys(database, "v1"):
        for name in filter(is_wanted, _keys(database, "v1", namespace, "images")):
            target = _value(database, "v1", namespace, "images", name, "target", "digest").decode()
            for manifest, configuration in _manifests(blobs, target):
                for snapshotter in _keys(database, "v1", namespace, "snapshots"):
                    with contextlib.suppress(*_UNREADABLE):  # Skip snapshotters for which the image was not unpacked.
                        snapshots = [
                            _value(database, "v1", namespace, "snapshots", snapshotter, chain_id, "name").decode()
                            for chain_id in _chain_ids(configuration)
                        ]
                        yield StoredImage(
                            name, _unpacked(root / f"io.containerd.snapshotter.v1.{snapshotter}", snapshots)
                        )
                packed = tuple(_by_digest(blobs, layer["digest"]) for layer in manifest["layers"])
                if all(file_status.is_file(path) for path in packed):
                    yield StoredImage(name, packed)


def _manifests(blobs: Path, digest: str) -> Iterator[tuple[Any, Any]]:
    """Yield (manifest, configuration) for the image with this `digest`. For a multi-platform image, yield one pair for
    each platform that has been pulled.
    """
    with contextlib.suppress(FileNotFoundError):
        document = _json(_by_digest(blobs, digest))
        for platform in document.get("manifests", ()):
            yield from _manifests(blobs, platform["digest"])
        if "layers" in document:
            yield document, _json(_by_digest(blobs, document["config"]["digest"]))


def _unpacked(snapshotter: Path, snapshots: Sequence[str]) -> tuple[Path, ...]:
    database = open_database((snapshotter / "metadata.db").read_bytes())
    numbers = (whole_varint(_value(database, "v1", "snapshots", name, "id")) for name in snapshots)
    directories = (snapshotter / "snapshots" / str(number) for number in numbers)
    return tuple(path / "fs" if file_status.is_dir(path / "fs") else path for path in directories)


def _of_docker(root: Path, is_wanted: Wanted) -> Iterator[StoredImage]:
    for index in sorted(file_status.glob(root, "image/*/repositories.json")):
        driver = index.parent
        for names in _json(index)["Repositories"].values():
            for name, image_id in names.items():
                if is_wanted(full_name(name)):
                    chain_ids = _chain_ids(_json(_by_digest(driver / "imagedb" / "content", image_id)))
                    ids = (
                        (_by_digest(driver / "layerdb", layer) / "cache-id").read_text("ascii") for layer in chain_ids
                    )
                    yield StoredImage(full_name(name), tuple(_layer(root / driver.name, layer) for layer in ids))


def _of_containers_storage(root: Path, is_wanted: Wanted) -> Iterator[StoredImage]:
    for index in sorted(file_status.glob(root, "*-images/images.json")):
        driver = index.parent.name.removesuffix("-images")
        parents = {layer["id"]: layer.get("parent") for layer in _json(root / f"{driver}-layers" / "layers.json")}
        for image in _json(index):
            chain = [image.get("layer")]
            while (parent := parents.get(chain[-1])) and parent not in chain:
                chain.append(parent)
            for name in filter(is_wanted, map(full_name, image.get("names") or ())):
                yield StoredImage(name, tuple(_layer(root / driver, layer) for layer in reversed(chain)))


def _layer(driver: Path, identifier: str) -> Path:
    """Return the directory of a layer in a Docker or CRI-O storage driver."""
    places = {"vfs": f"dir/{identifier}", "btrfs": f"subvolumes/{identifier}"}
    return driver / places.get(driver.name, f"{identifier}/diff")


def _chain_ids(configuration: Any) -> Iterator[str]:
    def chained(below: str, layer: str) -> str:
        return "sha256:" + hashlib.sha256(f"{below} {layer}".encode()).hexdigest()

    return itertools.accumulate(configuration.get("rootfs", {}).get("diff_ids", ()), chained)


def _by_digest(directory: Path, digest: str) -> Path:
    return directory.joinpath(*digest.split(":"))


def _json(path: Path) -> Any:
    return json.loads(path.read_bytes())


def _bucket(database: Database, *path: str) -> Bucket | None:
    bucket = database.root()
    for name in map(str.encode, path):
        if (header := bucket.get(name)) is None:
            return None
        bucket = open_bucket(database, name, header)
    return bucket


def _keys(database: Database, *path: str) -> list[str]:
    """Return the keys of a nested bbolt bucket, or an empty list if `path` is not a bucket."""
    try:
        bucket = _bucket(database, *path)
        return [key.decode() for key, _ in bucket.items()] if bucket is not None else []
    except FormatError:
        return []


def _value(database: Database, *path: str) -> bytes:
    """Return the value at `path` in a bbolt database. Raises `KeyError` if it does not exist."""
    bucket = _bucket(database, *path[:-1])
    if bucket is None or (value := bucket.get(path[-1].encode())) is None:
        raise KeyError(path)
    return value
