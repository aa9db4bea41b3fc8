"""Restore a backup by writing the data directories of a new cluster and reading them back for verification.

* `source_check` reads the source and rejects it if it is corrupt.
* `leases` collects the source's leases and their keys.
* `members` builds the new cluster from `--initial-cluster`.
* `plan` lists all steps and changes, which can be printed before anything is written.
* `records` produces the buckets of the new database.
* `database` writes and verifies the new database, and computes the HashKV that etcd must report after starting.
* `wal` writes the new WAL.
* `directories` checks that the targets are unused and renames directories to their final names.
* `write` writes everything under temporary names and renames it after verification.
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
