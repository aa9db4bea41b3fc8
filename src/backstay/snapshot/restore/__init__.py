"""Restores a backup: writes the data directories of a new cluster from the records of the backup, and reads them back.

source_check  reads the source, and refuses it if it is damaged
leases        the leases of the source, and their keys
members       the new cluster from `--initial-cluster`
plan          all steps and changes, which can be printed before anything is written
records       the buckets of the new database
database      writes and proves the new database, and computes the HashKV that a started server must have
wal           the new log
directories   checks that the targets are free, and gives directories their final names
write         writes everything under temporary names, and renames it after it was read back
"""

from typing import TYPE_CHECKING

from backstay.runtime.lazy_imports import lazy_names

if TYPE_CHECKING:
    from backstay.snapshot.restore.database import RestoreResult
    from backstay.snapshot.restore.directories import is_volume, refuse_occupied_targets
    from backstay.snapshot.restore.members import Fence, NewCluster, new_cluster
    from backstay.snapshot.restore.plan import DEFAULT_BUMP, Changes, LeaseTreatment, RestorePlan, Target, make_plan
    from backstay.snapshot.restore.source_check import SourceDigest, SourceFacts, examine, open_source
    from backstay.snapshot.restore.write import restore

__all__ = [
    "DEFAULT_BUMP",
    "Changes",
    "Fence",
    "LeaseTreatment",
    "NewCluster",
    "RestorePlan",
    "RestoreResult",
    "SourceDigest",
    "SourceFacts",
    "Target",
    "examine",
    "is_volume",
    "make_plan",
    "new_cluster",
    "open_source",
    "refuse_occupied_targets",
    "restore",
]

# A restore to a file needs only the options, and not the modules that write a data directory.
__getattr__ = lazy_names(
    __name__,
    {
        "RestoreResult": "database",
        "is_volume": "directories",
        "refuse_occupied_targets": "directories",
        "Fence": "members",
        "NewCluster": "members",
        "new_cluster": "members",
        "DEFAULT_BUMP": "plan",
        "Changes": "plan",
        "LeaseTreatment": "plan",
        "RestorePlan": "plan",
        "Target": "plan",
        "make_plan": "plan",
        "SourceDigest": "source_check",
        "SourceFacts": "source_check",
        "examine": "source_check",
        "open_source": "source_check",
        "restore": "write",
    },
)
