"""Keeps the key slots of the spool's batches in the repository. Without its slots, nobody can open a batch.

The spool has a copy of each slot, because a backup of the same day records the SHA-256 of the slot, and a new slot for the same
key would have other bytes.
"""

from backstay.backups.archive.spool import Spool
from backstay.backups.archive.storage_requests import size_in, sizes_in, store_again
from backstay.blobs.interface import read_all
from backstay.crypto.object_encryption import EpochId
from backstay.crypto.signatures import LARGEST_DOCUMENT
from backstay.repository import object_names
from backstay.repository.lineage.commit import put_slots
from backstay.repository.repository import Repository


def create_slots(repository: Repository, spool: Spool, epoch: EpochId) -> None:
    """Create the slots of `epoch` that the repository never had, and keep a copy of each."""
    if all(size_in(spool.store, name) is not None for name in _slot_names(repository, epoch)):
        return
    key = spool.key_of(epoch, str(epoch))
    for slot in put_slots(repository, key) if key is not None else ():
        if size_in(spool.store, slot.name) is None:
            spool.store.put(slot.name, repository.fetch(slot.name))


def restore_slots(repository: Repository, spool: Spool, epoch: EpochId) -> int:
    """Store each slot of `epoch` again that the storage has lost or cut short. Returns how many there were.

    The slots of removed recipients are left alone. Raises the errors of the storage.
    """
    copies = sizes_in(spool.store, _slot_names(repository, epoch))
    listed = sizes_in(repository.store, copies)
    count = 0
    for name, size in copies.items():
        if (
            listed.get(name) == size or (stored := size_in(repository.store, name)) == size
        ):  # a listing may be out of date
            continue
        own = read_all(spool.store, name, limit_bytes=LARGEST_DOCUMENT)
        # A slot with other content was written by a backup or by `recipient rewrap`.
        if stored is None or (stored < size and own.startswith(repository.fetch(name))):
            store_again(repository.store, name, own, size, replaces=stored is not None)
            count += 1
    return count


def _slot_names(repository: Repository, epoch: EpochId) -> list[str]:
    return [object_names.slot(epoch, recipient.id, recipient.type) for recipient in repository.trust.recipients]
