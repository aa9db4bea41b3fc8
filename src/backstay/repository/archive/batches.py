"""Reads and writes archive batches: data files of class `log` that each contain a few seconds of key-value records. The
archiver writes one every few seconds.

The first batch starts at the revision of the backup that it follows. Each later batch starts where the previous one
ends, and its `before` field is the SHA-256 in the previous batch's name. Batches are not listed in any manifest, so
they are authenticated by their signed metadata (`Notes`). `open_batch` verifies the metadata, and `require_content`
verifies the records.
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
"""The read window per archive batch, kept small because a restore reads a whole day's batches at the same time."""


class Batch(NamedTuple):
    """An open archive batch. `sha256` is the hash in its name, which the next batch refers to."""

    reader: RunReader
    notes: Notes

    @property
    def sha256(self) -> str:
        """The SHA-256 in the batch's name, as 64 hex digits."""
        return object_names.run_sha256(self.reader.name)


class Sealing(NamedTuple):
    """The keys that encrypt and sign a host's data files. `epoch` is None for an unencrypted repository."""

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
    """Open the archive batch `name` in `repository`, reading from `store` if given. `is_named` indicates whether a
    manifest lists this file.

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

    Each batch's signed metadata contains the SHA-256 of the previous file, so only the last batch has to be decoded.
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
