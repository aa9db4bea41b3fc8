"""Reads and writes the batches of the change archive. A batch is a data file of class `log` that contains key-value
records, and the archiver normally writes one every few seconds.

Batches form a chain. The first batch starts at the revision of the backup that it follows. Each later batch starts
where the previous one ends, and links to it by storing the SHA-256 from the previous batch's name in its `before`
field.

A new batch is not listed in any manifest, so each has its own signed metadata (`Notes`) to authenticate it.
`open_batch` verifies the metadata, and `require_content` verifies the records.
"""

import hashlib
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.blobs.interface import BlobStore
from backstay.crypto.object_encryption import EpochKey, ObjectClass, damaged
from backstay.crypto.signatures import SigningKey
from backstay.repository import object_names
from backstay.repository.archive.notes import Notes, decode_notes, encode_notes
from backstay.repository.records import StoredRecord
from backstay.repository.repository import Repository
from backstay.repository.run.reader import Keys, RunReader
lazy from backstay.blobs.wrappers.prefetch import ahead
lazy from backstay.repository.run.writer import RunFacts, WrittenRun, write_log

_WINDOW_BYTES = 256 << 10
"""The number of bytes to read from an archive batch at a time. It is small because a restore reads a whole day's
batches simultaneously.
"""


class Batch(NamedTuple):
    """An open batch (one file of the change archive). `sha256` is the hash in its file name. The next batch uses this
    hash to refer to it.
    """

    reader: RunReader
    notes: Notes

    @property
    def sha256(self) -> str:
        """The SHA-256 in the batch's name, as 64 hex digits."""
        return object_names.run_sha256(self.reader.name)


class Sealing(NamedTuple):
    """The keys with which a host encrypts and signs its data files. `epoch` is the encryption key, or None if the
    repository is unencrypted.
    """

    repository: str
    epoch: EpochKey | None
    key: SigningKey


def write_batch(
    records: Sequence[StoredRecord], notes: Notes, sealing: Sealing, *, salt: bytes, spill: Path
) -> WrittenRun:
    """Write an archive batch containing `records`, which must be sorted by key. The `content` field of `notes` is
    computed here, and so is its `records` field if it is not set.
    """
    notes = replace(notes, records=notes.records or len(records))
    return write_log(
        records,
        lambda content: encode_notes(replace(notes, content=content), sealing.repository, sealing.key),
        RunFacts(ObjectClass.LOG, notes.lineage, notes.start, notes.end, before=notes.before),
        repository=sealing.repository,
        epoch=sealing.epoch,
        salt=salt,
        spill=spill,
    )


def open_batch(
    repository: Repository,
    name: str,
    size: int,
    *,
    store: BlobStore | None = None,
    keys: Keys | None = None,
    is_named: bool = False,
) -> Batch:
    """Open the archive batch `name` in `repository`, reading from `store` if given. Set `is_named` if a backup manifest
    lists this file, in which case the manifest's signature authenticates it.

    Raises `SignatureWrong`, `ObjectMissing`, `ObjectDamaged` or `KeyUnavailable`.
    """
    reader = RunReader(
        store or repository.store,
        name,
        size,
        ObjectClass.LOG,
        repository=repository.id,
        keys=keys or repository.key_of,
        window=_WINDOW_BYTES,
    )
    notes = decode_notes(reader.notes(), repository, name, is_named=is_named)
    footer = reader.footer
    if (notes.lineage, notes.start, notes.end, notes.before) != (
        footer.lineage,
        footer.start,
        footer.end,
        footer.before,
    ):
        raise damaged(name, "its metadata belongs to a different data file")
    if name.split("/")[1] != notes.lineage:
        raise errors.ChainBroken(
            f"`{name}` belongs in a different directory of the repository and has been moved or copied here",
            where=name,
        )
    return Batch(reader, notes)


def require_chain_content(chain: Sequence[Batch], reads_at_once: int) -> None:
    """Verify the records of consecutive archive batches. Raises `ObjectDamaged` on a mismatch.

    Only the last batch has to be decoded. The others are verified by their SHA-256, because each hash is included in
    the signed metadata of the next batch.
    """
    for call in ahead((batch.reader.authenticate for batch in chain[:-1]), reads_at_once):
        call()
    if chain:
        require_content(chain[-1])


def require_content(batch: Batch) -> None:
    """Verify the batch's records against its signed hash. Raises `ObjectDamaged` on a mismatch."""
    digest = hashlib.sha256()
    for content, _ in batch.reader.frames():
        digest.update(content)
    if digest.hexdigest() != batch.notes.content:
        raise damaged(batch.reader.name, "its records do not match the signed hash")
