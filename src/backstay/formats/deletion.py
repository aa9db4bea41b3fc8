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
    """A mass deletion: the keys in `backup` that this host found to be missing from a later backup.

    The keys are grouped by resource and namespace. A Namespace object is counted under the namespace of the same name.
    """

    backup: str
    groups: tuple[DeletedKeys, ...]
    has_objects: bool
    """Whether the deleted keys are objects of a Kubernetes cluster that still exists."""
    is_reported: bool
    """Whether this is the deletion that triggered the data loss warning. It may be a different deletion if another host
    reported the loss, because this host's backup may have been taken after that loss.
    """
    restored: float | None = None
    """The Unix time of the first backup that showed the deleted keys as restored. At least 90% of them must exist
    again, not counting the keys of workload resources.
    """

    @property
    def deleted(self) -> int:
        return sum(group.deleted for group in self.groups)

    @property
    def missing(self) -> int:
        return sum(group.missing for group in self.groups)
