"""Find replacements for a repository's lost signed metadata files (documents), and identify the backup manifests that
cannot be replaced.

A file with a valid signature is never replaced, because that could overwrite a correct file with a wrong one.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise

from backstay import errors
from backstay.blobs.interface import BlobStore, read_all
from backstay.blobs.wrappers.overlay import OverlayStore
from backstay.crypto.signatures import LARGEST_DOCUMENT, SignedDocument, read_document
from backstay.repository import object_names
from backstay.repository.damage_reports import stored_sha256
from backstay.repository.lineage.catalogue import (
    BROKEN,
    floor_of,
    is_authorized,
    listed_manifests,
    read_lineage,
    read_manifest,
)
from backstay.repository.lineage.commit import require_seen
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.losses import ManifestRange
from backstay.repository.notes.write_offs import written_off
from backstay.repository.repository import Repository

ROOT_DOCUMENTS = (object_names.DESCRIPTION, object_names.TRUST)

type SeenManifests = Mapping[str, tuple[int, str]]
"""Maps each backup lineage to the sequence number and SHA-256 of the newest manifest that this host has seen."""


def signed_document(store: BlobStore, name: str) -> SignedDocument | None:
    """Read a document and check that it has a valid signature from any key. Return None if it is missing or corrupt."""
    try:
        return read_document(read_all(store, name, limit_bytes=LARGEST_DOCUMENT), name)
    except (errors.BlobNotFound, errors.BlobTooLarge, *BROKEN):
        return None


def repository_id(store: BlobStore) -> str | None:
    """Return the repository ID from any of the repository's signed documents, or None if none can be read."""
    for prefix in (*ROOT_DOCUMENTS, object_names.MANIFESTS):
        for blob in reversed(store.list(prefix)):
            document = signed_document(store, blob.name)
            claimed = str(document.fields.get("repository")) if document is not None else ""
            if re.fullmatch(object_names.REPOSITORY, claimed):
                return claimed
    return None


def overlay_documents(view: OverlayStore, copies: Sequence[BlobStore], prefixes: Sequence[str], own_id: str) -> None:
    """Find intact copies of missing or corrupt signed metadata files, and make `view` read those copies instead. The
    stores in `copies` are searched for files under `prefixes`.

    A copy is used only if it has this repository's ID (`own_id`), because old object versions in a bucket may belong to
    an earlier repository.
    """
    for copy in copies:
        for blob in (blob for prefix in prefixes for blob in copy.list(prefix)):
            if signed_document(view, blob.name) is None and _belongs_to(copy, blob.name, own_id):
                view.sources[blob.name] = copy


def overlay_hidden_ends(repository: Repository, view: OverlayStore, versions: Sequence[BlobStore]) -> None:
    """Add to `view` any manifests that were deleted from the end of a manifest chain. These deletions leave no gap in
    the sequence numbers, so they are detected from old object versions.
    """
    ends = {lineage: sequences[-1] for lineage, sequences in listed_manifests(repository).items()}
    for store in versions:
        for blob in store.list(object_names.MANIFESTS):
            lineage, sequence = object_names.parse_manifest_name(blob.name) or ("", 0)
            if (
                sequence > ends.get(lineage, 0)
                and blob.name not in view.sources
                and _belongs_to(store, blob.name, repository.id)
            ):
                view.sources[blob.name] = store


def _belongs_to(store: BlobStore, name: str, own_id: str) -> bool:
    document = signed_document(store, name)
    return document is not None and document.fields.get("repository") == own_id


def overlay_manifests(
    repository: Repository, view: OverlayStore, copies: Sequence[BlobStore], seen: SeenManifests
) -> None:
    """Find lost backup manifests in the other repositories (`copies`) and make `view` read them from there.

    A lost manifest's hash may still be known from the following manifest or from this host's local state. In that case,
    the replacement must have the same hash.
    """
    for gap in lost_manifests(repository, seen):
        prefix = f"{object_names.MANIFESTS}{gap.lineage}/"
        offers = [(blob.name, copy) for copy in copies for blob in copy.list(prefix)]
        for name, copy in sorted(offers, key=lambda offer: offer[0], reverse=True):
            _, sequence = object_names.parse_manifest_name(name) or ("", 0)
            if not gap.first <= sequence <= gap.last or signed_document(view, name) is not None:
                continue
            recorded = _recorded_sha256(repository, gap.lineage, sequence, seen)
            if signed_document(copy, name) is not None and recorded in (None, stored_sha256(copy, name)):
                view.sources[name] = copy


def _recorded_sha256(repository: Repository, lineage: str, sequence: int, seen: SeenManifests) -> str | None:
    if (successor := _intact_manifest(repository, lineage, sequence + 1)) is not None:
        return successor.previous
    seen_sequence, sha256 = seen.get(lineage, (0, ""))
    return sha256 if seen_sequence == sequence else None


def lost_manifests(repository: Repository, seen: SeenManifests) -> tuple[ManifestRange, ...]:
    """Return the ranges of backup manifests that are missing, corrupt or replaced. Ranges that have already been
    recorded as permanently lost are omitted.

    Raise `RepositoryNewer` if the repository format is too new, or `RepositoryRolledBack` if a version of the
    repository's list of trusted keys is missing.
    """
    accepted = written_off(repository)
    listed = listed_manifests(repository)
    lost: list[ManifestRange] = []
    for lineage in sorted({*listed, *seen}):
        sequences = listed.get(lineage, [])
        missed = _missed_sequence(repository, lineage, seen)
        if missed or read_lineage(repository, lineage, sequences).damage is not None:
            gaps = list(_gaps(repository, lineage, sequences, last=max([missed, *sequences])))
            if missed and not any(gap.first <= missed <= gap.last for gap in gaps):
                gaps.append(ManifestRange(lineage, missed, missed))
            lost += [gap for gap in gaps if not accepted.has_manifests(*gap)]
    return tuple(lost)


def _missed_sequence(repository: Repository, lineage: str, seen: SeenManifests) -> int:
    """Check the newest manifest that this host has seen in `lineage` (a chain of backups). Return its sequence number
    if it is unexpectedly missing or changed, or 0 if it is intact, pruned or already recorded as lost.
    """
    try:
        if lineage in seen:
            require_seen(repository, lineage, *seen[lineage])
    except errors.RepositoryRolledBack, errors.ObjectDamaged:
        return seen[lineage][0]
    return 0


def _gaps(repository: Repository, lineage: str, sequences: Sequence[int], *, last: int) -> Iterator[ManifestRange]:
    intact = list(filter(None, (_intact_manifest(repository, lineage, sequence) for sequence in sequences)))
    if not intact:
        yield ManifestRange(lineage, 1, last)
        return
    trusted = [manifest for manifest in intact if is_authorized(repository, manifest)]
    floor = floor_of(trusted)
    has_floor = floor is not None and any(manifest.sha256 == floor.sha256 for manifest in intact)
    first = sequences[0] if has_floor else 1
    if first < intact[0].sequence:
        yield ManifestRange(lineage, first, intact[0].sequence - 1)
    for before, manifest in pairwise(intact):
        if before.sequence + 1 < manifest.sequence:
            yield ManifestRange(lineage, before.sequence + 1, manifest.sequence - 1)
        elif manifest.previous != before.sha256:
            yield ManifestRange(lineage, before.sequence, before.sequence)
    if intact[-1].sequence < last:
        yield ManifestRange(lineage, intact[-1].sequence + 1, last)


def _intact_manifest(repository: Repository, lineage: str, sequence: int) -> Manifest | None:
    try:
        return read_manifest(repository, lineage, sequence, None)
    except (errors.ObjectMissing, *BROKEN):
        # The signer may appear unknown only because the trust document that authorised its key is missing. If that
        # document is missing, raise an error instead of treating the backup as lost.
        name = object_names.manifest(lineage, sequence)
        document = signed_document(repository.store, name)
        if document is not None and isinstance(number := document.fields.get("trust"), int):
            repository.require_trust(number, name)
        return None
