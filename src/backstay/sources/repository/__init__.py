"""A point of a repository as a source: it is read from its runs, at any revision in them, without a restore."""

from __future__ import annotations

from typing import TYPE_CHECKING

from backstay.moved import names_of
from backstay.sources.repository.open import open_point
from backstay.sources.repository.source import RepositorySource

__all__ = ["RepositorySource", "open_point"]

if not TYPE_CHECKING:  # so that type checkers report names that have moved
    __getattr__ = names_of(__name__)
