"""Write the database of a restored member, and read the file back to verify it.

`write_database` builds a new file in a single pass. If the source is already a temporary file, `convert_database`
avoids that pass by converting it in place.
"""

import contextlib
import mmap
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.durable import Disk, DurableFile, durable_file, translated
from backstay.errors import FormatError
from backstay.errors.findings import Severity
from backstay.formats import schema
from backstay.formats.bbolt import build, extend, layout, open_database
from backstay.snapshot.opened import OpenedStore
from backstay.snapshot.restore.members import NewCluster
from backstay.snapshot.restore.plan import RestorePlan
from backstay.telemetry import Progress
lazy from backstay.durable.writeback import Flushing
lazy from backstay.formats.hashkv import CURRENT_RULE
lazy from backstay.snapshot.inspect import inspect_database
lazy from backstay.snapshot.restore.records import bump_record, restored_buckets
lazy from backstay.snapshot.restore.source_check import PendingDigest

FILE_MODE = 0o600
_COPY_BYTES = 4 << 20


@dataclass(frozen=True, slots=True)
class RestoreResult:
    """Properties of the restored database, as read back from disk. Sizes are in bytes.

    `hash`, `hash_revision` and `compact_revision` are the HashKV result that the member will report after starting,
    until its first write or lease expiry.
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
    """Write the new database and read it back. Raises an error if the source has been modified or fails its `digest` check."""
    progress.begin("writing", store.database.data_size)
    # Flush pages to disk in the background while further pages are built and while the file is read back.
    with (
        durable_file(disk, path, mode=FILE_MODE) as file,
        translated(path, needed_bytes=plan.needed_bytes),
        Flushing(file) as flushing,
    ):
        # Write the meta pages last so that a crash cannot leave an incomplete file that looks like a valid database.
        file.write([bytes(2 * layout.DEFAULT_PAGE_SIZE)])

        def take(pages: list[bytes]) -> None:
            flushing.write(pages)
            progress.advance(sum(map(len, pages)))

        built = build(restored_buckets(store, plan, cluster), take, hashed=True)
        flushing.settle()
        file.write_at(built.meta_pages, 0)
        flushing.flush()
        result = _prove(
            file, path, plan, progress, lambda buffer, checksum: (len(buffer), checksum) == (built.size, built.hash)
        )
        if digest is not None:
            digest.require()
        store.require_unchanged()
        return result


def convert_database(
    disk: Disk,
    path: Path,
    file: DurableFile,
    store: OpenedStore,
    plan: RestorePlan,
    cluster: NewCluster,
    *,
    progress: Progress,
    digest: PendingDigest,
) -> RestoreResult:
    """Convert the source file `file` into the restored database in place, and move it to `path`. This requires a plan
    that leaves all existing records unchanged. `store` reads from the same file, so it cannot be used afterwards.

    Like a bbolt transaction, the conversion only appends pages and replaces the meta pages. The source's checksum
    (`digest`) therefore still verifies the old pages, and only the new pages need to be compared with what was written.
    """
    others = {name: items for name, items in restored_buckets(store, plan, cluster) if name != schema.KEY}
    pages: list[bytes] = []
    extension = extend(
        store.database, schema.KEY, lambda writer: writer.write_leaves(bump_record(plan), 0), others, pages.extend
    )
    store.require_unchanged()
    head, tail, old_size = extension.meta_pages, b"".join(pages), store.database.data_size
    with translated(path, needed_bytes=extension.size):
        file.write_at(tail, old_size)
        file.write_at(head, 0)
        with Flushing(file) as flushing:
            flushing.flush()
            result = _prove(
                file, path, plan, progress, lambda buffer, _: (buffer[: len(head)], buffer[old_size:]) == (head, tail)
            )
            digest.require()
        disk.publish(file.path, path)
        disk.sync_directory(path.parent)
    return result


def _prove(
    file: DurableFile, path: Path, plan: RestorePlan, progress: Progress, is_written: Callable[[mmap.mmap, int], bool]
) -> RestoreResult:
    """Read the new database back, and raise `RestoreUnproven` if it does not match the plan.

    The callback `is_written` checks that the file contains what the caller wrote. It receives the file's content and
    etcd's HASH checksum of the database.
    """
    size = file.size
    progress.begin("proving", size)
    try:
        with mapped(file) as buffer:
            database = open_database(buffer)
            inspection = inspect_database(database, with_hash_kv=CURRENT_RULE)
            faults = [str(finding) for finding in inspection.findings if finding.severity is Severity.ERROR]
            if not is_written(buffer, inspection.hash):
                faults.append("its content differs from what was written")
            if inspection.current_revision != plan.revision_after:
                faults.append(f"its revision is {inspection.current_revision}, not {plan.revision_after}")
            if inspection.compact_revision != plan.compact_revision_after:
                faults.append(
                    f"its compact revision is {inspection.compact_revision}, not {plan.compact_revision_after}"
                )
            if faults:
                raise errors.RestoreUnproven(
                    "the new database on disk differs from what backstay wrote",
                    where=str(path),
                    why="\n".join(faults[:5]),
                )
            answer = inspection.hash_kv
            assert answer is not None  # `hash_kv` is None only if errors were found.
    except FormatError as problem:
        raise errors.RestoreUnproven(
            "the new database was written but cannot be read back", where=str(path), why=str(problem)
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
    """Copy the database for another member, and verify the result against the original. All members start with
    identical databases.
    """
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
                    raise errors.RestoreUnproven(
                        "the restored database was copied to another member's directory, but the copy does not match "
                        "the original",
                        where=str(path),
                    )
                position += len(chunk)


@contextlib.contextmanager
def mapped(file: DurableFile) -> Iterator[mmap.mmap]:
    """Memory-map `file` so that its content can be read back."""
    with mmap.mmap(file.descriptor, 0, access=mmap.ACCESS_READ) as buffer:
        yield buffer
