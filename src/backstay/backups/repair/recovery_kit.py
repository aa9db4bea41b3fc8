"""Open a repository whose oldest files have been deleted, for example by a bucket lifecycle rule.

The root key is taken from the recovery kit instead of `backstay.json`. The repository is verified as far as possible,
and `Repository.unchecked` lists the checks that had to be skipped.

It is still an error if the *newest* backup manifest or list of trusted keys is found to be missing while older ones
remain. That case cannot be distinguished from a rollback of the repository.
"""

from collections.abc import Sequence
from contextlib import suppress

from backstay import errors
from backstay.backups.create.host_state import WriterState
from backstay.backups.repair.documents import ROOT_DOCUMENTS, lost_manifests, overlay_documents, signed_document
from backstay.blobs.interface import BlobStore, read_all
from backstay.blobs.wrappers.overlay import OverlayStore
from backstay.crypto.key_services import KeyServices
from backstay.crypto.key_slots import SlotIdentity
from backstay.crypto.signatures import LARGEST_DOCUMENT
from backstay.repository import object_names
from backstay.repository.description import Description, Encryption, decode_description
from backstay.repository.lineage.catalogue import BROKEN, listed_manifests
from backstay.repository.lineage.manifest import Manifest, decode_manifest
from backstay.repository.losses import Losses, ManifestRange
from backstay.repository.notes.write_offs import written_off
from backstay.repository.repository import Repository, sha256_text
from backstay.repository.trust.documents import Trust, TrustedWriter, decode_trust, require_description


def open_remains(
    store: BlobStore, repository_id: str, roots: Sequence[str], identities: Sequence[SlotIdentity], state: WriterState
) -> Repository:
    """Open a partially deleted repository read-only. `roots` contains the public root keys from the supplied recovery
    kits.

    A kit from another repository normally causes `SignatureWrong` or `SigningKeyInvalid`. May also raise the errors of
    `open_repository` and `require_seen`.
    """
    view = OverlayStore(store)
    overlay_documents(view, list(filter(None, [state.root_documents()])), ROOT_DOCUMENTS, repository_id)
    unchecked = [f"`{name}` is missing, so this host's local copy was used" for name in view.sources]
    trust = _newest_trust(view, repository_id, tuple(roots))
    if trust is None:
        trust = _assumed_trust(view, repository_id)
        keys = ", ".join(writer.key[:16] for writer in trust.writers)
        unchecked.append(
            "the list of trusted hosts is missing, so the origin of the backups could NOT be verified. A revoked "
            f"host, or anyone with write access to the storage, could have forged the backups (signing keys: {keys})"
        )
    description = _description(view, repository_id, tuple(roots), trust, is_sealed=bool(identities))
    repository = Repository(view, description, trust, identities, KeyServices({}))
    state.require_same_trust(repository)
    seen = {lineage: (sequence, sha256) for lineage, sequence, sha256 in state.seen_manifests()}
    gaps = _older_gaps(repository, lost_manifests(repository, seen))
    repository.losses = written_off(repository) | Losses(manifests=gaps)
    state.require_seen(repository)
    unchecked += [f"`{gap}` is missing from the signed list of backups" for gap in gaps]
    unchecked.append(
        "files in this repository were deleted or corrupted, possibly by a bucket lifecycle rule. As a result, "
        "backstay cannot determine whether any newer backups or key revocations have been lost"
    )
    repository.unchecked = tuple(unchecked)
    return repository


def _older_gaps(repository: Repository, gaps: Sequence[ManifestRange]) -> tuple[ManifestRange, ...]:
    """Return the ranges of missing manifests that are directly followed by a manifest that still exists."""
    listed = listed_manifests(repository)
    return tuple(gap for gap in gaps if gap.last + 1 in listed.get(gap.lineage, ()))


def _description(
    store: BlobStore, repository_id: str, roots: tuple[str, ...], trust: Trust, *, is_sealed: bool
) -> Description:
    if signed_document(store, object_names.DESCRIPTION) is None:
        # Assume that the repository is encrypted if the user supplied a private key. Otherwise, unencrypted backups
        # would be accepted, and an attacker could forge them without even knowing a recipient's public key.
        return Description(
            repository=repository_id,
            created=trust.time,
            encryption=Encryption.SEALED if is_sealed or trust.recipients else Encryption.PLAINTEXT,
            single_writer=False,
            root=roots,
        )
    data = read_all(store, object_names.DESCRIPTION, limit_bytes=LARGEST_DOCUMENT)
    description = decode_description(data)
    require_description(trust, data)
    if set(roots).isdisjoint((*description.root, trust.root)):
        raise errors.SigningKeyInvalid(
            "the recovery kit belongs to a different repository",
            where=store.location,
            next_step="specify this repository's recovery kit with --identity FILE",
        )
    return description


def _newest_trust(store: BlobStore, repository_id: str, roots: tuple[str, ...]) -> Trust | None:
    """Return the latest version of the repository's list of trusted keys (its trust document). Each version is
    self-contained, so earlier ones are not needed.

    Return None if no version exists, or if only the first version exists and it is corrupt.
    """
    number = max((object_names.trust_number(blob.name) or 0 for blob in store.list(object_names.TRUST)), default=0)
    if not number:
        return None
    name = object_names.trust(number)
    document = signed_document(store, name)
    if document is None and number == 1:
        return None
    previous = str(document.fields.get("previous")) if document is not None else ""
    data = read_all(store, name, limit_bytes=LARGEST_DOCUMENT)
    if document is not None and document.fields.get("root") in roots:
        # A document that introduces a new root key is signed by the old key. `decode_trust` also checks the new key's
        # signature.
        trust = decode_trust(data, number, repository_id, (document.key,), previous)
        if trust.root in roots:
            return trust
    return decode_trust(data, number, repository_id, roots, previous)


def _assumed_trust(store: BlobStore, repository_id: str) -> Trust:
    """Build a substitute for the repository's list of trusted keys (its trust document). The substitute trusts every
    key that has signed a backup manifest.
    """
    manifests: list[Manifest] = []
    for blob in store.list(object_names.MANIFESTS):
        if (position := object_names.parse_manifest_name(blob.name)) is not None:
            with suppress(errors.BlobNotFound, errors.BlobTooLarge, *BROKEN):
                data = read_all(store, blob.name, limit_bytes=LARGEST_DOCUMENT)
                manifests.append(decode_manifest(data, *position, repository_id, sha256_text(data)))
    if not manifests:
        raise errors.PointNotFound("no backups remain at this location", where=store.location)
    keys = sorted({manifest.writer for manifest in manifests})
    return Trust(
        number=max(manifest.trust for manifest in manifests),
        time=min(manifest.time for manifest in manifests),
        writers=tuple(TrustedWriter(key=key, label=f"unknown key {key[:16]}") for key in keys),
        recipients=(),
    )
