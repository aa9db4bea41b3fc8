"""The record: what has happened to the backups of a cluster. It outlives the backups (docs/formats/record.md).

    entries     the values, and their fields in a document
    segments    stores, merges and reads the signed files
    events      makes the entries for backups, breaks, recoveries and deletions

No backup depends on the record, and an error in it never fails a command that writes to it.
"""
