"""The facts outside an object that its export depends on: its owners, service and volume, and how it will be applied."""

from collections.abc import Callable
from dataclasses import dataclass

from backstay.kube.release import Release


def _nothing(*_: str) -> bool:
    return False


@dataclass(frozen=True, slots=True)
class ExportContext:
    """Facts about the exported source and about the target."""

    exists: Callable[[str, str, str, str], bool] = _nothing
    """Whether the source has an object of this group, kind, namespace and name."""
    has_selector: Callable[[str, str], bool] = _nothing
    """Whether the Service of this namespace and name selects its endpoints by labels."""
    restores_pod: Callable[[str, str], bool] = _nothing
    """Whether the source has a Pod of this namespace and name that only a restore brings back."""
    lives_in_target: Callable[[str, str, str, str, str], bool] = _nothing
    """Whether the target has the object of this group, kind, namespace, name and uid."""
    has_volume: Callable[[str, str, str], bool] = _nothing
    """Whether the PersistentVolume of this name is in the target or exported, and free for this claim (namespace, name)."""
    keeps_addresses: bool = False
    """Whether cluster addresses and all node ports are kept. Set this only if the target is the exported cluster itself."""
    takes_children: bool = False
    """Whether objects that a controller created are exported too."""
    status_is_data: frozenset[str] = frozenset()
    """Custom resources (`widgets.example.com`) without a status subresource, whose status is part of the object."""
    release: Release | None = None
    """The release of Kubernetes that will receive the objects; None keeps their stored versions."""
