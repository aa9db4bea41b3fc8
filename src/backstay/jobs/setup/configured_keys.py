"""Reads the keys of the repositories in backstay.toml, to reuse them for an additional repository and to validate the
`identity` setting.
"""

import os
import socket
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.create.init import InitOptions, as_inherited
from backstay.config.model import Form, RepositoryEntry
from backstay.crypto.key_slots import read_identities
from backstay.crypto.recovery_kit import RecoveryKit
from backstay.repository.repository import Repository, open_repository
from backstay.repository.trust.documents import TrustedRecipient
from backstay.resolve.identities import read_identity
from backstay.resolve.kits import Kits, kit_files_in, readable_kits
from backstay.resolve.repositories import Access, opened_repository, opened_store, remembered_repository, state_of
from backstay.runtime.workers import ThreadedWorkers
from backstay.telemetry import Reporter

_ANSWER_SECONDS = 20.0


def public_keys(identity_file: Path) -> list[str]:
    """Return the public keys that correspond to the private keys in a file. Raises `IdentityInvalid`."""
    return [identity.public for identity in read_identities(read_identity(identity_file), str(identity_file))]


class SetupKeys(NamedTuple):
    """The keys that a new repository inherits from an existing one. `model` is the existing repository, and `kit` is
    its recovery kit, if available.
    """

    model: RepositoryEntry
    recipients: tuple[TrustedRecipient, ...]
    roots: tuple[str, ...]
    kit: RecoveryKit | None
    served: tuple[str, ...]
    """The locations of the other repositories that use the recovery kit `kit`."""
    host_label: str
    """This host's label in the repository whose keys are inherited (`model`). A host must have the same label in all
    repositories, or `backstay revoke` could affect the wrong host.
    """

    def applied_to(self, options: InitOptions) -> InitOptions:
        """Return `options` updated with the inherited keys."""
        inherited = tuple(as_inherited(recipient, self.model.name) for recipient in self.recipients)
        return replace(options, inherited=inherited, inherited_roots=self.roots, kit=self.kit)


def setup_keys(
    entries: Iterable[RepositoryEntry],
    access: Access,
    reporter: Reporter,
    kit_file: Path | None,
    directories: Iterable[Path],
    *,
    lost: RepositoryEntry | None = None,
) -> SetupKeys | None:
    """Return the keys for a new repository to inherit. They are taken from the first encrypted repository in `entries`
    that this host writes to. If there is none, they are taken from this host's record of the repository that is being
    recreated (`lost`). The recovery kit is read from `kit_file` or searched for in `directories`.

    This host has pinned the root keys of the repositories that it writes to. Using only those repositories prevents an
    attacker who controls the storage from adding a recipient.

    Raises `SigningKeyInvalid` if `kit_file` is the wrong kit, or if the recovery kit has been replaced and the new kit
    is not available.
    """
    written = dict(_written_by_host(entries, access, reporter))
    if not written and lost is not None:
        written = dict(_remembered_by_host(lost, access))
    if not written:
        return None
    model, repository = next(iter(written.items()))
    files = kit_files_in(directories, [model.name])
    kit = next((one.keys for one in readable_kits(files) if one.keys.root.public in repository.roots), None)
    if kit_file is not None:
        kit = Kits([kit_file]).of(repository).keys
    if kit is None and any(one.trust.root for one in written.values()):
        raise errors.SigningKeyInvalid(
            "adding a repository requires the recovery kit",
            why="the recovery kit was replaced, so the new kit must sign each added repository before it can be used "
            "with that repository",
            next_step="add --root-key FILE, or use `--root-key -` to paste the kit",
        )
    own = repository.trust.writer(state_of(access, repository).signing_key().public)
    served = tuple(entry.location for entry, one in written.items() if kit and kit.root.public in one.roots)
    return SetupKeys(
        model, repository.trust.recipients, repository.roots, kit, served, own.label if own else socket.gethostname()
    )


def _written_by_host(
    entries: Iterable[RepositoryEntry], access: Access, reporter: Reporter
) -> Iterator[tuple[RepositoryEntry, Repository]]:
    for entry in entries:
        if entry.form is not Form.REPOSITORY:
            continue
        try:
            with opened_repository(entry.location, access, reporter, read_only=True) as repository:
                is_written = repository.is_sealed and state_of(access, repository).has_signing_key()
        except errors.BackstayError as problem:
            reporter.warn(f"the keys of `{entry.name}` cannot be read: {problem}")
            continue
        if is_written:
            yield entry, repository


def _remembered_by_host(entry: RepositoryEntry, access: Access) -> Iterator[tuple[RepositoryEntry, Repository]]:
    with opened_store(entry.location, access, read_only=True) as store:
        repository = remembered_repository(entry.location, store, access)
    if repository is not None and repository.is_sealed:
        yield entry, repository


def check_identities(entries: Iterable[RepositoryEntry], access: Access) -> Mapping[str, bool | errors.BackstayError]:
    """Check whether each repository's `identity` file matches one of its recipients. Return the result or error by
    repository name.

    Any key matches an unencrypted repository. Repositories without an identity file on this host are skipped.
    """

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
