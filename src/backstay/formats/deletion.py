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
    """A mass deletion: the keys that are in `backup` but are missing from this host's next backup. When the keys are
    grouped by namespace, a Namespace object is counted in the namespace that it defines.
    """

    backup: str
    groups: tuple[DeletedKeys, ...]
    has_objects: bool
    """Whether the deleted keys are objects of a Kubernetes cluster that still exists."""
    is_reported: bool
    """Whether this deletion is the data loss that the warning reports. This can be false if the backup on hold was
    taken by another host, which may have taken it after the reported loss.
    """
    restored: float | None = None
    """The Unix time of the first backup in which at least 90% of the deleted keys existed again. Keys of workload
    resources do not count towards this percentage.
    """

    @property
    def deleted(self) -> int:
        return sum(group.deleted for group in self.groups)

    @property
    def missing(self) -> int:
        return sum(group.missing for group in self.groups)
