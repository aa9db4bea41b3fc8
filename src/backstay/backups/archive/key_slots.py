"""Keeps the key slots of the spool's batches in the repository. Without its slots, nobody can open a batch.

The spool has a copy of each slot, because a backup of the same day records the SHA-256 of the slot, and a new slot for the same
key would have other bytes.
"""

from __future__ import annotations

from backstay.backups.archive.spool import Spool
from backstay.backups.archive.storage_requests import size_in, store_again
from backstay.blobs.interface import read_all
from backstay.crypto.object_encryption import EpochId
from backstay.crypto.signatures import LARGEST_DOCUMENT
from backstay.repository import object_names
from backstay.repository.lineage.commit import put_slots
from backstay.repository.repository import Repository


def create_slots(repository: Repository, spool: Spool, epoch: EpochId) -> None:
    """Create the slots of `epoch` that the repository never had, and keep a copy of each."""
    key = spool.key_of(epoch, str(epoch))
    for slot in put_slots(repository, key) if key is not None else ():
        if size_in(spool.store, slot.name) is None:
            spool.store.put(slot.name, repository.fetch(slot.name))


def restore_slots(repository: Repository, spool: Spool, epoch: EpochId) -> int:
    """Store each slot of `epoch` again that the storage has lost or cut short. Returns how many there were.

    The slots of removed recipients are left alone. Raises the errors of the storage.
    """
    count = 0
    for recipient in repository.trust.recipients:
        name = object_names.slot(epoch, recipient.id, recipient.type)
        size = size_in(spool.store, name)
        if size is None or (stored := size_in(repository.store, name)) == size:
            continue
        own = read_all(spool.store, name, limit_bytes=LARGEST_DOCUMENT)
        # A slot with other content was written by a backup or by `recipient rewrap`.
        if stored is None or (stored < size and own.startswith(repository.fetch(name))):
            store_again(repository.store, name, own, size, replaces=stored is not None)
            count += 1
    return count
