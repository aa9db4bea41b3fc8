"""Finds the static pod manifests that this host's kubelet runs.

The kubelet runs every regular file in its manifest directory whose name does not start with a dot, regardless of its
extension, so it also runs backup copies. The directory is set by the kubelet's flags or configuration file.
"""

import posixpath
from collections.abc import Iterator, Mapping

from backstay.host.discovery import etcd_flags, systemd_unit
from backstay.host.discovery.host_files import HostFiles
from backstay.host.discovery.installation import StaticPod
from backstay.runtime.kubelet_settings import read_kubelet_settings
lazy from backstay.host.discovery.pod_manifest import read_pod

USUAL_DIRECTORY = "/etc/kubernetes/manifests"
_DIRECTORY_OF_OKD_3 = "/etc/origin/node/pods"


def manifests_path(files: HostFiles) -> str:
    """Return the directory or single file from which the kubelet reads static pod manifests."""
    settings = read_kubelet_settings(files.root, flags_in_unit(files))
    if named := settings.get("staticPodPath", "pod-manifest-path"):
        return posixpath.normpath(named)
    is_okd = files.is_present(_DIRECTORY_OF_OKD_3) and not files.is_present(USUAL_DIRECTORY)
    return _DIRECTORY_OF_OKD_3 if is_okd else USUAL_DIRECTORY


def manifests_in(files: HostFiles, directory: str) -> list[str]:
    """Return the sorted files in `directory` that the kubelet reads as manifests, or `directory` itself if it is a file."""
    if files.is_file(directory):
        return [directory]
    return [path for path in files.names(directory, "[!.]*") if files.is_file(path)]


def static_pods(files: HostFiles, paths: list[str]) -> Iterator[StaticPod]:
    """Yield the static pods defined in `paths`. As in the kubelet, files that are not pod manifests are skipped."""
    for path in paths:
        try:
            pod = read_pod(files.read_bytes(path))
        except OSError, ValueError:
            continue
        yield StaticPod(files.path(path), pod.name, pod.programs)


def flags_in_unit(files: HostFiles) -> Mapping[str, str]:
    """Return the flags with which systemd starts the kubelet, or an empty mapping if there is no readable unit."""
    unit = systemd_unit.find_unit(files, "kubelet.service")
    try:
        words = systemd_unit.read_service(files, unit).arguments_of("kubelet") if unit is not None else None
    except OSError, ValueError:
        return {}
    return etcd_flags.of_words(words or ())
