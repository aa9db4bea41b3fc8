"""The file `backstay.toml`: the clusters, where their backups are stored, and the promise to each cluster (its tier).

`model` declares the `settings`. `parser` and `sections` read them from text and report all mistakes at once. `search_path` finds
the file, and `objectives` collects the promise to one cluster. Callers pass the environment variables. The file never contains a
secret.
"""

lazy from backstay.config.parser import load
lazy from backstay.config.search_path import find

__all__ = [
    "find",
    "load",
]  # fmt: skip
