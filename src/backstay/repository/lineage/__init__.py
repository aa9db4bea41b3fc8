"""Chains of backups, called lineages. A lineage is a sequence of signed documents (manifests). Each manifest either
describes a backup or records a maintenance change to earlier backups.

* `manifest` defines the documents.
* `commit` appends a manifest to a lineage.
* `catalogue` reads all manifests.
* `point_states` applies the maintenance changes to the backups.
* `locked_backups` defines how searches treat backups that cannot be decrypted.
"""
