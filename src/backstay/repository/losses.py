"""Types that describe a repository's permanently lost files. They are stored by `notes.write_offs`."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from backstay.repository import object_names


class ManifestRange(NamedTuple):
    """A range of manifests in one lineage (chain of backups), numbered from `first` to `last` inclusive."""

    lineage: str
    first: int
    last: int

    def __str__(self) -> str:
        name = object_names.manifest(self.lineage, self.first)
        return name if self.first == self.last else f"{name} to {self.last}"


@dataclass(frozen=True, slots=True)
class Losses:
    """Missing or corrupt files that an operator has acknowledged as lost. A listed file that turns out to be intact is
    still used normally.
    """

    manifests: tuple[ManifestRange, ...] = ()
    files: frozenset[str] = frozenset()
    """The names of the lost files, which are data files or files that record a retention hold."""
    slots: Mapping[str, str] = field(default_factory=dict)
    """The SHA-256 of each key slot (an encrypted copy of a data key) that was written again after a loss or a key
    rotation, indexed by name.
    """
    archives: frozenset[str] = frozenset()
    """The IDs of the backups that are followed by a gap in the change archive."""

    def __bool__(self) -> bool:
        return bool(self.manifests or self.files or self.slots or self.archives)

    def __or__(self, later: Losses) -> Losses:
        return Losses(
            manifests=tuple(sorted({*self.manifests, *later.manifests})),
            files=self.files | later.files,
            slots={**self.slots, **later.slots},
            archives=self.archives | later.archives,
        )

    def has_manifests(self, lineage: str, first: int, last: int) -> bool:
        """Check whether all manifests from `first` to `last` are recorded as lost. Return True for an empty range."""
        for lost in sorted(self.manifests):
            if lost.lineage == lineage and lost.first <= first <= lost.last:
                first = lost.last + 1
        return first > last

    def has_manifest(self, lineage: str, sequence: int) -> bool:
        """Check whether a manifest is recorded as lost."""
        return self.has_manifests(lineage, sequence, sequence)


NO_LOSSES = Losses()
