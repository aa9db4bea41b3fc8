"""Checks whether a lab cluster is running on the restored data and, if it is not, diagnoses which common mistake was
made.

The same mistakes occur in every lab that involves a restore, and on real clusters.
"""

from collections.abc import Mapping
from pathlib import Path

from backstay.lab.cluster.kubelet import Container
from backstay.lab.cluster.pods import read_pods
from backstay.lab.cluster.scene import Scene
from backstay.runtime import file_status

_OLD_TOOL = "the data was restored with tools from an older release; use the etcdutl that matches the server version"
_FOREIGN_MEMBER = ("no leader", "added remote peer", "failed to find remote peer in cluster")
"""The messages that etcd logs if it was restored as a member of a cluster that does not exist."""
_FULL_BYTES = 400_000
"""The file size above which a database is assumed to contain data. A new, empty database is much smaller, and every
lab's database is larger.
"""
_PASSING = (
    "/registry/events/",
    "/registry/leases/",
    "/registry/masterleases/",
    "/registry/peerserverleases/",
    "/registry/ranges/",
)
"""The prefixes of keys that change or expire without any user action."""


def why_not_on(scene: Scene, wanted: str) -> str:
    """Return an empty string if etcd is running on the host directory `wanted` and is responding. Otherwise, return a
    diagnosis.
    """
    container = scene.running("etcd")
    if container is None:
        return why_no_etcd(scene)
    used = scene.etcd_directory
    if used is not None and used == scene.path(wanted):
        return why_no_answer(scene)
    if used is not None and used.is_relative_to(scene.behind / "containers"):
        inside = f"/{used.relative_to(scene.behind / 'containers' / 'etcd')}"
        return f"etcd is running but empty: {inside} is a path inside the container and is not backed by a volume."
    if copy := _copy(scene, container):
        return copy
    path = used.relative_to(scene.host) if used is not None and used.is_relative_to(scene.host) else used
    if not file_status.exists(scene.path(wanted)):
        if file_status.exists(stray := scene.path("default.etcd")):
            return f"the restore was run without --data-dir, so the data was written to {stray.name} in this directory"
        return f"etcd is using {path}, and {wanted} does not exist yet; restore into that directory first"
    if scene.values is not None and len(scene.values) < 10:
        return f"etcd is running but empty: the kubelet created {path} because hostPath points to it. Check the path for typos."
    return f"etcd is still using {path}. Which line of its manifest sets the data directory on the host?"


def _copy(scene: Scene, container: Container) -> str:
    """Return a diagnosis if more than one manifest defines the etcd pod, otherwise an empty string. The kubelet runs
    the manifest that it read first.
    """
    files = [pod.path.name for pod in read_pods(scene.manifests) if pod.name == "etcd"]
    if len(files) < 2:
        return ""
    copy = (
        container.manifest if container.manifest != "etcd.yaml" else next(file for file in files if file != "etcd.yaml")
    )
    return (
        f"the kubelet also reads {copy} and is running the old manifest; move the copy out of "
        f"{scene.manifests.relative_to(scene.host)}"
    )


def why_no_etcd(scene: Scene) -> str:
    """Return the reason why etcd is not running."""
    if not any(pod.name == "etcd" for pod in read_pods(scene.manifests)):
        aside = [path.name for path in file_status.glob(scene.manifests.parent, "*.y*ml")] + [
            path.name for path in file_status.glob(scene.host, "*.y*ml")
        ]
        where = f"; {aside[0]} was found outside that directory" if aside else ""
        return f"etcd is not running because its manifest is not in {scene.manifests.relative_to(scene.host)}{where}"
    last = scene.last_words("etcd")
    if "member unknown" in last:
        return f"etcd exits with `member unknown`: {_OLD_TOOL}"
    return f"etcd keeps exiting; last log line: {last}"


def why_no_answer(scene: Scene) -> str:
    """Return the reason why a running etcd is not responding, or an empty string if it is responding."""
    if scene.serves:
        return ""
    log = scene.behind / "etcd.log"
    if file_status.exists(log) and any(
        phrase in log.read_text(errors="replace")[-20_000:] for phrase in _FOREIGN_MEMBER
    ):
        return f"etcd is running but never elects a leader: {_OLD_TOOL}"
    return f"etcd is running but not responding: {scene.error}"


def why_not_state_of(scene: Scene, truth: Mapping[str, str], name: str) -> str:
    """Describe how etcd's data differs from the expected data (`truth`), or return an empty string if it matches.
    `name` is how the message refers to the expected data. Keys that expire are ignored.
    """
    values = scene.values
    if values is None:
        return f"etcd is not responding: {scene.error}"
    wanted = lasting(truth)
    missing = [key for key in wanted if key not in values]
    directory = scene.etcd_directory
    if len(missing) > len(wanted) // 2:
        if directory is not None and (directory / "member/snap/db").stat().st_size > _FULL_BYTES:
            return f"the data directory contains the data from the snapshot, but etcd does not load it: {_OLD_TOOL}"
        return f"etcd is running but almost empty: {len(missing)} of {len(wanted)} objects from {name} are missing"
    if missing:
        return f"{len(missing)} of {len(wanted)} objects from {name} are missing, for example {missing[0]}"
    others = [key for key in wanted if values[key] != wanted[key]]
    if others:
        return f"{len(others)} of {len(wanted)} objects differ from {name}, for example {others[0]}"
    newer = [key for key in lasting(values) if key not in wanted]
    return (
        f"{newer[0]} exists in the cluster but not in {name}, so the cluster does not match that snapshot"
        if newer
        else ""
    )


def lasting(values: Mapping[str, str]) -> dict[str, str]:
    """Return `values` without the keys that change automatically, such as events and leases."""
    return {key: value for key, value in values.items() if not key.startswith(_PASSING)}


def relative(scene: Scene, path: Path) -> str:
    """Return `path` relative to the learner's directory, or unchanged if it is outside that directory."""
    return str(path.relative_to(scene.host)) if path.is_relative_to(scene.host) else str(path)
