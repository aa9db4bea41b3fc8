"""Reads `backstay.toml`, which defines the clusters, where their backups are stored and each cluster's backup policy
(tier).

`model` declares the settings. `parser` and `sections` parse the file and report all errors at once. `search_path`
locates the file, and `objectives` collects a cluster's backup objectives. Environment variables are passed in by
callers. The file has no settings for passwords or the contents of private keys.
"""

lazy from backstay.config.parser import load
lazy from backstay.config.search_path import find

__all__ = [
    "find",
    "load",
]  # fmt: skip
