"""Commits a backup or a maintenance step: creates a manifest under the next free number of its lineage.

Two writers of one lineage need no lock. If the name of a new manifest is taken, the writer reads the existing manifest. If both
are equal, only the answer of the storage was lost, and the commit has succeeded. Otherwise the writer takes the other manifest
into account and tries the next number. So each commit takes all earlier ones into account. A sweep deletes only after its commit.
Manifests that a writer has seen before must still exist, or be below the floor of a sweep; else the repository was rolled back.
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
    """Another commit has changed what the new commit depends on. Prepare the new commit again."""


def put_slots(repository: Repository, epoch: EpochKey) -> tuple[SlotReference, ...]:
    """Create the missing slots of this epoch, and return all of them.

    If a key service does not answer, its slot is left out, so that the backup does not fail. `backup` warns, and a later
    backup of the same epoch creates the slot. The error of the service is raised only if the epoch would have no slot at all.

    The keys may be replaced while a long command works, and the old ones thrown away. So the slots are those of the recipients
    that are trusted after the last one is stored. A later replacement finds the epoch, and adds its own.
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
                slot = repository.fetch(name)  # another process of this host created it in the meantime
        found.append(SlotReference(name, len(slot), hashlib.sha256(slot).hexdigest()))
    if failure is not None and not found:
        raise failure
    return tuple(found)


def put_once(store: BlobStore, name: str, data: bytes) -> bool:
    """Create `name`. Returns False if it exists with other content; the same content counts as success."""
    try:
        store.put(name, data)
    except errors.BlobExists:
        return b"".join(store.get(name, length=len(data) + 1)) == data
    return True


def put_run(store: BlobStore, name: str, content: Content, size: int) -> None:
    """Put a run of `size` bytes.

    Some storages cannot refuse to replace a large object. Such a storage may replace an existing run, which does no harm: the name
    of a run contains its SHA-256, so the old and the new content are the same.
    """
    limit = store.features().create_limit_bytes
    store.put(name, content, create_only=limit is None or size <= limit)


def require_runs(store: BlobStore, runs: tuple[RunReference, ...]) -> None:
    """Check the size of each run in the storage. Raises `ObjectMissing`, `ObjectDamaged`."""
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
    """Raise `RepositoryRolledBack` if a manifest that this host has seen is missing or different.

    Returns False if it is missing because a sweep has removed it, or if it was written off.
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
    """The manifests after number `since`, without those of revoked writers.

    Raises `RepositoryNewer`, and `OvertakenError` if a manifest was removed by a sweep or cannot be read.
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
    """Create `draft` under the next free number of its lineage.

    `since` is the newest number that the caller has read. `meanwhile` is called with every later manifest, and raises
    `OvertakenError` if the draft is no longer right. Raises `CommitLost`, and `OvertakenError` if the number was free only because
    a sweep had removed its manifest.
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
        # Anybody who can write to the storage can put a broken manifest there, and that must not stop backups.
        raise OvertakenError(str(problem)) from problem


def _require_followed(repository: Repository, manifest: Manifest) -> None:
    """Raise `OvertakenError` unless the manifest with the next number continues `manifest`.

    A writer may pause between reading the newest number and creating its manifest. Meanwhile others can use the number, and a sweep
    can remove their manifest. Then the name is free again, but a manifest below the floor is ignored.
    """
    if head_number(repository, manifest.lineage, manifest.sequence) <= manifest.sequence:
        return
    following = _read_or_overtaken(repository, manifest.lineage, manifest.sequence + 1)
    if following.previous != manifest.sha256:
        raise OvertakenError(
            f"repository maintenance has deleted entry {manifest.sequence} from the signed chain of backups"
        )
