"""What a repository has lost for good. `notes.write_offs` stores it."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from backstay.repository import object_names


class ManifestRange(NamedTuple):
    """The manifests of a lineage from `first` up to and including `last`."""

    lineage: str
    first: int
    last: int

    def __str__(self) -> str:
        name = object_names.manifest(self.lineage, self.first)
        return name if self.first == self.last else f"{name} to {self.last}"


@dataclass(frozen=True, slots=True)
class Losses:
    """Damage that somebody has accepted. It hides nothing: a listed file that is intact is used like any other."""

    manifests: tuple[ManifestRange, ...] = ()
    files: frozenset[str] = frozenset()
    """The names of runs and holds."""
    slots: Mapping[str, str] = field(default_factory=dict)
    """The SHA-256 of each slot that has replaced a lost one, or that of a replaced key, by name."""
    archives: frozenset[str] = frozenset()
    """The ids of the backups after which the archive has a gap."""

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
        """Whether all manifests from `first` to `last` are lost. True for an empty range."""
        for lost in sorted(self.manifests):
            if lost.lineage == lineage and lost.first <= first <= lost.last:
                first = lost.last + 1
        return first > last

    def has_manifest(self, lineage: str, sequence: int) -> bool:
        """Whether one manifest is lost."""
        return self.has_manifests(lineage, sequence, sequence)


NO_LOSSES = Losses()
