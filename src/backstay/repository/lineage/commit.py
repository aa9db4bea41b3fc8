"""Commit a backup or maintenance step by creating a manifest with the next free sequence number in its lineage (chain
of manifests).

Concurrent writers do not need a lock. If the new manifest's name is already taken, the writer reads the existing
manifest:

* If the two are identical, the commit succeeded and only the storage's response was lost.
* Otherwise, the writer processes the other manifest and retries with the next number.

Every commit therefore takes all earlier commits into account. Pruning deletes a backup's files only after a commit
lists them.

A manifest that a writer has seen before must still exist, unless it is below the pruning floor or was written off as
lost. If it has disappeared for any other reason, the repository has been rolled back.
"""

import hashlib
from collections.abc import Callable
from dataclasses import replace

from backstay import errors
from backstay.blobs.interface import BlobStore, Content
from backstay.crypto.object_encryption import EpochKey
from backstay.crypto.signatures import SigningKey
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import (
    BROKEN,
    floor_of,
    head_number,
    is_authorized,
    read_catalogue,
    read_manifest,
)
from backstay.repository.lineage.manifest import Manifest, RunReference, SlotReference, encode_manifest
from backstay.repository.repository import Repository, sha256_text
lazy from backstay.repository.notes.write_offs import written_off

ATTEMPTS = 20


class OvertakenError(Exception):
    """Raised when a concurrent commit has invalidated a pending commit, which must then be prepared again."""


def put_slots(repository: Repository, epoch: EpochKey) -> tuple[SlotReference, ...]:
    """Store an encrypted copy (a key slot) of the data key `epoch` for each trusted recipient that does not have one
    yet. Return the slots of the trusted recipients.

    If a key management service fails, its slot is skipped so that the backup can still succeed. `backup` prints a
    warning, and a later backup with the same data key creates the slot. The service's error is raised only if no
    trusted recipient would have a slot.

    The recipients' keys may be rotated, and the old keys discarded, while a long command is running. The recipients are
    therefore read again after the slots are stored, and the process is repeated if they have changed. A rotation that
    happens later finds this data key and adds its own slots.
    """
    repository.refresh_trust()
    while True:
        trust = repository.trust
        slots = _put_slots_of_trust(repository, epoch)
        repository.refresh_trust()
        if repository.trust.recipients == trust.recipients:
            return slots


def _put_slots_of_trust(repository: Repository, epoch: EpochKey) -> tuple[SlotReference, ...]:
    there = {blob.name for blob in repository.store.list(f"{object_names.KEYS}{epoch.id}/")}
    found = []
    failure: errors.BackstayError | None = None
    for recipient in repository.trust.recipients:
        name = object_names.slot(epoch.id, recipient.id, recipient.type)
        if name in there:
            slot = repository.fetch(name)
        else:
            try:
                slot = repository.wrap(epoch, recipient)
            except (errors.KeyServiceFailed, errors.KeyServiceDenied) as problem:
                failure = problem
                continue
            if not put_once(repository.store, name, slot):
                slot = repository.fetch(name)  # Another process on this host created the slot concurrently.
        found.append(SlotReference(name, len(slot), hashlib.sha256(slot).hexdigest()))
    if failure is not None and not found:
        raise failure
    return tuple(found)


def put_once(store: BlobStore, name: str, data: bytes) -> bool:
    """Create the object `name`. Return False if it already exists with different content; identical content is treated
    as success.
    """
    try:
        store.put(name, data)
    except errors.BlobExists:
        return b"".join(store.get(name, length=len(data) + 1)) == data
    return True


def put_run(store: BlobStore, name: str, content: Content, size: int) -> None:
    """Upload a data file of `size` bytes.

    Some storage backends do not support create-only writes for large objects and may overwrite an existing data file.
    This is harmless because the file name contains the SHA-256 of the content, so the content is identical.
    """
    limit = store.features().create_limit_bytes
    store.put(name, content, create_only=limit is None or size <= limit)


def require_runs(store: BlobStore, runs: tuple[RunReference, ...]) -> None:
    """Check that each data file exists in storage and has the expected size. Raises `ObjectMissing` or `ObjectDamaged`."""
    for run in runs:
        try:
            size = store.stat(run.name).size
        except errors.BlobNotFound as problem:
            raise errors.ObjectMissing(
                f"`{run.name}` was written by backstay but is now missing from storage", where=store.location
            ) from problem
        if size != run.size:
            raise errors.ObjectDamaged(f"`{run.name}` is {size} bytes, expected {run.size}", where=store.location)


def require_seen(repository: Repository, lineage: str, sequence: int, sha256: str) -> bool:
    """Check that a manifest that this host has previously read is still in the repository and unchanged.

    Return False if it was pruned or recorded as lost (written off). Raise `RepositoryRolledBack` if it is missing or
    modified for any other reason.
    """
    name = object_names.manifest(lineage, sequence)
    try:
        found = sha256_text(repository.fetch(name))
    except errors.ObjectMissing:
        found = ""
    if found == sha256:
        return True
    if written_off(repository).has_manifest(lineage, sequence):
        return False
    if not found and _is_below_floor(repository, lineage, sequence):
        return False
    raise errors.RepositoryRolledBack(
        f"`{name}` was modified after this host read it" if found else f"`{name}` was deleted after this host read it",
        where=repository.store.location,
    )


def _is_below_floor(repository: Repository, lineage: str, sequence: int) -> bool:
    for candidate in read_catalogue(repository).lineages:
        if candidate.id == lineage:
            floor = floor_of(candidate.manifests)
            return candidate.damage is None and floor is not None and floor.sequence > sequence
    return False


def read_following(repository: Repository, lineage: str, since: int) -> tuple[Manifest, ...]:
    """Return the manifests after sequence number `since`, excluding those that their writer was not authorised to sign.

    Raises `OvertakenError` if a manifest was pruned or is unreadable, and `RepositoryNewer` if it requires a newer
    release.
    """
    read = (
        _read_or_overtaken(repository, lineage, sequence)
        for sequence in range(since + 1, head_number(repository, lineage, since) + 1)
    )
    return tuple(manifest for manifest in read if is_authorized(repository, manifest))


def commit(
    repository: Repository,
    draft: Manifest,
    key: SigningKey,
    *,
    since: int,
    meanwhile: Callable[[Manifest], None],
) -> Manifest:
    """Append the manifest `draft` to its backup chain (lineage), using the next free sequence number.

    `since` is the highest sequence number that the caller has read. Any authorised manifests committed after it are
    passed to the `meanwhile` callback, which raises `OvertakenError` if one of them invalidates the draft.

    `OvertakenError` is also raised if the number was free only because its earlier manifest had been pruned.
    `CommitLost` is raised if every attempt conflicts with another commit.
    """
    taken = 0
    for _ in range(ATTEMPTS):
        number = max(head_number(repository, draft.lineage, since), taken, since)
        previous = ""
        for sequence in range(since + 1, number + 1):
            manifest = _read_or_overtaken(repository, draft.lineage, sequence)
            previous = manifest.sha256
            if is_authorized(repository, manifest):
                meanwhile(manifest)
        if not previous and number:
            previous = sha256_text(repository.fetch(object_names.manifest(draft.lineage, number)))
        since = number
        manifest = replace(draft, sequence=number + 1, previous=previous, writer=key.public)
        data = encode_manifest(manifest, repository.id, key)
        if put_once(repository.store, manifest.where, data):
            manifest = replace(manifest, sha256=sha256_text(data))
            _require_followed(repository, manifest)
            return manifest
        taken = number + 1
    raise errors.CommitLost(
        f"no changes were made: all {ATTEMPTS} attempts conflicted with another host that was modifying the repository",
        where=f"{object_names.MANIFESTS}{draft.lineage}",
    )


def _read_or_overtaken(repository: Repository, lineage: str, sequence: int) -> Manifest:
    try:
        return read_manifest(repository, lineage, sequence, None)
    except errors.ObjectMissing as problem:
        raise OvertakenError(f"entry {sequence} is missing from the chain of backups") from problem
    except BROKEN as problem:
        # Anyone with write access to the storage can upload a corrupt manifest, which must not prevent further backups.
        raise OvertakenError(str(problem)) from problem


def _require_followed(repository: Repository, manifest: Manifest) -> None:
    """Check that a newly stored manifest is really part of the chain. Raise `OvertakenError` if later manifests exist
    and the next one does not link to `manifest`.

    This can happen if a writer is suspended between reading the latest sequence number and creating its manifest.
    Meanwhile, another writer uses that number, and pruning later deletes that writer's manifest. The first writer can
    then create its file, but readers ignore it because its number is in the pruned part of the chain.
    """
    if head_number(repository, manifest.lineage, manifest.sequence) <= manifest.sequence:
        return
    following = _read_or_overtaken(repository, manifest.lineage, manifest.sequence + 1)
    if following.previous != manifest.sha256:
        raise OvertakenError(
            f"repository maintenance has deleted entry {manifest.sequence} from the signed chain of backups"
        )
