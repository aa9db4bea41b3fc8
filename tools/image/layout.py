"""An OCI image layout: a directory of blobs named by their SHA-256, an index that names the manifest.

    oci-layout              {"imageLayoutVersion": "1.0.0"}
    index.json              the manifest's digest and the tag
    blobs/sha256/<hex>      manifest, config, one gzipped tar for each layer

Same files, same bytes: the entries are sorted by name, belong to root, and have one time.
"""

import gzip
import hashlib
import io
import json
import stat
import tarfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from tools.image.root import ARCHITECTURES, OWN_MACHINE

MANIFEST = "application/vnd.oci.image.manifest.v1+json"
CONFIG = "application/vnd.oci.image.config.v1+json"
LAYER = "application/vnd.oci.image.layer.v1.tar+gzip"
INDEX = "application/vnd.oci.image.index.v1+json"
_LEVEL = 6


@dataclass(frozen=True, slots=True)
class ImageFacts:
    """The metadata of an image. `created` is in seconds since 1970, and the time of every file."""

    tag: str
    created: int
    entrypoint: tuple[str, ...]
    user: str
    environment: Mapping[str, str] = field(default_factory=dict)
    labels: Mapping[str, str] = field(default_factory=dict)


def write_layout(target: Path, images: Mapping[str, Sequence[tuple[str, Path]]], facts: ImageFacts) -> str:
    """Write an image into the new directory.

    `images` has the layers of each machine as pairs of description and root, the lowest first.
    Returns the digest of the manifest, or of the index that names the manifest of each machine.
    """
    blobs = target / "blobs" / "sha256"
    blobs.mkdir(parents=True)
    manifests = [_put_image(blobs, machine, layers, facts) for machine, layers in images.items()]
    described = manifests[0]
    if len(manifests) > 1:
        described = _put(blobs, INDEX, _json({"schemaVersion": 2, "mediaType": INDEX, "manifests": manifests}))
    names = {"org.opencontainers.image.ref.name": facts.tag}
    if ":" in facts.tag:
        names["io.containerd.image.name"] = facts.tag  # `ctr images import` names the image so
    named = described | {"annotations": names}
    (target / "index.json").write_bytes(_json({"schemaVersion": 2, "mediaType": INDEX, "manifests": [named]}))
    (target / "oci-layout").write_bytes(_json({"imageLayoutVersion": "1.0.0"}))
    return str(described["digest"])


def _put_image(blobs: Path, machine: str, layers: Sequence[tuple[str, Path]], facts: ImageFacts) -> dict[str, Any]:
    descriptors, identities, history = [], [], []
    for what, root in layers:
        plain, packed = packed_tree(root, facts.created)
        identities.append(f"sha256:{hashlib.sha256(plain).hexdigest()}")
        descriptors.append(_put(blobs, LAYER, packed))
        history.append({"created": _time(facts.created), "created_by": what})
    platform = {"architecture": ARCHITECTURES.get(machine, machine), "os": "linux"}
    config = platform | {
        "created": _time(facts.created),
        "config": {
            "User": facts.user,
            "Env": [f"{name}={value}" for name, value in sorted(facts.environment.items())],
            "Entrypoint": list(facts.entrypoint),
            "WorkingDir": "/",
            "Labels": dict(sorted(facts.labels.items())),
        },
        "rootfs": {"type": "layers", "diff_ids": identities},
        "history": history,
    }
    manifest = {
        "schemaVersion": 2,
        "mediaType": MANIFEST,
        "config": _put(blobs, CONFIG, _json(config)),
        "layers": descriptors,
        "annotations": dict(sorted(facts.labels.items())),
    }
    return _put(blobs, MANIFEST, _json(manifest)) | {"platform": platform}


def unpack_layout(image: Path, root: Path) -> dict[str, Any]:
    """Unpack this machine's layers into `root`, each blob compared with its name; gives the config. Raises `ValueError`."""
    (described,) = json.loads((image / "index.json").read_text())["manifests"]
    if described["mediaType"] == INDEX:
        manifests = json.loads(_get(image, described["digest"]))["manifests"]
        own = ARCHITECTURES.get(OWN_MACHINE, OWN_MACHINE)
        described = next(each for each in manifests if each["platform"]["architecture"] == own)
    manifest = json.loads(_get(image, described["digest"]))
    config: dict[str, Any] = json.loads(_get(image, manifest["config"]["digest"]))
    for layer, identity in zip(manifest["layers"], config["rootfs"]["diff_ids"], strict=True):
        plain = gzip.decompress(_get(image, layer["digest"]))
        if f"sha256:{hashlib.sha256(plain).hexdigest()}" != identity:
            raise ValueError(f"{layer['digest']} is not the layer that the config names")
        with tarfile.open(fileobj=io.BytesIO(plain)) as archive:
            archive.extractall(root, filter="fully_trusted")  # made here, and compared above
    return config


def packed_tree(root: Path, time: int, *, below: str = "") -> tuple[bytes, bytes]:
    """The files of `root` as a tar, and the same tar compressed."""
    plain = tree_as_tar(root, time, below=below)
    return plain, gzip.compress(plain, _LEVEL, mtime=0)


def tree_as_tar(root: Path, time: int, *, below: str = "") -> bytes:
    """The files of `root` as a tar, their names with `below` in front."""
    plain = io.BytesIO()
    with tarfile.open(fileobj=plain, mode="w", format=tarfile.PAX_FORMAT) as archive:
        for path in sorted(root.rglob("*"), key=lambda each: each.relative_to(root).parts):
            entry = archive.gettarinfo(str(path), str(below / path.relative_to(root)))
            entry.uid = entry.gid = 0
            entry.uname = entry.gname = "root"
            entry.mtime = time
            entry.mode = stat.S_IMODE(path.lstat().st_mode)
            if entry.islnk():  # two names of one file: which is the first depends on the order on disk
                entry.type, entry.linkname, entry.size = tarfile.REGTYPE, "", path.stat().st_size
            if entry.isreg():
                with path.open("rb") as file:
                    archive.addfile(entry, file)
            else:
                archive.addfile(entry)
    return plain.getvalue()


def _put(blobs: Path, kind: str, data: bytes) -> dict[str, Any]:
    digest = hashlib.sha256(data).hexdigest()
    (blobs / digest).write_bytes(data)
    return {"mediaType": kind, "digest": f"sha256:{digest}", "size": len(data)}


def _get(image: Path, digest: str) -> bytes:
    algorithm, _, name = digest.partition(":")
    data = (image / "blobs" / algorithm / name).read_bytes()
    if hashlib.new(algorithm, data).hexdigest() != name:
        raise ValueError(f"{digest} has other bytes")
    return data


def _json(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":"), sort_keys=True).encode()


def _time(seconds: int) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
