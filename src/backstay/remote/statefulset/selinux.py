"""Prevents a Job from relabelling a volume so that its etcd member loses access.

Under SELinux, a pod without an explicit level is assigned a random one. The container runtime applies that level to
every file in the pod's volumes, making them inaccessible to pods with other levels. A Job may therefore mount a PVC
only if it has the same level as etcd's pod or the volume is not relabelled.
"""

import errno
import re

from backstay import errors
from backstay.durable import translated
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.values import JsonObject
from backstay.remote.session import Session
from backstay.remote.statefulset.workload import StatefulSet

_WITH_CATEGORIES = re.compile(r"[^:]+:[^:]+:[^:]+:s\d+:c\d.*")
_NEVER_RELABELLED = {"hostPath", "nfs"}


def fixed_options(pod: JsonObject | None, container: str) -> JsonObject:
    """Return a container's `seLinuxOptions` if they specify a level. Container-level options override pod-level options."""
    own = next((one for one in mappings(pod, "spec", "containers") if one["name"] == container), {})
    options = mapping(own, "securityContext", "seLinuxOptions") or mapping(
        pod, "spec", "securityContext", "seLinuxOptions"
    )
    return options if text(options, "level") else {}


def may_be_relabelled(statefulset: StatefulSet, name: str, pod: JsonObject | None) -> bool:
    """Check whether a Job might relabel the volumes of the pod `name`. Returns False if the API objects show that this
    cannot happen on any node.
    """
    if fixed_options(pod or statefulset.new_pod(name), statefulset.container["name"]):
        return False
    for claim in statefulset.claims_of(name).values():
        volume = text(statefulset.api.get(statefulset.path("persistentvolumeclaims", claim)), "spec", "volumeName")
        found = statefulset.cluster_object("persistentvolumes", volume)
        if not _NEVER_RELABELLED & mapping(found, "spec").keys():
            return True
    return False


def read_label(session: Session) -> str:
    """Return the security label of the current process, or "" if the kernel does not use labels. Runs in a Job that has
    no PVCs mounted.
    """
    path = session.host.path("/proc/self/attr/current")
    with translated(path):
        try:
            return path.read_text().strip("\0\n")
        except OSError as problem:
            if problem.errno not in (errno.ENOENT, errno.EINVAL):
                raise
            return ""


def refuse_random_level(label: str, name: str) -> None:
    """Raise `LayoutUnsupported` if the probe Job for the pod `name` was assigned a random SELinux level, as shown by `label`."""
    if _WITH_CATEGORIES.fullmatch(label):
        raise errors.LayoutUnsupported(
            f"backstay did not mount the volume of {name} in a Job because etcd would lose access to it",
            why="the node uses SELinux and the pod does not have a fixed SELinux level, so mounting the volume in a "
            "Job would relabel all of its files",
            next_step="set an SELinux level for the etcd container in the StatefulSet "
            "(securityContext.seLinuxOptions.level, for example s0:c123,c456). Let Kubernetes recreate the pods one "
            "at a time, then rerun the command",
        )
