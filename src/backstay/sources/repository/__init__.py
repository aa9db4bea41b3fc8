"""A point of a repository as a source: it is read from its runs, at any revision in them, without a restore."""

lazy from backstay.sources.repository.open import open_point
lazy from backstay.sources.repository.source import RepositorySource

__all__ = ["RepositorySource", "open_point"]
