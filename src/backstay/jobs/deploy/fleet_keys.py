"""The keys that `deploy` uses on the administrator's machine to create repositories and authorise hosts to write to
them.

A new repository inherits its recipients (the public keys that backups are encrypted to) from the existing repositories
that use the same recovery kit. The recipients are read from those repositories, because a list in the kit or on this
machine could contain a key that has since been removed.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from backstay import errors
from backstay.blobs.location import parse_location
from backstay.blobs.wrappers.retry import RetryPolicy
from backstay.crypto.recovery_kit import RecoveryKit
from backstay.errors.suggest import OWN, advice, suggest
from backstay.jobs.deploy.repository_changes import common_recipients
from backstay.jobs.deploy.signed_documents import recipients_with_kit, verified
from backstay.repository.repository import Repository, open_repository, require_recipients
from backstay.repository.trust.documents import TrustedRecipient
from backstay.resolve.repositories import Access, opened_store
from backstay.resolve.saved_credentials import for_storage
from backstay.runtime.workers import ThreadedWorkers

_ANSWER_SECONDS = 20.0
_FEW_RETRIES = RetryPolicy(attempts=2, total_seconds=10)


@dataclass(frozen=True, slots=True, kw_only=True)
class FleetKeys:
    """The recovery kits that are available to a deployment. New repositories are always created with the first kit that
    the user specified, which is stored in `founder`.
    """

    kits: Sequence[RecoveryKit] = field(repr=False)
    founder: RecoveryKit | None = field(default=None, repr=False)
    served: Sequence[str] = ()
    """The repository locations listed in the `founder` recovery kit."""
    recipients: Sequence[TrustedRecipient] = ()
    """The recipients that the user has specified for new repositories."""
    access: Access | None = None

    def kit_for(self, name: str, roots: Sequence[str]) -> RecoveryKit:
        """Return the recovery kit that is needed to give a host access to the repository `name`. Raises
        `SigningKeyInvalid` if none of the kits has one of the repository's root keys.
        """
        for kit in self.kits:
            if kit.root.public in roots:
                return kit
        raise errors.SigningKeyInvalid(
            f"adding a host requires the recovery kit for repository {name}",
            next_step="specify the recovery kit with --root-key FILE; the kit is not sent to other hosts",
        )

    def kit_to_create(self, name: str, location: str, config: str) -> RecoveryKit:
        """Return the kit for the new repository `name`. Raises `RepositoryMissing` if none was specified."""
        if self.founder is not None:
            return self.founder
        first = "backstay init {} --config {} --new-identity ~/operator.key --recovery-kit ~/recovery-kit.txt"
        raise errors.RepositoryMissing(
            f"repository {name} does not exist, and creating it requires a recovery kit",
            where=location,
            next_step=advice(
                "if the repository is on a network share, check that the share is mounted. To create the repository "
                "with an existing recovery kit, add --root-key FILE. If you do not have a kit yet, run `{}` first",
                suggest(OWN, first, name, config),
            ),
        )

    def readers(
        self, kit: RecoveryKit, documents: Iterable[Mapping[str, bytes]], places: Mapping[str, str]
    ) -> tuple[TrustedRecipient, ...]:
        """Return the recipients (public keys) to which a cluster's new repository will be encrypted. Raises
        `RecipientsTooFew`.

        Unless the user specified recipients, they are inherited from existing repositories. `documents` contains the
        signed metadata of the cluster's existing repositories, and `places` contains the locations of all of the
        cluster's repositories.
        """
        readers = tuple(self.recipients)
        if not readers:
            models = []
            for one in documents:
                with verified(one) as repository:
                    models += _recipients_if_signed(repository, kit)
            readers = common_recipients(models or self._served_models(kit, places))
        if not readers:
            raise errors.RecipientsTooFew(
                "cannot create a repository with only the recovery kit; an operator key for everyday use is also required",
                why="backstay checked the reachable repositories that use this recovery kit, but did not find an "
                "operator key that they all share",
                next_step="add --recipient operator=age1..., using the public key from the second line of operator.key",
            )
        recipients = recipients_with_kit(readers, kit)
        require_recipients(recipients)
        return recipients

    def _served_models(self, kit: RecoveryKit, places: Mapping[str, str]) -> list[Sequence[TrustedRecipient]]:
        jobs = {location: partial(self._read_model, location, kit, places) for location in self.served}
        answers = ThreadedWorkers().work(jobs, _ANSWER_SECONDS).values()
        return [model for answer in answers if isinstance(answer, list) for model in answer]

    def _read_model(
        self, location: str, kit: RecoveryKit, places: Mapping[str, str]
    ) -> list[Sequence[TrustedRecipient]]:
        """Open the repository at `location` from this machine and read its recipients (the public keys that backups are
        encrypted to). The storage credentials are taken from a configured repository in the same bucket.
        """
        if self.access is None:
            return []
        where = parse_location(location)
        nearby = (name for name, place in places.items() if replace(parse_location(place), path=where.path) == where)
        access = replace(self.access, environment=for_storage(self.access.environment, next(nearby, "")))
        with opened_store(where, access, _FEW_RETRIES, read_only=True) as store:
            return _recipients_if_signed(open_repository(store, ()), kit)


def _recipients_if_signed(repository: Repository, kit: RecoveryKit) -> list[Sequence[TrustedRecipient]]:
    """Return the repository's recipients (the public keys that backups are encrypted to), but only if the recovery kit
    `kit` has signed the repository.

    The check is needed because anyone who controls the storage could plant a repository signed by another kit.
    """
    is_model = repository.is_sealed and kit.root.public in repository.roots and repository.is_signed_by(kit.root.public)
    return [repository.trust.recipients] if is_model else []
