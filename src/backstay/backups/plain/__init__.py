"""Plain backups: each run writes one dated, verified file with a record beside it, and deletes old ones.

The last good backup is never deleted.
"""

__all__: list[str] = []
