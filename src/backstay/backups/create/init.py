"""Create a repository for `backstay init`: test the storage, generate keys and return the secrets that the owner must
print and keep.

An encrypted repository has at least two recipients that can decrypt the backups, and the key of one of them is kept
offline. The root key, which signs the list of trusted hosts and recipients, is also kept offline.
"""

import random
from collections.abc import Callable
from dataclasses import dataclass, field, replace

from backstay import errors
from backstay.blobs.capability_probe import lifecycle_findings, probe
from backstay.blobs.interface import Answer, BlobStore
from backstay.crypto.key_services import KeyServices
from backstay.crypto.key_services.addresses import recipient_type
from backstay.crypto.key_slots import AGE, SALT_SIZE, AgeIdentity, PassphraseRule, SlotContext, identity_of
from backstay.crypto.object_encryption import EpochId
from backstay.crypto.recovery_kit import RecoveryKit
from backstay.crypto.signatures import SEED_SIZE, SigningKey
from backstay.errors.findings import Finding
from backstay.repository.description import Encryption
from backstay.repository.repository import Entropy, Founding, Repository, create, refuse_occupied
from backstay.repository.retention.reserved_space import keep_room
from backstay.repository.trust.documents import TrustedRecipient, TrustedWriter, require_label
from backstay.runtime.clock import Clock

RECOVERY_LABEL = "recovery"
OPERATOR_LABEL = "operator"


@dataclass(frozen=True, slots=True)
class InitOptions:
    """Options for creating a repository. Each recipient is a (label, key) pair, where the key is an `age1...` public
    key or a key service reference (see `crypto.key_services`).

    Offline recipients must be age keys because a key service is never offline. A `passphrase`, if given, is added as
    another recipient.
    """

    writer_label: str
    recipients: tuple[tuple[str, str], ...] = ()
    offline_recipients: tuple[tuple[str, str], ...] = ()
    passphrase: str = field(default="", repr=False)
    plaintext: bool = False
    single_writer: bool = False
    inherited: tuple[TrustedRecipient, ...] = ()
    """Recipients from another repository that should also be able to read this one."""
    inherited_roots: tuple[str, ...] = ()
    """Root keys from another repository that this one should also trust."""
    kit: RecoveryKit | None = None
    """An existing recovery kit to use. If None, a new kit is generated."""


@dataclass(frozen=True, slots=True)
class Founded:
    """A newly created repository and its secret keys. `recovery` is the recovery private key, if one was generated or
    taken from an existing recovery kit.
    """

    repository: Repository
    writer: SigningKey
    root: SigningKey
    recovery: AgeIdentity | None
    findings: tuple[Finding, ...]

    @property
    def kit(self) -> RecoveryKit:
        """The recovery kit with the keys that the owner must print and keep."""
        return RecoveryKit(self.root, () if self.recovery is None else (self.recovery,))


def is_of_kit(recipient: TrustedRecipient) -> bool:
    """Check whether the recipient's private key is stored in a recovery kit, either this repository's or another repository's."""
    return recipient.offline and recipient.label.partition("-of-")[0] == RECOVERY_LABEL


def as_inherited(recipient: TrustedRecipient, repository: str) -> TrustedRecipient:
    """Return a recipient (public key) of `repository` as it should appear in a new repository. The label `recovery` is
    changed, because the new repository needs that label for its own recovery kit.
    """
    if recipient.label != RECOVERY_LABEL:
        return recipient
    return replace(recipient, label=f"{RECOVERY_LABEL}-of-{repository}")


def new_recipient(label: str, public: str, *, offline: bool = False) -> TrustedRecipient:
    """Parse a recipient without contacting its key service. Raises `RecipientInvalid` for an invalid key and `Usage`
    for an invalid label.
    """
    require_label(label)
    public = public.strip()
    kind = recipient_type(public)
    if offline and kind != AGE:
        raise errors.RecipientInvalid(
            f"`{public[:100]}` cannot be used as an offline recipient",
            why="this key is stored in Vault or AWS KMS, so it cannot be the offline emergency key, which must work "
            "without any external service",
            next_step="specify an `age1...` public key as the offline recipient",
        )
    KeyServices({}).recipient(kind, public)
    return TrustedRecipient(public, label, offline, None, kind)


def require_answer(recipient: TrustedRecipient, services: KeyServices, entropy: Entropy) -> None:
    """Test the recipient's key service by wrapping random bytes, so that a misconfiguration is detected before any
    backup depends on it.

    Raises `KeyServiceFailed` or `KeyServiceDenied` if the test fails.
    """
    if recipient.is_service:
        services.recipient(recipient.type, recipient.public).wrap(
            entropy(32), SlotContext("0" * 32, EpochId(0, bytes(8)))
        )


def planned_recipients(options: InitOptions, entropy: Entropy) -> tuple[list[TrustedRecipient], AgeIdentity | None]:
    """Return the recipients for a new repository, and the recovery private key if one is needed.

    Raises `RecipientInvalid` for an invalid key, and `Usage` for an invalid recipient or host label.
    """
    require_label(options.writer_label)
    if options.plaintext:
        return [], None
    recipients = [*options.inherited, *(new_recipient(label, public) for label, public in options.recipients)]
    if options.passphrase:
        rule = PassphraseRule(entropy(SALT_SIZE))
        recipients.append(TrustedRecipient(rule.identity(options.passphrase).public, "passphrase", passphrase=rule))
    recovery = None
    if options.offline_recipients:
        recipients += [new_recipient(label, public, offline=True) for label, public in options.offline_recipients]
    else:
        recovery = options.kit.identities[0] if options.kit and options.kit.identities else identity_of(entropy(32))
        recipients = [recipient for recipient in recipients if recipient.public != recovery.public]
        recipients.append(TrustedRecipient(recovery.public, RECOVERY_LABEL, offline=True))
    if len({recipient.public for recipient in recipients}) < 2:
        raise errors.RecipientsTooFew(
            "the repository needs a second key in addition to the offline emergency key",
            next_step="create a key for everyday use with --new-identity FILE, specify an existing public key with "
            "--recipient, or add --passphrase",
        )
    return recipients, recovery


def require_usable(
    store: BlobStore, options: InitOptions, clock: Clock, random_source: random.Random
) -> tuple[Finding, ...]:
    """Check that a repository can be created in `store`, and return any non-fatal findings.

    Raises `RepositoryUnsafe` or `RepositoryExists` if it cannot. Storage errors are propagated.
    """
    probed = probe(store, clock, random_source)
    if probed.features.reads_ranges is Answer.NO:
        raise errors.RepositoryUnsafe(
            "the storage returned incorrect data when a test object was read back",
            where=store.location,
            why=str(probed.findings[-1]) if probed.findings else "",
            next_step="use a different storage backend for the repository",
        )
    if probed.features.create_refuses_existing is not Answer.YES and not options.single_writer:
        raise errors.RepositoryUnsafe(
            "the storage does not protect existing objects from being overwritten", where=store.location
        )
    refuse_occupied(store)
    return (*probed.findings, *lifecycle_findings(store))


def found(
    store: BlobStore,
    options: InitOptions,
    *,
    clock: Clock,
    entropy: Entropy,
    random_source: random.Random,
    services: KeyServices | None = None,
    keep: Callable[[Founded], None] = lambda _: None,
) -> Founded:
    """Create the repository. The `keep` callback must store its keys durably; if the callback fails, the repository is
    not created.

    Raises `RecipientsTooFew`, `RecipientInvalid`, `RepositoryUnsafe` or `RepositoryExists`. Storage and key service
    errors are propagated.
    """
    recipients, recovery = planned_recipients(options, entropy)
    for recipient in recipients:
        require_answer(recipient, services or KeyServices({}), entropy)
    findings = require_usable(store, options, clock, random_source)
    writer = SigningKey(entropy(SEED_SIZE))
    root = SigningKey(entropy(SEED_SIZE)) if options.kit is None else options.kit.root

    def founded(repository: Repository) -> Founded:
        return Founded(repository, writer, root, recovery, findings)

    repository = create(
        store,
        Founding(
            Encryption.PLAINTEXT if options.plaintext else Encryption.SEALED,
            tuple(recipients),
            (TrustedWriter(writer.public, options.writer_label),),
            root,
            options.single_writer,
            other_roots=options.inherited_roots,
            has_replaced_root=options.kit is not None and options.kit.is_replacement,
        ),
        now=clock.now(),
        entropy=entropy,
        keep=lambda repository: keep(founded(repository)),
    )
    keep_room(store)
    return founded(repository)
