"""Create, select and read backups.

`writer` creates a backup, `selection` finds one, `reader` reads all of its key-value records, and `key_reader` reads
individual keys.
"""
