"""Keeps a Job from taking a volume away from its member.

With SELinux, a pod without a level gets a random one. The runtime gives that level to all files of the pod's volumes, and no pod
with another level can use them afterwards. So a Job may mount a claim only if it gets the level of etcd's pod, or if nothing is
relabelled.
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
    """The `seLinuxOptions` of a container, if they have a level. Those of the container replace those of its pod."""
    own = next((one for one in mappings(pod, "spec", "containers") if one["name"] == container), {})
    options = mapping(own, "securityContext", "seLinuxOptions") or mapping(
        pod, "spec", "securityContext", "seLinuxOptions"
    )
    return options if text(options, "level") else {}


def may_be_relabelled(statefulset: StatefulSet, name: str, pod: JsonObject | None) -> bool:
    """False if the API server shows that a Job beside the pod `name` is harmless on every node."""
    if fixed_options(pod or statefulset.new_pod(name), statefulset.container["name"]):
        return False
    for claim in statefulset.claims_of(name).values():
        volume = text(statefulset.api.get(statefulset.path("persistentvolumeclaims", claim)), "spec", "volumeName")
        found = statefulset.cluster_object("persistentvolumes", volume)
        if not _NEVER_RELABELLED & mapping(found, "spec").keys():
            return True
    return False


def read_label(session: Session) -> str:
    """Runs in a Job without claims: the security label of its process, or "" if the kernel has no such labels."""
    path = session.host.path("/proc/self/attr/current")
    with translated(path):
        try:
            return path.read_text().strip("\0\n")
        except OSError as problem:
            if problem.errno not in (errno.ENOENT, errno.EINVAL):
                raise
            return ""


def refuse_random_level(label: str, name: str) -> None:
    """Raise `LayoutUnsupported` if a Job like the pod `name` has got a `label` with a level of its own."""
    if _WITH_CATEGORIES.fullmatch(label):
        raise errors.LayoutUnsupported(
            f"backstay did not mount the volume of {name} in a Job because etcd would lose access to it",
            why="the node uses SELinux and the pod does not have a fixed SELinux level, so mounting the volume in a "
            "Job would relabel all of its files",
            next_step="set an SELinux level for the etcd container in the StatefulSet "
            "(securityContext.seLinuxOptions.level, for example s0:c123,c456). Let Kubernetes recreate the pods one "
            "at a time, then rerun the command",
        )
