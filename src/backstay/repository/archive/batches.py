"""Batches: runs of class `log` with the records of some seconds. The follower writes one every few seconds.

The first batch begins at the revision of the backup that it follows. Every other batch begins where the previous batch ends, and
its field `before` is the SHA-256 in the name of the previous batch. No manifest names a batch, so a batch is trusted because of its
signed notes. `open_batch` checks the notes, and `require_content` checks the records.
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
"""A restore reads all batches of a day side by side."""


class Batch(NamedTuple):
    """An opened batch. `sha256` is the hash in its name; the next batch refers to it."""

    reader: RunReader
    notes: Notes

    @property
    def sha256(self) -> str:
        """64 hex digits."""
        return object_names.run_sha256(self.reader.name)


class Sealing(NamedTuple):
    """The keys that seal and sign the runs of a host. `epoch` is None for a plaintext repository."""

    repository: str
    epoch: EpochKey | None
    key: SigningKey


def write_batch(
    records: Sequence[StoredRecord], notes: Notes, sealing: Sealing, *, salt: bytes, spill: Path
) -> WrittenRun:
    """Write a run of `records`, which must be sorted by key. The fields `content` and `records` of the notes are computed here."""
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
    """Open the batch `name` of `repository`, from `store` if that is given. `is_named` tells whether a manifest names this run.

    Raises `SignatureWrong`, `ObjectMissing`, `ObjectDamaged`, `KeyUnavailable`.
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
    """Prove the records of consecutive batches. Raises `ObjectDamaged`.

    The signed notes of a batch have the SHA-256 of the file before it. So only the last one must be unpacked.
    """
    for call in ahead((batch.reader.authenticate for batch in chain[:-1]), reads_at_once):
        call()
    if chain:
        require_content(chain[-1])


def require_content(batch: Batch) -> None:
    """Read all records, and compare them with the signed hash. Raises `ObjectDamaged`."""
    digest = hashlib.sha256()
    for content, _ in batch.reader.frames():
        digest.update(content)
    if digest.hexdigest() != batch.notes.content:
        raise damaged(batch.reader.name, "its records do not match the signed hash")
