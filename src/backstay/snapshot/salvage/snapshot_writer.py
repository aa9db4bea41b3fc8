"""Write the salvaged snapshot under a temporary name, and rename it only if it passes verification."""

from collections.abc import Iterator, Mapping
from pathlib import Path

from backstay import errors
from backstay.durable import Disk, durable_file
from backstay.errors.findings import Severity
from backstay.findings.etcd_files import VERSION_GAP
from backstay.formats import mvcc, schema
from backstay.formats.mvcc import RevisionKey
from backstay.formats.schema import Lease
from backstay.snapshot.canonical import BucketElement, Element, SnapshotFile, build_canonical
from backstay.snapshot.opened import open_file
from backstay.snapshot.restore.leases import MISSING_LEASE_SECONDS
from backstay.snapshot.salvage.salvage import Salvage
from backstay.snapshot.verification_level import Level
from backstay.snapshot.verify import verify
from backstay.store.compaction import survivor_test
from backstay.store.key_index import pack
from backstay.telemetry import Progress
from backstay.text.values import NO_COMPACTION, LeaseId


def write(salvage: Salvage, target: Path, *, disk: Disk, progress: Progress) -> str:
    """Write the salvaged snapshot to `target` and return its SHA-256. Raises `RestoreUnproven` if verification fails,
    or the errors of `durable_file`.
    """
    try:
        return _write(salvage, target, disk, progress)
    except errors.RestoreUnproven:
        if not salvage.keeps_history:
            raise
    # The records are inconsistent, so retry with only the latest record of each key.
    salvage.keeps_history = False
    salvage.notes += ("the revision history was omitted because the records for one of the keys contradict each other",)
    return _write(salvage, target, disk, progress)


def _write(salvage: Salvage, target: Path, disk: Disk, progress: Progress) -> str:
    page_size = salvage.damaged.database.page_size
    progress.begin("writing", None)
    with durable_file(disk, target) as durable:
        file = SnapshotFile(durable, page_size)
        built = build_canonical(_elements(salvage), _records(salvage), page_size=page_size, sink=file.add)
        sha256 = file.finish(built, target)
        _refuse_invalid(durable.path, target, progress)
        salvage.damaged.require_unchanged()
    return sha256.hex()


def _records(salvage: Salvage) -> Iterator[Element]:
    """Return the salvaged records, omitting those that compaction would remove.

    The loss of an already compacted record can go undetected. If the key's other compacted records were kept, its
    version numbers would then have a gap.
    """
    heads = ((pack(mvcc.decode_revision(item.key)), item.user_key) for item in salvage.items())
    survives = survivor_test(heads, salvage.written_compact_revision)
    return ((item.key, item.value) for item in salvage.items() if survives(pack(mvcc.decode_revision(item.key))))


def _elements(salvage: Salvage) -> Iterator[BucketElement]:
    """Yield the elements of all buckets except `key`. Lost buckets are recreated, most of them empty."""
    entries = {name: dict(salvage.entries.get(name, {})) for name in {*schema.BUCKETS, *salvage.entries} - {schema.KEY}}
    leases = entries[schema.LEASE]
    for lease in set(salvage.tally.leases.values()) - {0}:
        key, value = schema.encode_lease(Lease(LeaseId(lease), MISSING_LEASE_SECONDS))
        leases.setdefault(key, value)
    entries[schema.META] = _meta(salvage, entries[schema.META])
    for name in sorted(entries):
        yield name, b"", b""
        for key, value in sorted(entries[name].items()):
            yield name, key, value


def _meta(salvage: Salvage, found: Mapping[bytes, bytes]) -> dict[bytes, bytes]:
    meta = dict(found)
    if salvage.written_compact_revision != NO_COMPACTION:
        meta[schema.SCHEDULED_COMPACT] = mvcc.encode_revision(RevisionKey(salvage.written_compact_revision, 0))
    meta[schema.SALVAGED] = str(salvage.revision).encode()
    return meta


def _refuse_invalid(written: Path, target: Path, progress: Progress) -> None:
    """Raise `RestoreUnproven` if the new file fails verification, because etcd itself would not detect the corruption."""
    with open_file(written) as store:
        verification = verify(store, Level.COHERENT, progress=progress)
    wrong = [
        str(finding)
        for finding in verification.findings
        if finding.severity is Severity.ERROR or finding.code == VERSION_GAP.code
    ]
    if wrong:
        raise errors.RestoreUnproven(
            "the salvaged file failed verification and was deleted",
            where=str(target),
            why="\n".join(wrong[:5]),
            next_step="run the salvage on a different copy of the corrupt file, or restore an older snapshot",
        )
