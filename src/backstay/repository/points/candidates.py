"""Reads the list of backups in which `selection.choose` looks for the value of `--at`.

To find the newest backup, the last manifests are enough. To find any other backup, the whole catalogue is read.
"""

from backstay.repository.lineage.catalogue import Catalogue, read_catalogue
from backstay.repository.lineage.newest import read_newest
from backstay.repository.points.selection import LATEST
from backstay.repository.repository import Repository


def read_candidates(repository: Repository, at: str, cluster: str) -> Catalogue:
    """The catalogue for `choose(..., at)`. Old backups may be missing in it. Damage is not raised, but is in `Catalogue.damage`."""
    newest = read_newest(repository, cluster) if at == LATEST else None
    return newest if newest is not None else read_catalogue(repository)
