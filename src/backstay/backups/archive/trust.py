"""Lets a running archive follow changes of the repository's writers and recipients."""

from __future__ import annotations

from backstay.backups.archive.storage_requests import size_in
from backstay.repository import object_names
from backstay.repository.repository import Repository, open_repository


def refresh_trust(repository: Repository) -> None:
    """Give `repository` the newest trust document. This takes one small request unless there is a new one.

    Raises the errors of `open_repository`.
    """
    if size_in(repository.store, object_names.trust(repository.trust.number + 1)) is not None:
        newest = open_repository(repository.store, (), roots=repository.description.root).trust
        if newest.number > repository.trust.number:
            repository.trust = newest
