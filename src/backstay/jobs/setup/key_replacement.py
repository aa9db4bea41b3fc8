"""Implements `backstay recipient replace`, which replaces private keys in all repositories of an installation.

The new keys are saved before any repository is updated. If the command is rerun, it finds them in the same directory
and completes the replacement.
"""

import os
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path

from backstay import errors
from backstay.backups.agent.key_custody import KeyCustody
from backstay.backups.all_copies.repository_place import RepositoryPlace
from backstay.backups.create.init import OPERATOR_LABEL, RECOVERY_LABEL, is_of_kit
from backstay.backups.create.kit_text import kit_text
from backstay.config.model import Configuration
from backstay.crypto.key_slots import SALT_SIZE, AgeIdentity, PassphraseRule, identity_of, read_identities
from backstay.crypto.recovery_kit import RecoveryKit, new_replacement_kit, read_kit
from backstay.durable import LocalDisk, translated, write_durable
from backstay.jobs.backup.all_copies import AllCopies
from backstay.jobs.repair.plan import is_only_copy
from backstay.repository.repository import Repository
from backstay.repository.trust.documents import TrustedRecipient
from backstay.repository.trust.key_replacement import KeyReplacement, Replaced, replace_keys
from backstay.resolve.identities import read_identity
from backstay.resolve.kits import KIT_FILE, KitFile, Kits
from backstay.resolve.repositories import remember_trust
from backstay.runtime import file_status
from backstay.telemetry import Progress
from backstay.text.plural import enumerated

_MARK = "# Made by `backstay recipient replace`.\n"
"""The last line of a newly generated key file, which identifies it as a replacement key. A file that has the same name
but not this line may contain the old key that is being replaced.
"""
_OTHER_DIRECTORY = "specify an empty directory for the new keys with --keys DIR"


@dataclass(frozen=True, slots=True, kw_only=True)
class NewKey:
    """A new key pair, which replaces the public keys listed in `old`. `kit` is set only if the new key belongs to a
    recovery kit. `file` is None if the key is a passphrase.
    """

    recipient: TrustedRecipient
    identity: AgeIdentity
    old: frozenset[str]
    file: Path | None = None
    text: str = ""
    kit: RecoveryKit | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplacementPlan:
    """A key replacement plan: the new keys, the reachable repositories as read during planning, and the currently valid
    recovery kit for each.
    """

    keys: Sequence[NewKey]
    repositories: Mapping[str, Repository]
    kits: Mapping[str, KitFile]

    @property
    def new_kit(self) -> RecoveryKit | None:
        """The new recovery kit, or None if the kit is not being replaced."""
        return next((key.kit for key in self.keys if key.kit is not None), None)

    @property
    def old(self) -> frozenset[str]:
        """The public keys of all identities that are being replaced."""
        return frozenset(public for key in self.keys for public in key.old)

    def of(self, repository: Repository) -> KeyReplacement:
        """Return the key changes for one repository.

        A new private key (identity) gets access only if the key that it replaces had access. The exception is the key
        in a new recovery kit, which is added to every encrypted repository.
        """
        present = {recipient.public for recipient in repository.trust.recipients}
        recipients = {}
        for key in self.keys:
            is_wanted = key.kit is not None or not present.isdisjoint({*key.old, key.recipient.public})
            if is_wanted and repository.is_sealed:
                recipients[key.recipient] = key.identity
        return KeyReplacement(recipients=recipients, old=self.old, root=self.new_kit.root if self.new_kit else None)

    @property
    def is_stored(self) -> bool:
        """Whether all repositories in the plan already trust the new keys."""
        return all(self.of(repository).is_stored(repository) for repository in self.repositories.values())

    @property
    def other_readers(self) -> list[str]:
        """The labels of the recipients that are not being replaced."""
        changed = self.old | {key.recipient.public for key in self.keys}
        recipients = (one for repository in self.repositories.values() for one in repository.trust.recipients)
        return sorted({recipient.label for recipient in recipients if recipient.public not in changed})

    @property
    def hosts(self) -> list[str]:
        """The labels of the hosts that have write access."""
        writers = (writer for repository in self.repositories.values() for writer in repository.trust.writers)
        return sorted({writer.label for writer in writers if writer.revoked is None})


def plan_replacement(
    copies: AllCopies, kits: Kits, names: Sequence[str], directory: Path, *, passphrase: str, now: datetime
) -> ReplacementPlan:
    """Plan the replacement of the keys in `names`, by default the recovery kit and operator.key. The new keys will be
    saved in `directory`.

    Raises `SigningKeyInvalid` if a repository's recovery kit is missing. May also raise `Usage` or `TargetExists`.
    """
    repositories = copies.run_in_repositories(lambda place: _original(place, copies))
    keys = []
    for label in _labels(names, repositories.values()):
        if label == RECOVERY_LABEL:
            keys.append(_new_kit(directory / KIT_FILE, repositories.values(), copies, kits, now))
        else:
            keys.append(_new_identity(label, directory, repositories.values(), passphrase))
    has_unsaved = any(key.file is not None and not file_status.exists(key.file) for key in keys)
    for key in keys:
        _refuse_used(key, repositories.values(), kits, has_unsaved=has_unsaved)
    saved = [KitFile(key.file, key.kit) for key in keys if key.kit is not None and key.file is not None]
    valid = {}
    for name, repository in repositories.items():
        finished = [kit for kit in saved if kit.keys.root.public in repository.roots]
        valid[name] = finished[0] if finished else kits.of(repository, name)
    return ReplacementPlan(keys=keys, repositories=repositories, kits=valid)


def replace_in_all(
    copies: AllCopies, plan: ReplacementPlan, kits: Kits, progress: Progress, now: datetime
) -> dict[str, Replaced]:
    """Save the new keys and apply `plan` to each repository. If all repositories fail, raise the first error."""
    for key in plan.keys:
        _save(key)
    if not plan.is_stored:
        own = [key for key in plan.keys if key.recipient.label in (RECOVERY_LABEL, OPERATOR_LABEL)]
        KeyCustody(copies.access_to(copies.names[0]).state_directory).remember_new(
            (key.file for key in own if key.file is not None),
            (key.recipient.id for key in own),
            now,
            is_replacement=True,
        )

    def work(place: RepositoryPlace) -> Replaced:
        repository = place.repository
        kit = plan.kits[place.name]
        repository.add_identities(identity for one in (kit, *kits.given) for identity in one.keys.identities)
        try:
            return replace_keys(repository, kit.keys.root, plan.of(repository), now=place.now, progress=progress)
        finally:
            remember_trust(copies.access_to(place.name), repository)

    return copies.run_in_repositories(work)


def settings_with(publics: Collection[str], configuration: Configuration | None) -> Iterator[str]:
    """Yield the names of the settings in backstay.toml that list one of these public keys as a recipient. Replacing the
    key does not affect files that have already been encrypted to the recipients in these settings.
    """
    if configuration is None:
        return
    for entry in configuration.repositories.values():
        if any(public in publics for public in entry.recipients):
            yield f"`recipients` of {entry.name}"
    for cluster in configuration.clusters.values():
        if any(public in publics for public in cluster.companion_recipients):
            yield f"`companion_recipients` of {cluster.name}"


def _original(place: RepositoryPlace, copies: AllCopies) -> Repository:
    if is_only_copy(place.state, copies.access_to(place.name)):
        raise errors.Usage(
            "this repository is a copy and inherits its keys from the original",
            where=place.repository.store.location,
            next_step="replace the keys in the original repository, then copy the repository again",
        )
    return place.repository


def _labels(names: Sequence[str], repositories: Collection[Repository]) -> list[str]:
    present = {recipient.label for repository in repositories for recipient in repository.trust.recipients}
    if not names:
        return [RECOVERY_LABEL, *present & {OPERATOR_LABEL}]
    labels = []
    for name in names:
        label = name if name in present else name.removesuffix(".key")
        if label == "kit" and label not in present:
            label = RECOVERY_LABEL
        if label not in {*present, RECOVERY_LABEL}:
            raise errors.Usage(
                f"there is no repository or key named `{name}`",
                next_step=f"specify one of these keys: {enumerated(sorted({*present, RECOVERY_LABEL}))}",
            )
        labels.append(label)
    return list(dict.fromkeys(labels))


def _all_recipients(repositories: Collection[Repository]) -> Iterator[TrustedRecipient]:
    """Yield all recipients of the repositories, including removed recipients, whose key slots may still exist."""
    for repository in repositories:
        for trust in repository.trust_history:
            yield from trust.recipients


def _new_kit(file: Path, repositories: Collection[Repository], copies: AllCopies, kits: Kits, now: datetime) -> NewKey:
    given = [identity for kit in kits.given for identity in kit.keys.identities]
    if text := _saved_text(file):
        kit = read_kit(text, str(file))
    else:
        kit = new_replacement_kit(os.urandom)
        configuration = copies.access_to(copies.names[0]).find_configuration()
        still_needed = [identity for identity in given if any(settings_with([identity.public], configuration))]
        kit = replace(kit, identities=(*kit.identities, *dict.fromkeys(still_needed)))
        locations = map(copies.full_location_of, copies.repository_names)
        text = kit_text(kit, "backstay", locations, now) + _MARK
    if not kit.is_replacement:
        raise errors.TargetExists(f"the keys in `{file}` have been modified", next_step=_OTHER_DIRECTORY)
    in_files = {identity.public for identity in given}
    offline = (recipient for recipient in _all_recipients(repositories) if recipient.offline)
    old = {recipient.public for recipient in offline if is_of_kit(recipient) or recipient.public in in_files}
    identity = kit.identities[0]
    recipient = TrustedRecipient(identity.public, RECOVERY_LABEL, offline=True)
    return NewKey(
        recipient=recipient, identity=identity, old=frozenset(old - {identity.public}), file=file, text=text, kit=kit
    )


def _new_identity(label: str, directory: Path, repositories: Collection[Repository], passphrase: str) -> NewKey:
    present = [one for repository in repositories for one in repository.trust.recipients if one.label == label]
    old = frozenset(recipient.public for recipient in _all_recipients(repositories) if recipient.label == label)
    if present[0].is_service:
        raise errors.Usage(
            f"`{label}` is managed by a key service, so backstay cannot generate a replacement",
            next_step="revoke the user's access in the key service, or remove this recipient from the repository",
        )
    if present[0].passphrase is not None:
        return _new_passphrase(present, old, passphrase)
    file = directory / f"{label.replace('/', '-')}.key"
    if text := _saved_text(file):
        identity = read_identities(text, str(file))[0]
    else:
        identity = identity_of(os.urandom(32))
        text = f"# private key for backstay backups\n# public key: {identity.public}\n{identity.secret}\n{_MARK}"
    recipient = replace(present[0], public=identity.public)
    return NewKey(recipient=recipient, identity=identity, old=old - {identity.public}, file=file, text=text)


def _new_passphrase(present: Sequence[TrustedRecipient], old: frozenset[str], passphrase: str) -> NewKey:
    if not passphrase:
        raise errors.Usage("a new passphrase is required", next_step="add --passphrase and enter the new passphrase")
    for recipient in present:
        if recipient.passphrase and (identity := recipient.passphrase.identity(passphrase)).public == recipient.public:
            return NewKey(recipient=recipient, identity=identity, old=old - {identity.public})
    rule = PassphraseRule(os.urandom(SALT_SIZE))
    identity = rule.identity(passphrase)
    return NewKey(recipient=replace(present[0], public=identity.public, passphrase=rule), identity=identity, old=old)


def _saved_text(file: Path) -> str:
    """Return the contents of a key file saved by an earlier attempt, or "" if the file does not exist. Raises
    `TargetExists` if this command did not create the file.
    """
    if not os.path.lexists(file):
        return ""
    text = read_identity(file)
    if _MARK not in text:
        raise errors.TargetExists(
            f"the key file `{file}` already exists and will not be overwritten", next_step=_OTHER_DIRECTORY
        )
    return text


def _refuse_used(key: NewKey, repositories: Collection[Repository], kits: Kits, *, has_unsaved: bool) -> None:
    """Raise `TargetExists` if `key` is left over from an earlier key replacement. Such a key must not be mistaken for a
    new key or trusted again.

    A key that a repository already trusts could also come from an interrupted attempt at this replacement. However, a
    replacement saves all of its new keys before any of them is trusted. If another key has not been saved yet
    (`has_unsaved`), a trusted key must therefore be from an earlier replacement.
    """
    is_used = key.kit is not None and all(kit.keys.root == key.kit.root for kit in kits.given)
    for repository in repositories:
        if key.recipient in repository.trust.recipients:
            is_used |= has_unsaved
        else:
            is_used |= key.recipient in _all_recipients([repository])
        if key.kit is not None:
            is_used |= key.kit.root.public in repository.former_roots
    if is_used:
        raise errors.TargetExists(
            f"`{key.file or key.recipient.label}` contains a key from an earlier replacement",
            next_step=_OTHER_DIRECTORY,
        )


def _save(key: NewKey) -> None:
    """Write the key file and read it back. The new key is later tested against the backups, and that test is only
    meaningful if the operator's file contains the same key.
    """
    if key.file is None:
        return
    if not file_status.exists(key.file):
        with translated(key.file.parent):
            key.file.parent.mkdir(mode=0o700, exist_ok=True)
        LocalDisk().sync_directory(key.file.parent.parent)
        write_durable(LocalDisk(), key.file, key.text.encode())
    if read_identity(key.file) != key.text:
        raise errors.TargetExists(f"another process modified `{key.file}`", next_step=_OTHER_DIRECTORY)
