"""Writes the stream returned by etcd's Snapshot RPC to disk and verifies its SHA-256 checksum.

The chunks must add up to the size reported in the first chunk, and the stream must end with the SHA-256 of the data.
Chunks are grouped into batches, and a background thread hashes each batch while the next one arrives (hashing releases
the GIL). This module is used by `save`.
"""

import hashlib
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass

from backstay import errors
from backstay.durable import DurableFile
from backstay.errors import BackstayError
from backstay.telemetry import Progress
from backstay.text.values import size_text
lazy from backstay.etcd.services.snapshot_stream import SnapshotChunk

TRAILER_BYTES = 32
BATCH_BYTES = 1 << 20

_FEW_CHUNKS = 8
_SECTOR = 512
_SIZE_LIMIT = 1 << 50


@dataclass(frozen=True, slots=True)
class Received:
    """Metadata of a fully received snapshot. `size` includes the trailing SHA-256 checksum. `storage_version` is empty
    for etcd versions before 3.6.
    """

    size: int
    sha256: str
    storage_version: str


def receive(
    chunks: Iterator[SnapshotChunk],
    file: DurableFile,
    progress: Progress,
    *,
    where: str,
    size_known: Callable[[int], object],
    written: Callable[[int], object] | None = None,
) -> Received:
    """Write the snapshot stream `chunks` to `file` and verify its checksum.

    `size_known` is called with the total file size before the first write, and `written` is called with the number of
    bytes after each batch is written. Raises `StreamBroken` if the stream is too short or too long, and
    `SnapshotInvalid` if the SHA-256 does not match. Stream errors and `OSError` are propagated.
    """
    first = next(chunks, None)
    if first is None:
        raise _broken("the stream ended before any data was received", where)
    total = first.remaining_bytes + len(first.blob)
    if total % _SECTOR or not 0 < total < _SIZE_LIMIT:
        raise _broken(f"etcd reported a size of {total} bytes, which is not a valid database size", where)
    size_known(total + TRAILER_BYTES)
    progress.begin("receiving", total)
    digest = hashlib.sha256()
    remaining, version = total, first.version
    trailer = b""
    batch: list[bytes] = []
    batched = 0
    hashing: Future[None] | None = None
    with ThreadPoolExecutor(1, thread_name_prefix="backstay-sha256") as hasher:
        chunk: SnapshotChunk | None = first
        while chunk is not None:
            blob = chunk.blob
            if remaining:
                remaining -= len(blob)
                if remaining != chunk.remaining_bytes:
                    raise _broken(
                        f"etcd reported {chunk.remaining_bytes} remaining bytes, but {remaining} were expected", where
                    )
                batch.append(blob)
                batched += len(blob)
                if batched >= BATCH_BYTES or not remaining:
                    if hashing is not None:
                        hashing.result()  # Wait for the previous batch to be hashed so that memory use stays bounded.
                    hashing = hasher.submit(_hash, digest.update, batch)
                    file.write(batch)
                    if written is not None:
                        written(batched)
                    progress.advance(batched)
                    batch, batched = [], 0
            else:
                trailer += blob
                if len(trailer) > TRAILER_BYTES:
                    raise _broken("the stream is longer than the size that etcd reported", where)
            version = chunk.version or version
            chunk = next(chunks, None)
        if remaining or len(trailer) != TRAILER_BYTES:
            missing = remaining + TRAILER_BYTES - len(trailer)
            raise _broken(f"the stream ended {missing} bytes early, after {size_text(total - remaining)}", where)
        if hashing is not None:
            hashing.result()
    if digest.digest() != trailer:
        raise errors.SnapshotInvalid(
            "the SHA-256 checksum from etcd does not match the received data",
            where=where,
            why=f"computed {digest.hexdigest()}, received {trailer.hex()}",
            next_step="try again. If the error persists, the network or the member's memory is probably faulty; in "
            "that case, save the snapshot from another member if possible",
        )
    file.write([trailer])
    return Received(total + TRAILER_BYTES, digest.hexdigest(), version)


def _hash(update: Callable[[bytes], None], batch: list[bytes]) -> None:
    """Add a batch of chunks to the hash. If there are many chunks, they are concatenated first because the thread must
    reacquire the GIL after each update.
    """
    for piece in batch if len(batch) <= _FEW_CHUNKS else [b"".join(batch)]:
        update(piece)


def _broken(why: str, where: str) -> BackstayError:
    return errors.StreamBroken("the snapshot stream is incomplete or invalid", where=where, why=why)
