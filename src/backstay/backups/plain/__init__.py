"""Plain backups: each backup is a dated, verified snapshot file with an accompanying metadata file.

Expired backups are normally deleted after a backup, but the last valid one is never deleted.
"""

__all__: list[str] = []
