"""Plain backups, in which each run writes a dated, verified snapshot file with a metadata file and deletes expired
ones.

The last valid backup is never deleted.
"""

__all__: list[str] = []
