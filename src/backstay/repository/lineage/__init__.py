"""Lineages: chains of signed manifests. Each manifest is a backup, or a maintenance commit that changes earlier backups.

`manifest` defines the documents, `commit` adds one to a lineage, `catalogue` reads all of them, and `point_states` applies the
maintenance commits to the backups. `locked_backups` has the rule for searches that lack a key.
"""
