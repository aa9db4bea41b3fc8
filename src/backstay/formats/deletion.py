"""A host's record of the keys that were deleted after one of its backups (docs/formats/history.md).

The record contains namespace names, so it never leaves the host.
"""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class DeletedKeys:
    """The number of deleted keys for one resource and namespace, and how many of them are still missing."""

    resource: str
    namespace: str
    deleted: int
    missing: int


@dataclass(frozen=True, slots=True, kw_only=True)
class MassDeletion:
    """The keys that are in `backup` but missing from this host's next backup. A Namespace object is counted among the
    keys of its namespace.
    """

    backup: str
    groups: tuple[DeletedKeys, ...]
    has_objects: bool
    """Whether the deleted keys are objects of a Kubernetes cluster that still exists."""
    is_reported: bool
    """Whether this deletion is the data loss that the warning reports. This can be false for a held backup from another
    host, because that backup may have been taken after the loss.
    """
    restored: float | None = None
    """The Unix time of the first backup in which at least 90% of the deleted keys had been restored. Workload resources
    are not counted.
    """

    @property
    def deleted(self) -> int:
        return sum(group.deleted for group in self.groups)

    @property
    def missing(self) -> int:
        return sum(group.missing for group in self.groups)
