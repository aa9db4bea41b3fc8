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

lazy from backstay.snapshot.restore.database import RestoreResult
lazy from backstay.snapshot.restore.directories import is_volume, refuse_occupied_targets
lazy from backstay.snapshot.restore.members import Fence, NewCluster, new_cluster
lazy from backstay.snapshot.restore.plan import DEFAULT_BUMP, Changes, LeaseTreatment, RestorePlan, Target, make_plan
lazy from backstay.snapshot.restore.source_check import SourceDigest, SourceFacts, examine, open_source
lazy from backstay.snapshot.restore.write import restore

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
