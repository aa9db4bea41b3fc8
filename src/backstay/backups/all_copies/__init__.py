"""A view of backups in which each snapshot appears once, however many destinations store it. Used by `list`, `tag`,
`hold` and `delete`.

* `backups` groups the copies of a backup and looks up backups by ID, tag or time.
* `holds` groups the copies of a retention hold.
* `place` defines the destination interface that `repository_place` and `plain_place` implement.
* `deletion` decides whether a backup can be deleted manually, and reports where its data will remain.
"""
