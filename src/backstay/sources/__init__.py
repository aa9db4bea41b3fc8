"""One interface to everything that holds a cluster's keys: a snapshot file, a data directory, a running etcd.

Jobs, and all commands that inspect a store, use this package. A source can be read at any revision from the compact revision on.
This package never writes to a source, and does not interpret values as Kubernetes objects.

    with open_direct("backup.db") as source:
        for entry in source.keys(Selection.parse("/registry/*/production/*")):
            print(entry.key, entry.mod_revision)
"""

# Not lazy, because importing the module `key_text` would then replace the function of the same name.
from backstay.sources.key_text import key_bytes, key_text
lazy from backstay.sources.open import LIVE, open_direct
lazy from backstay.sources.selection import Selection
lazy from backstay.sources.source import Entry, Source

__all__ = ["LIVE", "Entry", "Selection", "Source", "key_bytes", "key_text", "open_direct"]
