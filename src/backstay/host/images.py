"""Checks whether the kubelet's container runtime has the images that the static pods need.

A running container does not need its image, so a missing image can go unnoticed for months. The kubelet also deletes
images when their disk is nearly full. The check is read-only and does not raise errors. It is used by `recover` and
`doctor`.
"""

import contextlib
import os
import posixpath
import re
import shutil
import tomllib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from backstay.errors.suggest import ROUTINE, Command, suggest
from backstay.formats.go_yaml import load_yaml
from backstay.host import cri
from backstay.host.discovery import HostFiles
from backstay.host.discovery.etcd_flags import of_words
from backstay.host.discovery.kubelet import flags_in_unit
from backstay.host.discovery.pod_manifest import list_of, mapping_of
from backstay.host.image_names import full_name, repository_of
from backstay.host.interface import DiskSpace, Host
from backstay.runtime.kubelet_settings import KubeletSettings, read_kubelet_settings

ANSWER_SECONDS = 5.0
EVERY_POD = "every pod"

_SOCKETS = (
    "/run/containerd/containerd.sock",
    "/run/crio/crio.sock",
    "/run/cri-dockerd.sock",
    "/run/k3s/containerd/containerd.sock",
    "/run/k0s/containerd.sock",
)
_COLLECTS_AT_PERCENT = 85
"""The kubelet's default value for `imageGCHighThresholdPercent`."""
_RUNTIME_SETTINGS = {"containerd": "/etc/containerd/config.toml", "cri-o": "/etc/crio/crio.conf"}
_DROP_INS = {"containerd": "conf.d/*.toml", "cri-o": "crio.conf.d/*"}
_PAUSE_SETTING = re.compile(r"""^\s*(?:sandbox|sandbox_image|pause_image)\s*=\s*["']([^"']+)""", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class NeededImage:
    """A container image and the names of the pods that need it.

    * `name`: the image name; empty for a pause image that the runtime does not report
    * `is_present`: whether the runtime has the image, or None if unknown
    * `is_always_pulled`: whether the kubelet contacts the registry on every start, even if the image is present
    """

    name: str
    needed_by: tuple[str, ...]
    is_present: bool | None = None
    is_always_pulled: bool = False

    @property
    def is_pause(self) -> bool:
        """Whether this is the pause (sandbox) image, which every pod needs."""
        return self.needed_by == (EVERY_POD,)

    def __str__(self) -> str:
        return f"the pause image {self.name}".rstrip() if self.is_pause else f"the image {self.name}"


@dataclass(frozen=True, slots=True)
class ImageState:
    """The status of the kubelet's container runtime and its images.

    * `endpoint`: the runtime's endpoint, or empty if no runtime was found
    * `answers`: True if the runtime is working, False if it is down, or None if unknown
    * `why`: the reason that the runtime is down or its status is unknown
    * `is_collecting`: whether the image disk is so full that the kubelet garbage-collects unused images
    """

    endpoint: str
    images: tuple[NeededImage, ...]
    answers: bool | None = None
    why: str = ""
    runtime: str = ""
    disk: DiskSpace | None = None
    is_collecting: bool = False

    @property
    def missing(self) -> tuple[NeededImage, ...]:
        """The images that are known to be missing from the runtime."""
        return tuple(image for image in self.images if image.is_present is False)

    def pull_command(self, image: NeededImage) -> Command:
        """Return a command that pulls `image`. `crictl` is preferred because, like the kubelet, it uses the runtime's
        registry mirrors.
        """
        if not image.name:
            return suggest(ROUTINE, "sudo kubeadm config images pull")
        if self.runtime == "docker":
            return suggest(ROUTINE, "sudo docker pull {}", image.name)
        if self.runtime != "containerd" or shutil.which("crictl"):
            return suggest(ROUTINE, "sudo crictl --runtime-endpoint {} pull {}", self.endpoint, image.name)
        address = self.endpoint.removeprefix("unix://")
        return suggest(ROUTINE, "sudo ctr --address {} -n k8s.io images pull {}", address, full_name(image.name))


def check_images(host: Host, manifests: Iterable[Path], seconds: float = ANSWER_SECONDS) -> ImageState:
    """Check whether the runtime has the pause image and the images of the pods in `manifests`. The check times out
    after about `seconds`.
    """
    files = HostFiles(host.root)
    settings = _kubelet_settings(host, files)
    socket = runtime_socket(host)
    needed = _needed(manifests)
    if not socket:
        return ImageState("", needed, why="the kubelet configuration does not specify a container runtime")
    state = ImageState(f"unix://{socket}", needed)
    try:
        with cri.connected(host.path(socket), seconds) as runtime:
            runtime.require_ready()
            name = runtime.name()
            images = [replace(image, is_present=runtime.has_image(image.name)) for image in needed]
            state = replace(state, answers=True, runtime=name, images=(*images, _pause(runtime, name, files)))
            directory = runtime.image_directory()
    except cri.RuntimeDown as problem:
        return replace(state, answers=False, why=str(problem))
    except cri.NoAnswer as problem:
        return state if state.answers else replace(state, why=str(problem))
    disk = host.disk(host.path(directory)) if directory else None
    limit = settings.get("imageGCHighThresholdPercent", "image-gc-high-threshold")
    percent = int(limit) if limit.isdecimal() else _COLLECTS_AT_PERCENT
    is_full = disk is not None and 100 * disk.available < (100 - percent) * disk.total
    return replace(state, disk=disk, is_collecting=is_full)


def runtime_socket(host: Host) -> str:
    """Return the socket path of the kubelet's container runtime, or an empty string if it is unknown or ambiguous."""
    files = HostFiles(host.root)
    named = _kubelet_settings(host, files).get("containerRuntimeEndpoint", "container-runtime-endpoint")
    sockets = [named.removeprefix("unix://")] if named else [path for path in _SOCKETS if files.is_present(path)]
    return sockets[0] if len(sockets) == 1 else ""


def configured_images(files: HostFiles, manifests: Iterable[Path]) -> list[str]:
    """Return the images of the pods in `manifests` and the pause images in the runtimes' configuration files, without
    querying a runtime.
    """
    pauses = (_configured_pause(files, runtime) for runtime in _RUNTIME_SETTINGS)
    return [*(image.name for image in _needed(manifests)), *filter(None, pauses)]


def _configured_pause(files: HostFiles, runtime: str) -> str:
    names = (next(iter(_PAUSE_SETTING.findall(text)), "") for text in reversed(runtime_settings(files, runtime)))
    return next(filter(None, names), "")


def runtime_settings(files: HostFiles, runtime: str) -> list[str]:
    """Return the contents of a container runtime's configuration file and its drop-ins. Later files override earlier ones."""
    if runtime not in _RUNTIME_SETTINGS:
        return []
    main = _RUNTIME_SETTINGS[runtime]
    texts = []
    patterns = [_DROP_INS[runtime]]
    with contextlib.suppress(OSError, ValueError):
        texts.append(files.read(main))
        patterns = list(map(str, list_of(tomllib.loads(texts[0]).get("imports", patterns))))
    for pattern in patterns:
        directory, name = posixpath.split(posixpath.join(posixpath.dirname(main), pattern))
        with contextlib.suppress(OSError, ValueError):
            texts += [files.read(posixpath.join(directory, found)) for found in files.names(directory, name)]
    return texts


def _kubelet_settings(host: Host, files: HostFiles) -> KubeletSettings:
    """Return the settings of the running kubelet or, if it is not running, the settings that it would start with."""
    kubelets = (found for found in host.processes() if os.path.basename(found.arguments[0]) == "kubelet")
    kubelet = next((found for found in kubelets if found.uid in (0, os.geteuid()) and not found.is_workload), None)
    flags = flags_in_unit(files) if kubelet is None else of_words(kubelet.arguments[1:])
    return read_kubelet_settings(host.root, flags)


def _needed(manifests: Iterable[Path]) -> tuple[NeededImage, ...]:
    images: dict[str, NeededImage] = {}
    for pod, container in _containers(manifests):
        if name := str(container.get("image") or ""):
            default = "Always" if full_name(name).endswith(":latest") else "IfNotPresent"
            is_pulled = (container.get("imagePullPolicy") or default) == "Always"
            known = images.get(name, NeededImage(name, ()))
            pods = tuple(dict.fromkeys((*known.needed_by, pod)))
            images[name] = NeededImage(name, pods, None, known.is_always_pulled or is_pulled)
    return tuple(images.values())


def _containers(manifests: Iterable[Path]) -> Iterator[tuple[str, Mapping[str, object]]]:
    """Yield (pod name, container) for each container and init container in `manifests`. As in the kubelet, files that
    cannot be read or parsed are skipped.
    """
    for path in manifests:
        try:
            pod = mapping_of(load_yaml(HostFiles(path.parent).read_bytes(path.name)))
        except OSError, ValueError:
            continue
        name, spec = str(mapping_of(pod.get("metadata")).get("name") or path.name), mapping_of(pod.get("spec"))
        for kind in ("initContainers", "containers"):
            yield from ((name, mapping_of(container)) for container in list_of(spec.get(kind)))


def _pause(runtime: cri.RuntimeClient, runtime_name: str, files: HostFiles) -> NeededImage:
    name = runtime.pause_image() or _configured_pause(files, runtime_name)
    if name:
        return NeededImage(name, (EVERY_POD,), runtime.has_image(name))
    # The runtime uses its built-in default pause image, whose version is unknown.
    has_some = any("pause" in repository_of(other) for other in runtime.image_names())
    return NeededImage("", (EVERY_POD,), None if has_some else False)
