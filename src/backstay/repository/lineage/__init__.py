"""Backup lineages: chains of signed manifests, each of which is either a backup or a maintenance commit that modifies
earlier backups.

`manifest` defines the documents, `commit` appends one to a lineage, `catalogue` reads them all and `point_states`
applies the maintenance commits to the backups. `locked_backups` defines how searches treat backups that cannot be
decrypted.
"""
