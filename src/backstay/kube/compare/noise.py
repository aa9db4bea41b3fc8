"""Recognizes changes that nobody made on purpose. A comparison leaves them out on request.

    fields     metadata.resourceVersion, generation, managedFields; status
    objects    events, heartbeats of nodes and leaders, objects that controllers keep up to date
    keys       the revision to which API servers compact, written every five minutes

Creating or deleting an object is not noise, unless objects of its kind come and go by themselves.
"""

from typing import Final

from backstay.kube.keys import COMPACTION_KEY
from backstay.kube.values import KubernetesObject

_METADATA = frozenset({"resourceVersion", "generation", "managedFields", "selfLink"})
_TRANSIENT = frozenset(
    ("events", "leases", "leasecandidates", "masterleases", "peerserverleases", "endpoints", "endpointslices", "ranges")
)
_SYSTEM_GROUPS = frozenset({"", "coordination.k8s.io", "discovery.k8s.io", "events.k8s.io"})


class Noise:
    """Decides which fields and objects a comparison leaves out. `--ignore-noise` uses `STANDARD`."""

    def leaves_out(self, path: tuple[str, ...]) -> bool:
        """Whether the field at `path` is left out."""
        if len(path) == 1:
            return path[0] == "status"
        return len(path) == 2 and path[0] == "metadata" and path[1] in _METADATA

    def leaves_out_object(self, obj: KubernetesObject) -> bool:
        """Whether objects of this kind are left out altogether."""
        identity = obj.identity
        return (identity.resource in _TRANSIENT and identity.group in _SYSTEM_GROUPS) or obj.key == COMPACTION_KEY


STANDARD: Final = Noise()
