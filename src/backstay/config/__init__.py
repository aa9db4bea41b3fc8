"""The file `backstay.toml`: the clusters, where their backups are stored, and the promise to each cluster (its tier).

`model` declares the `settings`. `parser` and `sections` read them from text and report all mistakes at once. `search_path` finds
the file, and `objectives` collects the promise to one cluster. Callers pass the environment variables. The file never contains a
secret.
"""

from __future__ import annotations

from backstay.config.model import Cluster, Configuration, Form, RepositoryEntry
from backstay.config.objectives import Copy, Promise, promise_of
from backstay.config.parser import Reading, load, read
from backstay.config.problems import Mistake
from backstay.config.search_path import candidates, find

__all__ = [
    "Cluster", "Configuration", "Copy", "Form", "Mistake", "Promise", "Reading", "RepositoryEntry", "candidates", "find",
    "load", "promise_of", "read",
]  # fmt: skip
