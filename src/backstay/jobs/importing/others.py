"""Detects another import that stores the same backups at the same time.

Both imports may have found that the backups are missing. So each import checks again right before it commits, and once more if
another writer was faster. If both begin a new lineage, both choose the same id, so only one of them can create the first manifest.
"""

from __future__ import annotations

import contextlib
import hashlib
from datetime import datetime

from backstay import errors
from backstay.repository import names
from backstay.repository.lineage.catalogue import Catalogue, is_authorized, read_manifest
from backstay.repository.lineage.manifest import BACKUP
from backstay.repository.repository import Repository

_LINEAGE_DIGITS = 16


class OtherImports:
    """Watches for manifests that appear from now on. Create it before the catalogue is read."""

    def __init__(self, repository: Repository, cluster: str) -> None:
        self._repository, self._cluster = repository, cluster
        self._known = self._listed()
        self._times: set[datetime] = set()

    def refuse(self, time: datetime) -> None:
        """Raise `IMPORT_OVERTAKEN` if somebody has stored a backup of the cluster with this time."""
        appeared = self._listed() - self._known
        self._known |= appeared
        for lineage, sequence in appeared:
            with contextlib.suppress(errors.BackstayError):  # an unreadable manifest is not a backup
                manifest = read_manifest(self._repository, lineage, sequence, None)
                if manifest.kind == BACKUP and manifest.cluster == self._cluster:
                    self._times |= {manifest.time} if is_authorized(self._repository, manifest) else set()
        if time in self._times:
            raise errors.IMPORT_OVERTAKEN.error(
                f"another import, which runs at the same time, has already stored the backup of {time:%Y-%m-%d %H:%M:%S}",
                where=self._repository.store.location,
            )

    def _listed(self) -> set[tuple[str, int]]:
        positions = (
            names.parse_manifest_name(manifest.name) for manifest in self._repository.store.list(names.MANIFESTS)
        )
        return {position for position in positions if position is not None}


def new_lineage(repository: Repository, catalogue: Catalogue, cluster: str, time: datetime) -> str:
    """The id of a new lineage. Imports that read the same catalogue and begin with the same time get the same id."""
    taken = {lineage.id for lineage in catalogue.lineages}
    text = f"{repository.id} {cluster} {time.isoformat()}"
    while (found := hashlib.sha256(text.encode()).hexdigest()[:_LINEAGE_DIGITS]) in taken:
        text = found
    return found
