"""Writes the chunks of the Snapshot call to disk, and checks their SHA-256.

Called by `save`. The chunks must add up to the size that the first chunk announced, and the stream must end with the SHA-256 of
the data. Chunks are collected in batches. A thread hashes each batch while the next batch arrives; hashing releases the GIL.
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
    """The facts about a complete stream. `size` includes the SHA-256 at the end; `storage_version` is empty before etcd 3.6."""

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
    """Write `chunks` to `file`.

    `size_known` is called with the size of the whole file before anything is written, and `written` with the size of each piece
    after it was written. Raises `StreamBroken` for too few or too many bytes, `SnapshotInvalid` if the SHA-256 differs, errors
    of the stream, and `OSError`.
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
                        hashing.result()  # at most one batch waits, so that memory stays bounded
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
    """Many small chunks are joined first, because the thread must wait for the GIL after each one."""
    for piece in batch if len(batch) <= _FEW_CHUNKS else [b"".join(batch)]:
        update(piece)


def _broken(why: str, where: str) -> BackstayError:
    return errors.StreamBroken("the snapshot stream is incomplete or invalid", where=where, why=why)
