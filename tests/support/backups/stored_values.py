"""Searches a repository's files for a value, as anyone with the private key and access to the storage could."""

from pathlib import Path

from backstay.blobs.interface import BlobStore
from backstay.crypto.key_slots import read_identities
from backstay.crypto.object_encryption import ObjectClass
from backstay.repository.repository import open_repository
from backstay.repository.run.reader import RunReader

WITH_RECORDS = (ObjectClass.BASE, ObjectClass.STATE, ObjectClass.HISTORY, ObjectClass.MERGED, ObjectClass.LOG)


def files_with(value: bytes, store: BlobStore, key: Path) -> set[str]:
    """Return the names of the data files that contain `value`, including files that no backup references."""
    repository = open_repository(store, read_identities(key.read_text(), str(key)))
    kinds = {kind.label: kind for kind in WITH_RECORDS}
    found = set()
    for blob in store.list("runs/"):
        if (kind := kinds.get(blob.name.split("/")[2])) is not None:
            reader = RunReader(store, blob.name, blob.size, kind, repository=repository.id, keys=repository.key_of)
            if any(value in record.value for record in reader.records()):
                found.add(blob.name)
    return found
