"""Reserve disk space for scheduled backups.

The `spare_room` module rejects archive batches and extra backups that would use the reserved space.
"""
