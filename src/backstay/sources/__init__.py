"""One interface to everything that holds a cluster's keys: a snapshot file, a data directory, a running etcd.

Jobs, and all commands that inspect a store, use this package. A source can be read at any revision from the compact revision on.
This package never writes to a source, and does not interpret values as Kubernetes objects.

    with open_direct("backup.db") as source:
        for entry in source.keys(Selection.parse("/registry/*/production/*")):
            print(entry.key, entry.mod_revision)
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from backstay.moved import names_of
from backstay.runtime.lazy_imports import lazy_names
from backstay.sources.key_text import key_bytes, key_text

if TYPE_CHECKING:
    from backstay.sources.open import LIVE, open_direct
    from backstay.sources.selection import Selection
    from backstay.sources.source import Counts, Entry, Source

__all__ = ["LIVE", "Counts", "Entry", "Selection", "Source", "key_bytes", "key_text", "open_direct"]

_HOMES = {
    "LIVE": "open",
    "open_direct": "open",
    "Selection": "selection",
    "Counts": "source",
    "Entry": "source",
    "Source": "source",
}
_late, _moved = lazy_names(__name__, _HOMES), names_of(__name__)

if not TYPE_CHECKING:  # so that type checkers report names that have moved

    def __getattr__(name: str) -> Any:
        return _late(name) if name in _HOMES else _moved(name)
