"""What a host knows about the keys that were deleted after one of its backups (docs/formats/history.md).

It has the names of namespaces, so it never leaves the host.
"""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class DeletedKeys:
    """How many keys of one resource in one namespace were `deleted`, and how many of these are still `missing`."""

    resource: str
    namespace: str
    deleted: int
    missing: int


@dataclass(frozen=True, slots=True, kw_only=True)
class MassDeletion:
    """The keys of `backup` that the next backup of this host has lacked. The object of a namespace counts as one of its keys."""

    backup: str
    groups: tuple[DeletedKeys, ...]
    has_objects: bool
    """Whether they are objects of a Kubernetes cluster that still exists."""
    is_reported: bool
    """Whether this is the loss of the warning. A held backup of another host may have been made after that loss."""
    restored: float | None = None
    """When a backup first had nine of ten of them again, in seconds since 1970."""

    @property
    def deleted(self) -> int:
        return sum(group.deleted for group in self.groups)

    @property
    def missing(self) -> int:
        return sum(group.missing for group in self.groups)
