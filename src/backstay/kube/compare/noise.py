"""Identifies automatic changes, which a comparison can optionally ignore.

    fields     metadata.resourceVersion, generation, managedFields; status
    objects    events, node and leader heartbeats, objects that controllers keep up to date
    keys       the API servers' compaction revision, written every five minutes

Creating or deleting an object is only treated as noise for kinds that are routinely created and deleted automatically.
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
    """Determines which fields and objects a comparison ignores. `--ignore-noise` uses the `STANDARD` instance."""

    def leaves_out(self, path: tuple[str, ...]) -> bool:
        """Check whether the field at `path` is ignored."""
        if len(path) == 1:
            return path[0] == "status"
        return len(path) == 2 and path[0] == "metadata" and path[1] in _METADATA

    def leaves_out_object(self, obj: KubernetesObject) -> bool:
        """Check whether objects of this kind are ignored entirely."""
        identity = obj.identity
        return (identity.resource in _TRANSIENT and identity.group in _SYSTEM_GROUPS) or obj.key == COMPACTION_KEY


STANDARD: Final = Noise()
