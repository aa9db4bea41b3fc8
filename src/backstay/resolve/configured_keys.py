"""The keys of the repositories in backstay.toml: those that a further repository gets, and whether `identity` fits."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.backups.create.init import RECOVERY_LABEL
from backstay.config.model import Form, RepositoryEntry
from backstay.crypto.key_slots import read_identities
from backstay.repository.repository import open_repository
from backstay.repository.trust.documents import TrustedRecipient
from backstay.resolve.identities import read_identity
from backstay.resolve.repositories import Access, opened_repository, opened_store, state_of
from backstay.runtime.workers import ThreadedWorkers
from backstay.telemetry import Reporter

_ANSWER_SECONDS = 20.0


def public_keys(identity_file: Path) -> list[str]:
    """The public halves of the secret keys in a file. Raises `IDENTITY_INVALID`."""
    return [identity.public for identity in read_identities(read_identity(identity_file), str(identity_file))]


def existing_recipients(
    entries: Iterable[RepositoryEntry], access: Access, reporter: Reporter
) -> tuple[RepositoryEntry, tuple[TrustedRecipient, ...]] | None:
    """The first encrypted repository to which this host writes, and its recipients except that of its recovery kit.

    Such a host remembers the root key, so somebody who controls the storage cannot slip in a recipient.
    """
    for entry in entries:
        if entry.form is not Form.REPOSITORY:
            continue
        try:
            with opened_repository(entry.location, access, reporter, read_only=True) as repository:
                if repository.is_sealed and state_of(access, repository).has_signing_key():
                    recipients = repository.trust.recipients
                    return entry, tuple(recipient for recipient in recipients if recipient.label != RECOVERY_LABEL)
        except errors.BackstayError as problem:
            reporter.warn(f"the keys of `{entry.name}` cannot be read: {problem}")
    return None


def check_identities(entries: Iterable[RepositoryEntry], access: Access) -> Mapping[str, bool | errors.BackstayError]:
    """For each repository whose `identity` is on this host: whether it belongs to a recipient, or why that is unknown."""

    def fits(location: str, identity_file: Path) -> bool:
        keys = public_keys(identity_file)
        with opened_store(location, access, read_only=True) as store:
            repository = open_repository(store, ())
            return not repository.is_sealed or any(
                recipient.public in keys for recipient in repository.trust.recipients
            )

    checks = {
        entry.name: partial(fits, entry.location, entry.identity)
        for entry in entries
        if entry.form is Form.REPOSITORY and entry.identity is not None and os.path.exists(entry.identity)
    }
    return ThreadedWorkers().work(checks, _ANSWER_SECONDS)
