"""Finds the files that this host's kubelet runs as static pods.

The kubelet runs every regular file in its manifest directory whose name has no leading dot, whatever the extension: so it also
runs copies and backups. The kubelet's flags or its configuration file set the directory.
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
    """The directory (or the one file) that the kubelet reads manifests from."""
    settings = read_kubelet_settings(files.root, flags_in_unit(files))
    if named := settings.get("staticPodPath", "pod-manifest-path"):
        return posixpath.normpath(named)
    is_okd = files.is_present(_DIRECTORY_OF_OKD_3) and not files.is_present(USUAL_DIRECTORY)
    return _DIRECTORY_OF_OKD_3 if is_okd else USUAL_DIRECTORY


def manifests_in(files: HostFiles, directory: str) -> list[str]:
    """The files in the directory `directory` that a kubelet reads as manifests, sorted; `directory` itself if it is a file."""
    if files.is_file(directory):
        return [directory]
    return [path for path in files.names(directory, "[!.]*") if files.is_file(path)]


def static_pods(files: HostFiles, paths: list[str]) -> Iterator[StaticPod]:
    """The pods in the files `paths`. Files that are not a pod's manifest are skipped, as the kubelet does."""
    for path in paths:
        try:
            pod = read_pod(files.read_bytes(path))
        except OSError, ValueError:
            continue
        yield StaticPod(files.path(path), pod.name, pod.programs)


def flags_in_unit(files: HostFiles) -> Mapping[str, str]:
    """The flags with which systemd starts the kubelet; none if it has no readable unit."""
    unit = systemd_unit.find_unit(files, "kubelet.service")
    try:
        words = systemd_unit.read_service(files, unit).arguments_of("kubelet") if unit is not None else None
    except OSError, ValueError:
        return {}
    return etcd_flags.of_words(words or ())
