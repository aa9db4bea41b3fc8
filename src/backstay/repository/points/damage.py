"""Determine which backups are affected by reported corruption.

The files to check are those that have been reported as corrupt or recorded as lost. These reports are not taken as
proof: the result depends on the actual content of the files.
"""

from collections.abc import Sequence
from functools import cache

from backstay import errors
from backstay.crypto.object_encryption import HEADER_SIZE, EpochId, ObjectClass, decode_header
from backstay.repository import object_names
from backstay.repository.lineage.manifest import Manifest, RunReference, SlotReference
from backstay.repository.lineage.references import Reference
from backstay.repository.repository import Repository
lazy from backstay.repository.lineage.point_states import as_stored
lazy from backstay.repository.notes.write_offs import written_off

ESSENTIAL = (ObjectClass.BASE, ObjectClass.STATE, ObjectClass.MERGED, ObjectClass.ENTRIES)
"""The classes of data files that every restore needs. If one of these files is lost, the backup cannot be restored at all."""
OPTIONAL = (ObjectClass.LOG, ObjectClass.COMPANIONS)
"""The classes of data files that are not required to restore etcd's data."""
_NO_HASH = "0" * 64


def epoch_of_run(repository: Repository, run: RunReference) -> EpochId | None:
    """Return the key epoch with which a data file is encrypted, or None if its header cannot be read."""
    try:
        return decode_header(b"".join(repository.store.get(run.name, length=HEADER_SIZE)), run.name).epoch
    except errors.BlobNotFound, errors.ObjectDamaged, errors.RepositoryNewer:
        return None


def expected_sha256(repository: Repository, file: Reference) -> str:
    """Return the file's SHA-256 from the manifest or, if a repair has replaced this key slot, the hash of the replacement."""
    return written_off(repository).slots.get(file.name, file.sha256) if isinstance(file, SlotReference) else file.sha256


def needed_slots(repository: Repository, point: Manifest) -> list[SlotReference]:
    """Return the key slots that a backup requires. A key slot is a copy of a data key that is encrypted for one
    recipient.

    A slot is required if it belongs to a current recipient and its hash has been recorded, either in the manifest or in
    a later signed record. Slots that are not in the manifest are returned with a placeholder size and hash, so use
    `expected_sha256` to get the real hash.
    """
    listed = {slot.name: slot for slot in point.slots}
    needed = []
    for epoch in dict.fromkeys(filter(None, map(object_names.slot_epoch, listed))):
        for recipient in repository.trust.recipients:
            name = object_names.slot(epoch, recipient.id, recipient.type)
            if name in listed:
                needed.append(listed[name])
            elif name in written_off(repository).slots:
                needed.append(SlotReference(name, 0, _NO_HASH))
    return needed


def is_accepted_loss(repository: Repository, file: Reference) -> bool:
    """Check whether `file` has been acknowledged as lost and its backups can still be restored without it."""
    return isinstance(file, RunReference) and file.kind in OPTIONAL and file.name in written_off(repository).files


def damaged_points(repository: Repository, points: Sequence[Manifest]) -> list[Manifest]:
    """Return the backups that contain a file that was reported as corrupt and is still corrupt. Optional files that
    have been written off as lost are ignored.
    """
    reports = repository.damage_reports.read()

    @cache
    def is_damaged(file: Reference) -> bool:
        if file.name not in reports or is_accepted_loss(repository, file):
            return False
        return repository.damage_reports.is_damaged(file.name, expected_sha256(repository, file), reports[file.name])

    return [point for point in _as_read(repository, points) if any(map(is_damaged, point.objects))] if reports else []


def lost_points(repository: Repository, points: Sequence[Manifest]) -> frozenset[str]:
    """Return the IDs of the backups that were written off as lost and are confirmed to be unrestorable."""
    names = written_off(repository).files if points else frozenset()
    if not names:
        return frozenset()
    reports = repository.damage_reports
    slots = {slot.name: expected_sha256(repository, slot) for point in points for slot in point.slots}

    @cache
    def is_lost(run: RunReference) -> bool:
        if run.name not in names:
            return False
        if reports.is_damaged(run.name, run.sha256):
            return True
        if not repository.is_sealed:
            return False
        stored = repository.store.list(f"{object_names.KEYS}{epoch_of_run(repository, run)}/")
        return all(blob.name in slots and reports.is_damaged(blob.name, slots[blob.name]) for blob in stored)

    return frozenset(point.id for point in _as_read(repository, points) if any(map(is_lost, point.of_kind(*ESSENTIAL))))


def _as_read(repository: Repository, points: Sequence[Manifest]) -> Sequence[Manifest]:
    """Return the backups with the data files that a restore would actually read."""
    if not any(point.replaced or point.may_lack_history or point.fallback for point in points):
        return points
    sizes = {blob.name: blob.size for blob in repository.store.list(object_names.RUNS)}
    return [as_stored(point, sizes) for point in points]
