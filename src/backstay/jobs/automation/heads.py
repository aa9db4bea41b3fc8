"""Finds the newest backup of each lineage without reading all manifests.

An agent uses this to decide whether a backup is due. The chain of older manifests is not checked here, but by verification.
"""

from __future__ import annotations

from collections.abc import Sequence

from backstay import errors
from backstay.quick_dataclass import dataclass
from backstay.repository import names
from backstay.repository.lineage.catalogue import BROKEN, is_authorized, read_manifest
from backstay.repository.lineage.manifest import BACKUP, Manifest
from backstay.repository.repository import Repository

_LOOKED_AT = 1000
"""How many manifests of a lineage to read at most. The newest ones may belong to maintenance, and not to a backup."""

_NO_HEAD = (*BROKEN, errors.ObjectMissing)


@dataclass(frozen=True, slots=True)
class Heads:
    """The newest backup of each lineage, oldest first."""

    newest: tuple[Manifest, ...]

    @classmethod
    def of(cls, points: Sequence[Manifest]) -> Heads:
        """Select the heads from `points`, which are sorted from old to new."""
        last = {point.lineage: point for point in points}
        return cls(tuple(sorted(last.values(), key=lambda manifest: manifest.time)))

    @property
    def lineages(self) -> frozenset[str]:
        """The ids of the lineages."""
        return frozenset(manifest.lineage for manifest in self.newest)


def read_heads(repository: Repository, cluster: str = "") -> Heads:
    """Read the heads of `cluster`, or of all clusters.

    Damaged manifests are skipped. Raises `REPOSITORY_NEWER`, and the store's own errors.
    """
    numbers: dict[str, list[int]] = {}
    for blob in repository.store.list(names.MANIFESTS):
        if position := names.parse_manifest_name(blob.name):
            numbers.setdefault(position[0], []).append(position[1])
    found = []
    for lineage, own in sorted(numbers.items()):
        head = _newest_point(repository, lineage, sorted(own, reverse=True)[:_LOOKED_AT])
        if head is not None and cluster in ("", head.cluster):
            found.append(head)
    return Heads(tuple(sorted(found, key=lambda manifest: manifest.time)))


def _newest_point(repository: Repository, lineage: str, newest_first: Sequence[int]) -> Manifest | None:
    for sequence in newest_first:
        try:
            manifest = read_manifest(repository, lineage, sequence, None)
        except _NO_HEAD:
            continue  # verification reports damage; it must not prevent a new backup
        if manifest.kind == BACKUP and is_authorized(repository, manifest):
            return manifest
    return None
