"""Finds the etcd binary that a restore test or recovery uses to verify restored data, preferring the cluster's own. The
search order is:

    1. the binary used by etcd's systemd unit or by k0s, or the one in the image named by etcd's manifest or unit
    2. the binary of a running etcd process
    3. PATH and the standard locations
    4. an image from the control plane's registry or with a well-known name, newest release first

On a kubeadm host, etcd exists only in a container image. Anyone who can create a pod can pull any image onto the host,
so an image is trusted only if it is named in root-owned files, comes from the same registry path as the other
control-plane images, or comes from one of `PUBLISHERS`. The trust rules for files are in `host.executables`.
"""

import contextlib
import os
import posixpath
from collections.abc import Iterable, Iterator
from pathlib import Path

from backstay.cluster.etcd_binary import EtcdProgram, find_etcd, probe, version_numbers
from backstay.errors import BackstayError
from backstay.host import Host
from backstay.host.discovery import HostFiles, Installation, InstallationKind, discover
from backstay.host.discovery.installation import CONTROL_PLANE
from backstay.host.discovery.pod_manifest import version_of
from backstay.host.executables import is_stale, program_of, trusted_file
from backstay.host.image_layers import program_in
from backstay.host.image_names import full_name, repository_of
from backstay.host.image_stores import StoredImage, stored_images
from backstay.host.images import configured_images
from backstay.runtime import file_status

PUBLISHERS = frozenset(
    (
        "registry.k8s.io/etcd",
        "k8s.gcr.io/etcd",
        "gcr.io/etcd-development/etcd",
        "quay.io/coreos/etcd",
        "docker.io/rancher/hardened-etcd",
        "docker.io/rancher/mirrored-coreos-etcd",
        "docker.io/bitnami/etcd",
        "docker.io/bitnamilegacy/etcd",
    )
)
_PLACES_IN_IMAGES = ("/usr/local/bin/etcd", "/usr/bin/etcd", "/opt/bitnami/etcd/bin/etcd")


def find_etcd_on(host: Host, named: Path | None, search_path: str) -> EtcdProgram | None:
    """Return the etcd binary at the path `named`. If no path is given, return the first working etcd binary on `host`,
    or None.

    Raise `EtcdProgramMissing` only if a path is given and that binary cannot be run.
    """
    if named is not None:
        return find_etcd(named, search_path)
    found = discover(host.root)
    installations = [*filter(None, [found.chosen]), *found.found]
    files = HostFiles(host.root)
    # Do not trust a container that is not defined by a unit or manifest, because anyone, such as a CI job, could have
    # started it.
    own = [
        full_name(etcd.image) for etcd in installations if etcd.image and etcd.kind is not InstallationKind.CONTAINER
    ]
    manifests = [pod.path for program in CONTROL_PLANE for pod in found.pods_running(program)]
    beside = {f"{posixpath.dirname(repository_of(name))}/etcd" for name in configured_images(files, manifests)}
    images = stored_images(files, lambda name: name in own or repository_of(name) in PUBLISHERS | beside)
    images.sort(key=lambda image: version_numbers(version_of(image.name)), reverse=True)
    used = dict.fromkeys(full_name(etcd.image) for etcd in installations if etcd.image)
    programs = [etcd.program for etcd in installations if etcd.program is not None]
    if found.k0s is not None:
        programs.insert(0, files.path(f"{found.k0s.programs}/etcd"))
    return (
        _first(map(trusted_file, programs))
        or _first(_programs(image for name in used for image in images if image.name == name))
        or _first(
            program_of(process) for process in host.processes() if os.path.basename(process.arguments[0]) == "etcd"
        )
        or find_etcd(None, search_path)
        or _first(_programs(image for image in images if image.name not in used))
    )


def release_of(etcd: Installation) -> str:
    """Return etcd's version from its image name or its binary, or an empty string if it is unknown. Scripts are not run
    because they might start etcd.
    """
    if etcd.version or etcd.program is None:
        return etcd.version
    with contextlib.suppress(BackstayError, OSError), etcd.program.open("rb") as file:
        if (
            file.read(4) == b"\x7fELF"
            and (program := find_etcd(etcd.program, "")) is not None
            and not program.is_backstay
        ):
            return program.version
    return ""


def etcd_images(host: Host) -> dict[str, Path | None]:
    """Find the images whose repository name ends in `etcd`, whether they are trusted or not, without running any
    binaries.

    The result maps each image name to the path of its etcd binary, or to None if the image is not unpacked or has no
    such binary.
    """
    found: dict[str, Path | None] = {}
    for image in stored_images(HostFiles(host.root), lambda name: repository_of(name).endswith("etcd")):
        is_unpacked = all(file_status.is_dir(layer) for layer in image.layers)
        program = next(filter(None, _programs([image])), None) if is_unpacked else None
        found[image.name] = found.get(image.name) or program
    return found


def find_again(host: Host, program: EtcdProgram) -> EtcdProgram | None:
    """Check that an etcd binary found earlier, possibly by another process, is still usable and return it. If it is
    not, search `host` for another etcd binary.
    """
    return (None if is_stale(program.path) else probe(program.path)) or find_etcd_on(host, None, "")


def _programs(images: Iterable[StoredImage]) -> Iterator[Path | None]:
    return (program_in(image.layers, place) for image in images for place in _PLACES_IN_IMAGES)


def _first(paths: Iterable[Path | None]) -> EtcdProgram | None:
    return next(filter(None, map(probe, filter(None, paths))), None)
