"""Plain backups: each backup is a dated, verified snapshot file with an accompanying metadata file.

Expired backups are deleted after each new backup, but the last valid backup is never deleted.
"""

__all__: list[str] = []
