"""Merge consecutive data files into one and verify that the result is equivalent.

Merging works like an etcd compaction at revision `floor`. It keeps all records above that revision, and each key's
newest record at or below it. `floor` is the lowest compact revision of the backups that use all of these files, so none
of those backups needs the discarded records. They still restore byte for byte, including their revision history.

The merged file is read back from storage and compared with a second read of the original files.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from backstay import errors
from backstay.crypto.object_encryption import SALT_SIZE, EpochKey, ObjectClass
from backstay.repository import object_names
from backstay.repository.lineage.commit import put_run
from backstay.repository.lineage.manifest import RunReference
from backstay.repository.points import merge
from backstay.repository.records import DigestSum, StoredRecord, record_digest
from backstay.repository.repository import Entropy, Repository
from backstay.repository.run.reader import RunReader
from backstay.repository.run.writer import RunFacts, write_records

_ALL_WINDOWS = 48 << 20
_SMALLEST_WINDOW = 256 << 10


@dataclass(frozen=True, slots=True)
class RowWriter:
    """The encryption key and timestamp for new merged data files, and a directory for encrypted temporary data."""

    epoch: EpochKey | None
    now: datetime
    entropy: Entropy
    spill: Path


def merge_row(
    repository: Repository, lineage: str, runs: Sequence[RunReference], floor: int, writer: RowWriter
) -> RunReference:
    """Merge the given data files of a lineage into one file and upload it.

    Raises `ChainBroken` if the files are not consecutive, `PointUnproven` if the uploaded file is not equivalent,
    `ObjectDamaged`, `KeyUnavailable` or a storage error.
    """
    readers = _follow(repository, lineage, runs)
    first, last = readers[0].footer, readers[-1].footer
    gone = tuple(sorted({span for reader in readers for span in reader.footer.vanished}))
    facts = RunFacts(ObjectClass.MERGED, lineage, first.start, last.end, first.before, last.after, gone)
    written = write_records(
        thinned(merge.merged(reader.records() for reader in readers), floor),
        facts,
        repository=repository.id,
        epoch=writer.epoch,
        salt=writer.entropy(SALT_SIZE),
        spill=writer.spill,
    )
    with written:
        name = object_names.run(lineage, ObjectClass.MERGED, writer.now, written.salt, written.sha256)
        put_run(repository.store, name, written.content, written.size)
        run = RunReference(ObjectClass.MERGED, name, written.size)
    prove_row(repository, lineage, runs, run, floor)
    return run


def thinned(records: Iterable[StoredRecord], floor: int) -> Iterator[StoredRecord]:
    """Keep, for each key, the last record at or below `floor` and all records above `floor`. `records` must be sorted by key."""
    candidate: StoredRecord | None = None
    for record in records:
        if candidate is not None and (candidate.key != record.key or record.main > floor):
            yield candidate
            candidate = None
        if record.main <= floor:
            candidate = record
        else:
            yield record
    if candidate is not None:
        yield candidate


def _follow(repository: Repository, lineage: str, runs: Sequence[RunReference]) -> list[RunReader]:
    """Open the data files and check that each one continues from the previous file."""
    window = max(_SMALLEST_WINDOW, _ALL_WINDOWS // len(runs))
    readers = [
        RunReader(
            repository.store, run.name, run.size, run.kind,
            repository=repository.id, keys=repository.key_of, window=window,
        )
        for run in runs
    ]  # fmt: skip
    before = None
    for reader in readers:
        footer = reader.footer
        # Consecutive files may have a gap between their revision ranges. To confirm that they fit together, also check
        # that this file starts from the state digest with which the previous file ends.
        follows = before is None or (footer.start >= before.end and footer.before == before.after)
        if footer.lineage != lineage or not follows:
            raise errors.ChainBroken(
                f"cannot merge the data files of consecutive backups: `{reader.name}` does not begin where the "
                "previous file ends",
                where=reader.name,
            )
        before = footer
    return readers


def prove_row(
    repository: Repository, lineage: str, runs: Sequence[RunReference], run: RunReference, floor: int
) -> None:
    """Verify that the merged data file `run` is equivalent to the original files `runs` for any backup whose compact
    revision is at least `floor`. Raises `PointUnproven` if it is not. Read errors are propagated.

    The check is independent of the merge code in `thinned`. It compares digests of three sets of records: each key's
    newest record, each key's last record up to revision `floor`, and all records after that revision.
    """
    if {original.kind for original in runs} - {ObjectClass.STATE, ObjectClass.MERGED}:
        raise _unproven(runs, run, "some of the original data files are of a type that cannot be merged")
    wanted, found = _follow(repository, lineage, runs), _follow(repository, lineage, [run])
    if _ends(wanted) != _ends(found):
        raise _unproven(
            runs,
            run,
            "the merged file does not have the same start and end revisions or checksums as the original files",
        )
    expected = _digests(merge.merged(reader.records() for reader in wanted), floor)
    if expected != _digests((record for reader in found for record in reader.records()), floor):
        raise _unproven(runs, run, "its records differ")


def _unproven(runs: Sequence[RunReference], run: RunReference, why: str) -> errors.BackstayError:
    return errors.PointUnproven(
        f"{len(runs)} backup data files were merged, but the merged file does not match the originals",
        where=run.name,
        why=why,
        next_step="report this as a bug in backstay; no backups were lost, because the original files still exist",
    )


def _ends(readers: Sequence[RunReader]) -> tuple[object, ...]:
    """Return the footer metadata to compare: the start and end revisions, their state digests and the compacted deletions."""
    first, last = readers[0].footer, readers[-1].footer
    return (
        first.start,
        first.before,
        last.end,
        last.after,
        {span for reader in readers for span in reader.footer.vanished},
    )


def _digests(records: Iterable[StoredRecord], floor: int) -> tuple[str, str, str]:
    """Return three digests, which cover the following records:

    * the newest record of each key
    * the last record of each key up to revision `floor`
    * all records after revision `floor`
    """
    newest, settled, recent = DigestSum(), DigestSum(), DigestSum()
    last: StoredRecord | None = None
    old: StoredRecord | None = None
    for record in records:
        if last is not None and last.key != record.key:
            newest.add(record_digest(last))
            if old is not None:
                settled.add(record_digest(old))
            old = None
        last = record
        if record.main > floor:
            recent.add(record_digest(record))
        else:
            old = record
    if last is not None:
        newest.add(record_digest(last))
    if old is not None:
        settled.add(record_digest(old))
    return newest.text, settled.text, recent.text
