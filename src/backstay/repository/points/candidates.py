"""Read the list of backups from which `selection.choose` resolves the value of `--at`.

Only the most recent manifests are needed to find the latest backup. For any other backup, the whole catalogue is read.
"""

from backstay.repository.lineage.catalogue import Catalogue, read_catalogue
from backstay.repository.lineage.newest import read_newest
from backstay.repository.points.selection import LATEST
from backstay.repository.repository import Repository


def read_candidates(repository: Repository, at: str, cluster: str) -> Catalogue:
    """Read enough of the catalogue for `choose` to select the backup specified by `at`. Old backups may be omitted.
    Corruption is reported in `Catalogue.damage` rather than raised.
    """
    newest = read_newest(repository, cluster) if at == LATEST else None
    return newest if newest is not None else read_catalogue(repository)
