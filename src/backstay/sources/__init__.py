"""Provides a common interface for reading etcd keys from a snapshot file, a data directory or a running etcd.

This package is used by jobs and by the commands that inspect etcd data. A source can be read at any revision from the
compact revision onwards. The package never writes to a source and does not decode values as Kubernetes objects.

    with open_direct("backup.db") as source:
        for entry in source.keys(Selection.parse("/registry/*/production/*")):
            print(entry.key, entry.mod_revision)
"""

# These names are imported eagerly because a lazy import of the `key_text` module would shadow the function of the same
# name.
from backstay.sources.key_text import key_bytes, key_text
lazy from backstay.sources.open import LIVE, open_direct
lazy from backstay.sources.selection import Selection
lazy from backstay.sources.source import Entry, Source

__all__ = ["LIVE", "Entry", "Selection", "Source", "key_bytes", "key_text", "open_direct"]
