"""Detects whether the recovered data is from a different Kubernetes version than the host's manifests, for example
after a failed upgrade.
"""

import contextlib
import re
from collections.abc import Iterable, Iterator

from backstay.backups.companions.paths import MANIFEST
from backstay.host.control_plane import API_SERVER
from backstay.host.discovery import EtcdHost, HostFiles
from backstay.host.discovery.pod_manifest import read_pod, version_of
from backstay.recover.sources.fresh_installation import KUBEADM_CONFIG
from backstay.recover.sources.reader import Reading, caught
from backstay.sources.stored import StoredSource

_VERSION = re.compile(rb"kubernetesVersion: v(\d+\.\d+\.\d+)")


def release_notices(source: Reading, files: HostFiles, found: EtcdHost) -> Iterator[str]:
    """Yield a notice if the data and the manifests are from different Kubernetes versions. A source that includes a
    member's WAL is not checked, because it is as recent as the host.
    """
    present = _release_in(files.read_bytes(files.host_path(pod.path)) for pod in found.pods_running(API_SERVER))
    if not present or source.local.files is not None:
        return
    companions = caught(source.candidate.companions)
    listed = companions if isinstance(companions, Iterable) else ()
    if saved := _release_in(file.content for file in listed if file.listed.kind == MANIFEST):
        command = source.candidate.command_for_companions(f"kubernetes-{saved}")
        where = f"`{command}` extracts the saved manifests to a new directory"
    else:
        saved, where = (
            _release_by_kubeadm(source),
            "`kubeadm upgrade` keeps the previous manifests in /etc/kubernetes/tmp",
        )
    if saved and saved != present:
        yield f"this data is from Kubernetes {saved}, but the host will keep its {present} manifests; {where}"


def _release_in(manifests: Iterable[bytes]) -> str:
    for manifest in manifests:
        with contextlib.suppress(ValueError):  # The manifest belongs to a different pod.
            return version_of(read_pod(manifest.decode()).container_of(API_SERVER).image)
    return ""


def _release_by_kubeadm(source: Reading) -> str:
    item = StoredSource(source.store).get(KUBEADM_CONFIG) if source.unread is None else None
    found = _VERSION.search(item.value) if item is not None else None
    return found[1].decode() if found else ""
