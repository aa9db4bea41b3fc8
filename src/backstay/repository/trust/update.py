"""Change a repository's trusted writers and recipients by storing a new trust document signed by the root key.

    put_trust           replaces the recipients, writers or root key, or upgrades the format
    plan_revocation     plans a writer's revocation and lists the backups that will no longer be trusted
    with_maintainers    selects the writers that may perform maintenance; the others may only take backups

Existing backups are not modified. Writers start a new key epoch after each new trust document, so a removed recipient
cannot decrypt later backups. `rewrap` updates the key slots of earlier epochs.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime

from backstay import errors
from backstay.crypto.signatures import SigningKey
from backstay.repository import object_names
from backstay.repository.document_fields import NEWEST_FORMAT
from backstay.repository.lineage.catalogue import Catalogue
from backstay.repository.lineage.commit import put_once
from backstay.repository.lineage.manifest import BACKUP, Manifest
from backstay.repository.repository import Repository, require_recipients, sha256_text
from backstay.repository.trust.documents import Trust, TrustedRecipient, TrustedWriter, encode_trust, require_label


def put_trust(
    repository: Repository,
    root: SigningKey,
    *,
    now: datetime,
    writers: Sequence[TrustedWriter] | None = None,
    recipients: Sequence[TrustedRecipient] | None = None,
    new_root: SigningKey | None = None,
) -> Trust:
    """Store the next trust document with the given writers, recipients and root key. Reopen the repository afterwards.

    The document uses the latest format, so this also upgrades a format 1 repository.

    Raises `SigningKeyInvalid` if `root` is not the root key, `Usage` for an invalid new label, `CommitLost` if the
    trust documents were modified concurrently, or `RecipientsTooFew`.
    """
    before = repository.trust
    require_root(repository, root)
    after = replace(
        before,
        number=before.number + 1,
        time=now,
        writers=before.writers if writers is None else tuple(writers),
        recipients=before.recipients if recipients is None else tuple(recipients),
        format=NEWEST_FORMAT,
    )
    if new_root is not None:
        description = sha256_text(repository.root_documents[object_names.DESCRIPTION])
        after = replace(after, root=new_root.public, description=description)
    if repository.is_sealed:
        require_recipients(after.recipients)
    for label in _labels(after) - _labels(before):
        require_label(label)
    document = encode_trust(after, repository.id, before.sha256, root, new_root)
    if not put_once(repository.store, object_names.trust(after.number), document):
        raise errors.CommitLost(
            "no changes were made, because the repository's hosts or recipients were modified concurrently",
            where=object_names.trust(after.number),
            next_step="run the command again",
        )
    return after


def _labels(trust: Trust) -> set[str]:
    return {*(writer.label for writer in trust.writers), *(recipient.label for recipient in trust.recipients)}


def require_root(repository: Repository, root: SigningKey) -> None:
    """Raise `SigningKeyInvalid` unless `root` is a current root key of the repository."""
    if root.public in repository.former_roots:
        raise errors.SigningKeyInvalid(
            "this recovery kit has been replaced and is no longer valid",
            where=repository.store.location,
            next_step="specify the new recovery kit with --root-key FILE",
        )
    if root.public not in repository.roots:
        raise errors.SigningKeyInvalid(
            "the specified key is not this repository's root key",
            where=repository.store.location,
            why=f"the specified key is {root.public}",
            next_step="specify this repository's recovery kit with --root-key FILE",
        )


@dataclass(frozen=True, slots=True)
class Revocation:
    """A revoked writer and its backups that are no longer trusted."""

    writer: TrustedWriter
    ignored: tuple[Manifest, ...]


def plan_revocation(catalogue: Catalogue, writer: TrustedWriter, since: Mapping[str, int]) -> Revocation:
    """Plan the revocation of a writer's signing key.

    By default, the writer's existing backups remain valid and its later backups are ignored. To distrust existing
    backups too, pass `since`, which maps a lineage (chain of backups) to its first untrusted sequence number. Revoking
    a writer again can only extend the set of ignored backups.

    Raises `PointNotFound` if a lineage does not exist.
    """
    newest = {lineage.id: _newest(catalogue, lineage.id) for lineage in catalogue.lineages}
    for unknown in since.keys() - newest.keys():
        raise errors.PointNotFound(f"no backup ID begins with `{unknown}`")
    revoked = {lineage: since.get(lineage, sequence + 1) for lineage, sequence in newest.items()}
    if writer.revoked is not None:
        before = writer.revoked
        revoked = {lineage: min(sequence, before.get(lineage, 0)) for lineage, sequence in revoked.items()}
    after = replace(writer, revoked=revoked)
    lost = tuple(
        manifest
        for lineage in catalogue.lineages
        for manifest in lineage.manifests
        if manifest.kind == BACKUP
        and manifest.writer == writer.key
        and not after.is_authorized(manifest.lineage, manifest.sequence)
    )
    return Revocation(after, lost)


def with_maintainers(
    catalogue: Catalogue, writers: Sequence[TrustedWriter], keys: Collection[str]
) -> tuple[TrustedWriter, ...]:
    """Return `writers` with updated roles, so that only those whose signing keys are in `keys` may perform maintenance
    from now on. Maintenance that other writers have already performed remains valid.
    """
    so_far = {lineage.id: lineage.last + 1 for lineage in catalogue.lineages}

    def role(writer: TrustedWriter) -> Mapping[str, int] | None:
        if writer.key in keys:
            return None
        # Compare with None, because only None means that the writer is unrestricted. An empty mapping means that all of
        # the writer's maintenance commits are ignored.
        return so_far if writer.only_backs_up is None else writer.only_backs_up

    return tuple(replace(writer, only_backs_up=role(writer)) for writer in writers)


def hosts_with_backups(repository: Repository, catalogue: Catalogue) -> list[str]:
    """Return the labels (normally host names) of the trusted writers that have a retained backup."""
    keys = {point.writer for point in catalogue.points}
    return [writer.label for writer in repository.trust.writers if writer.revoked is None and writer.key in keys]


def _newest(catalogue: Catalogue, lineage: str) -> int:
    """Return the highest manifest sequence number in a backup chain (lineage), regardless of which host signed the manifest."""
    return max(
        (
            manifest.sequence
            for found in catalogue.lineages
            if found.id == lineage
            for manifest in (*found.manifests, *found.ignored)
        ),
        default=0,
    )
