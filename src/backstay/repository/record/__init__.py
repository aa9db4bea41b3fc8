"""The audit log, which records what happened to a cluster's backups and is kept after they expire
(docs/formats/record.md).

    entries     defines the entry types and their document fields
    segments    stores, merges and reads the signed files
    events      creates entries for backups, history breaks and deletions

Backups do not depend on the audit log, and most commands succeed even if writing it fails.
"""
