"""Changes the trusted writers and recipients of a repository, by a new trust document that the root key signs.

    put_trust           replaces recipients, writers or the root key, or switches the format
    plan_revocation     revokes a writer, and lists the points that no longer count
    with_maintainers    selects the writers that may maintain; all other writers may only back up

Backups are not changed. After a new trust document, writers begin a new epoch, so a removed recipient cannot open later backups.
`rewrap` updates the key slots of earlier epochs.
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
    """Store the next trust document with the given writers, recipients and root key. Open the repository again afterwards.

    The document has the newest format, so it also upgrades a format 1 repository.

    Raises `SigningKeyInvalid` if `root` is not the root key, `RecipientsTooFew`, `Usage` for a new label that is not valid,
    and `CommitLost` when somebody else changed the trust meanwhile.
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
    """Raise `SigningKeyInvalid` unless `root` may change whom the repository trusts."""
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
    """The revoked writer, and its points that no longer count, oldest first."""

    writer: TrustedWriter
    ignored: tuple[Manifest, ...]


def plan_revocation(catalogue: Catalogue, writer: TrustedWriter, since: Mapping[str, int]) -> Revocation:
    """Plan the revocation of `writer`. `since` maps a lineage to the first sequence that no longer counts.

    In all other lineages, existing points stay valid and later points are ignored. A second revocation can only ignore more points.
    Raises `PointNotFound` for a lineage that does not exist.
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
    """Copy `writers` with new roles: only writers with `keys` may maintain from now on. All earlier maintenance stays valid."""
    so_far = {lineage.id: lineage.last + 1 for lineage in catalogue.lineages}

    def role(writer: TrustedWriter) -> Mapping[str, int] | None:
        if writer.key in keys:
            return None
        # Test for None, because an empty mapping also restricts the writer: it means that none of the writer's maintenance counts.
        return so_far if writer.only_backs_up is None else writer.only_backs_up

    return tuple(replace(writer, only_backs_up=role(writer)) for writer in writers)


def hosts_with_backups(repository: Repository, catalogue: Catalogue) -> list[str]:
    """The labels of the trusted writers that have made a backup. A label is normally the name of the host."""
    keys = {point.writer for point in catalogue.points}
    return [writer.label for writer in repository.trust.writers if writer.revoked is None and writer.key in keys]


def _newest(catalogue: Catalogue, lineage: str) -> int:
    """The highest sequence of a lineage, whoever signed it."""
    return max(
        (
            manifest.sequence
            for found in catalogue.lineages
            if found.id == lineage
            for manifest in (*found.manifests, *found.ignored)
        ),
        default=0,
    )
