"""Reads keys from a backup in a repository without restoring it. Any revision in the backup's history can be read."""

lazy from backstay.sources.repository.open import open_point
lazy from backstay.sources.repository.source import RepositorySource

__all__ = ["RepositorySource", "open_point"]
