"""Writes the database of a restored member in one pass, and reads the file back to verify it."""

from __future__ import annotations

import contextlib
import mmap
from collections.abc import Iterator
from pathlib import Path

from backstay import errors
from backstay.durable import Disk, DurableFile, durable_file, translated
from backstay.durable.writeback import Flushing
from backstay.errors import FormatError
from backstay.errors.findings import Severity
from backstay.formats.bbolt import build, layout, open_database
from backstay.formats.hashkv import CURRENT_RULE
from backstay.runtime.quick_dataclass import dataclass
from backstay.snapshot.inspect import inspect_database
from backstay.snapshot.opened import OpenedStore
from backstay.snapshot.restore.members import NewCluster
from backstay.snapshot.restore.plan import RestorePlan
from backstay.snapshot.restore.records import restored_buckets
from backstay.snapshot.restore.source_check import PendingDigest
from backstay.telemetry import Progress

FILE_MODE = 0o600
_COPY_BYTES = 4 << 20


@dataclass(frozen=True, slots=True)
class RestoreResult:
    """The facts about the new database, read from the written file. Sizes are in bytes.

    `hash`, `hash_revision` and `compact_revision` are the HashKV that a started member will report until its first write, or until
    the first lease expires.
    """

    hash: int
    hash_revision: int
    compact_revision: int
    database_size: int
    record_count: int
    live_key_count: int


def write_database(
    disk: Disk,
    path: Path,
    store: OpenedStore,
    plan: RestorePlan,
    cluster: NewCluster,
    *,
    progress: Progress,
    digest: PendingDigest | None,
) -> RestoreResult:
    """Write the new database, and read it back. Raises an error if the source has changed, or if the source's `digest` is wrong."""
    progress.begin("writing", store.database.data_size)
    # Pages are flushed to disk while the next ones are built, and while the file is read back.
    with (
        durable_file(disk, path, mode=FILE_MODE) as file,
        translated(path, needed_bytes=plan.needed_bytes),
        Flushing(file) as flushing,
    ):
        # The meta pages are written last, so after a crash the incomplete file is not a valid database.
        file.write([bytes(2 * layout.DEFAULT_PAGE_SIZE)])

        def take(pages: list[bytes]) -> None:
            flushing.write(pages)
            progress.advance(sum(map(len, pages)))

        built = build(restored_buckets(store, plan, cluster), take, hashed=True)
        flushing.settle()
        file.write_at(built.meta_pages, 0)
        flushing.flush()
        result = _prove(file, path, plan, built.hash, built.size, progress)
        if digest is not None:
            digest.require()
        store.require_unchanged()
        return result


def _prove(
    file: DurableFile, path: Path, plan: RestorePlan, checksum: int, size: int, progress: Progress
) -> RestoreResult:
    """Read the new database back. Raises `RESTORE_UNPROVEN` if it differs from the plan."""
    progress.begin("proving", size)
    try:
        with mapped(file) as buffer:
            database = open_database(buffer)
            inspection = inspect_database(database, with_hash_kv=CURRENT_RULE)
            faults = [str(finding) for finding in inspection.findings if finding.severity is Severity.ERROR]
            if inspection.hash != checksum or len(buffer) != size:
                faults.append("its content differs from what was written")
            if inspection.current_revision != plan.revision_after:
                faults.append(f"its revision is {inspection.current_revision}, not {plan.revision_after}")
            if inspection.compact_revision != plan.compact_revision_after:
                faults.append(
                    f"its compact revision is {inspection.compact_revision}, not {plan.compact_revision_after}"
                )
            if faults:
                raise errors.RESTORE_UNPROVEN.error(
                    "the new database on the disk differs from what backstay wrote",
                    where=str(path),
                    why="\n".join(faults[:5]),
                )
            answer = inspection.hash_kv
            assert answer is not None  # `hash_kv` is None only if there are findings
    except FormatError as problem:
        raise errors.RESTORE_UNPROVEN.error(
            "the new database was written, but cannot be read back", where=str(path), why=str(problem)
        ) from problem
    progress.advance(size)
    return RestoreResult(
        hash=answer.hash,
        hash_revision=answer.revision,
        compact_revision=answer.compact_revision,
        database_size=size,
        record_count=inspection.records.record_count,
        live_key_count=inspection.records.key_count,
    )


def copy_database(disk: Disk, source: Path, path: Path, progress: Progress) -> None:
    """Copy the database for another member, and compare the copy with the original. All members have identical databases."""
    with source.open("rb") as original, durable_file(disk, path, mode=FILE_MODE) as file:
        progress.begin("copying", source.stat().st_size)
        while chunk := original.read(_COPY_BYTES):
            file.write([chunk])
            progress.advance(len(chunk))
        original.seek(0)
        with mapped(file) as written:
            position = 0
            while chunk := original.read(_COPY_BYTES):
                if written[position : position + len(chunk)] != chunk:
                    raise errors.RESTORE_UNPROVEN.error(
                        "the copy of the new database for another member differs from the original", where=str(path)
                    )
                position += len(chunk)


@contextlib.contextmanager
def mapped(file: DurableFile) -> Iterator[mmap.mmap]:
    """Map the content of `file` into memory, to read it back."""
    with mmap.mmap(file.descriptor, 0, access=mmap.ACCESS_READ) as buffer:
        yield buffer
