"""The context needed to export an object: its owners, its Service and volume, and the target to which it will be applied."""

from collections.abc import Callable
from dataclasses import dataclass

from backstay.kube.release import Release


def _nothing(*_: str) -> bool:
    return False


@dataclass(frozen=True, slots=True)
class ExportContext:
    """Information about the source and the target of an export."""

    exists: Callable[[str, str, str, str], bool] = _nothing
    """A function that checks whether the source contains the object with a given group, kind, namespace and name."""
    has_selector: Callable[[str, str], bool] = _nothing
    """A function that checks whether the Service with a given namespace and name has a label selector."""
    restores_pod: Callable[[str, str], bool] = _nothing
    """A function that checks whether a pod must be restored because no controller would recreate it. Its arguments are
    the pod's namespace and name.
    """
    lives_in_target: Callable[[str, str, str, str, str], bool] = _nothing
    """A function that checks whether the target contains the object with a given group, kind, namespace, name and UID."""
    has_volume: Callable[[str, str, str], bool] = _nothing
    """A function that checks whether a PersistentVolume will be available to a PVC, either in the target cluster or as
    part of the export. It takes the volume name and the PVC's namespace and name.
    """
    keeps_addresses: bool = False
    """Whether to keep cluster IPs and all node ports. Set this only if the target is the cluster from which the objects
    were exported.
    """
    takes_children: bool = False
    """Whether to also export objects that were created by a controller."""
    status_is_data: frozenset[str] = frozenset()
    """The names of the custom resources that have no status subresource, such as `widgets.example.com`. Their status is
    exported as part of the object.
    """
    release: Release | None = None
    """The Kubernetes release of the target, or None to keep the API versions in which the objects are stored."""
