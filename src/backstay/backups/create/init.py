"""Creates a repository: tests the storage, generates keys, and returns the secrets that the owner must keep on paper.

Called by `backstay init`. At least two recipients can decrypt the backups; one of them is kept offline. The root key is
kept offline too. It only signs the list of trusted writers and recipients.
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
    """The owner's choices. Recipients are (label, text); the text is `age1...` or a key of a service (`crypto.key_services`).

    Offline recipients must be age keys, because a service is never offline. If there is a `passphrase`, it becomes a recipient too.
    """

    writer_label: str
    recipients: tuple[tuple[str, str], ...] = ()
    offline_recipients: tuple[tuple[str, str], ...] = ()
    passphrase: str = field(default="", repr=False)
    plaintext: bool = False
    single_writer: bool = False
    inherited: tuple[TrustedRecipient, ...] = ()
    """Recipients of another repository, which can read this one too."""
    inherited_roots: tuple[str, ...] = ()
    """Root keys of another repository, which count in this one too."""
    kit: RecoveryKit | None = None
    """The kit of the set-up. Without it, the repository gets a new one."""


@dataclass(frozen=True, slots=True)
class Founded:
    """A new repository and its new secrets. `recovery` is the recovery identity if one was generated."""

    repository: Repository
    writer: SigningKey
    root: SigningKey
    recovery: AgeIdentity | None
    findings: tuple[Finding, ...]

    @property
    def kit(self) -> RecoveryKit:
        """The keys that the owner must keep on paper."""
        return RecoveryKit(self.root, () if self.recovery is None else (self.recovery,))


def is_of_kit(recipient: TrustedRecipient) -> bool:
    """Whether the identity of `recipient` is in a recovery kit: in the repository's own, or in that of another copy."""
    return recipient.offline and recipient.label.partition("-of-")[0] == RECOVERY_LABEL


def as_inherited(recipient: TrustedRecipient, repository: str) -> TrustedRecipient:
    """A recipient of `repository` for a further one, whose own kit needs the label `recovery`."""
    if recipient.label != RECOVERY_LABEL:
        return recipient
    return replace(recipient, label=f"{RECOVERY_LABEL}-of-{repository}")


def new_recipient(label: str, public: str, *, offline: bool = False) -> TrustedRecipient:
    """Parse a recipient, without asking its key service. Raises `RecipientInvalid`, and `Usage` for an invalid label."""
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
    """Let the key service of `recipient` wrap random bytes, so that a mistake shows before any backup depends on it.

    Raises `KeyServiceFailed`, `KeyServiceDenied`.
    """
    if recipient.is_service:
        services.recipient(recipient.type, recipient.public).wrap(
            entropy(32), SlotContext("0" * 32, EpochId(0, bytes(8)))
        )


def planned_recipients(options: InitOptions, entropy: Entropy) -> tuple[list[TrustedRecipient], AgeIdentity | None]:
    """The recipients of a new repository, and the recovery identity if one must be made.

    Raises `RecipientInvalid`, and `Usage` for an invalid label, including the label of this host.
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
    """Test whether a repository can be created in `store`, and return what else the test found.

    Raises `RepositoryUnsafe`, `RepositoryExists`, and the errors of the storage.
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
    """Create the repository. `keep` must store its keys durably; if that fails, the repository is not created.

    Raises `RecipientsTooFew`, `RecipientInvalid`, `RepositoryUnsafe`, `RepositoryExists`, and the errors of the storage and
    of key services.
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
