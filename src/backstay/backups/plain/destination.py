"""List, validate and store plain backups at one destination.

The `cleanup` module decides which backups to delete. Storage errors are propagated because they do not imply that a
backup is invalid.
"""

import contextlib
import hashlib
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field, replace
from pathlib import Path

from backstay import errors
from backstay.backups.plain.file_names import COMPANIONS, HOLD_SUFFIX, PREFIX, RELEASE_SUFFIX, parse_name, record_name
from backstay.backups.plain.metadata_file import (
    LONGEST_BYTES,
    BackupRecord,
    CompanionsRecord,
    RecordedComparison,
    assessment_of,
    comparison_of,
    decode_record,
    is_about,
    is_extra,
    origin_of,
)
from backstay.backups.plain.origin import ANY, Origin
from backstay.blobs import BlobStore
from backstay.blobs.interface import Blob, Content, read_all
from backstay.blobs.local import LocalStore
from backstay.formats.assessment import NOT_ASSESSED, Answer, Assessment
from backstay.history.proof import Releases, StoredBackup, uncompared
from backstay.policy.plain_retention import BackupFile, Whose
from backstay.snapshot import opened
from backstay.snapshot.verification_level import Level
from backstay.snapshot.verify import verify
lazy from backstay.runtime.small_files import read_small


@dataclass(frozen=True, slots=True)
class Destination:
    """A storage location for plain backups. `directory` is its local path, or None if remote or unknown."""

    store: BlobStore
    directory: Path | None = None


@dataclass(frozen=True, slots=True)
class Held:
    """A stored backup and its metadata. `flaw` explains why the backup is invalid, and is empty for a valid backup."""

    file: BackupFile
    record: BackupRecord | None
    flaw: str = ""
    has_record: bool = True
    """Whether the backup has a `.json` metadata file, even an unreadable one."""
    origin: Origin = ANY
    """The cluster named in the backup's metadata, or `ANY` if none is named."""
    recorded: RecordedComparison = field(default_factory=RecordedComparison)


@dataclass(frozen=True, slots=True)
class Holdings:
    """The plain backups and related files at a destination. `orphans` lists the metadata files that have no backup."""

    backups: tuple[Held, ...]
    orphans: tuple[str, ...]
    released: frozenset[str] = frozenset()
    """The names of the backups that have a `NAME.released` marker. Some of these backups may no longer exist."""
    companions: tuple[str, ...] = ()
    """The names of the archives that contain control-plane files."""


def examine(destination: Destination, cluster: Origin = ANY) -> Holdings:
    """List the backups at `destination`. Check each backup against its metadata file and determine whether it belongs
    to `cluster`.

    Storage errors are propagated.
    """
    blobs = {blob.name: blob for blob in destination.store.list(PREFIX)}
    backups, orphans = [], []
    for name, blob in blobs.items():
        parsed = parse_name(name)
        if parsed is None:
            continue
        if parsed.is_record:
            if parsed.backup not in blobs and is_about(_fetched(destination, name), parsed.backup):
                orphans.append(name)
        else:
            backups.append(_held(destination, blob, has_record=record_name(name) in blobs))
    own = cluster.completed([backup.origin for backup in backups])
    judged = []
    for backup in backups:
        file = replace(backup.file, whose=own.whose(backup.origin), is_held=backup.file.name + HOLD_SUFFIX in blobs)
        files = backup.record.companions if backup.record is not None else None
        if files is not None and (files.file not in blobs or blobs[files.file].size != files.size):
            file = replace(file, assessment=file.assessment._replace(readable=Answer.UNKNOWN, complete=Answer.NO))
        judged.append(replace(backup, file=file))
    released = frozenset(name.removesuffix(RELEASE_SUFFIX) for name in blobs if name.endswith(RELEASE_SUFFIX))
    companions = tuple(name for name in blobs if COMPANIONS in name)
    return Holdings(tuple(judged), tuple(orphans), frozenset(filter(parse_name, released)), companions)


def stored_backups(backups: Iterable[Held]) -> list[StoredBackup]:
    """Convert the plain backups that backstay created to `StoredBackup` objects, which `history.proof` uses to decide
    which backups may expire.

    Plain backups are not signed, so the signer is empty. All backups of a cluster are treated as one chain.
    """
    return [
        StoredBackup(file.name, _lineage_of(backup), "", file.saved, backup.recorded.comparison)
        for backup in sorted(backups, key=lambda backup: backup.file.name)
        if (file := backup.file).ours
    ]


def _lineage_of(backup: Held) -> str:
    origin = backup.origin
    return "" if backup.file.whose is Whose.OWN else f"{origin.name} {origin.cluster}"


def releases_of(backups: Collection[Held], released: Collection[str]) -> Releases:
    """Return the backups that no longer need to be protected because of a possible data loss: those whose hold was
    removed, and those that were explicitly allowed to expire (`released`).

    A hold file is always written before the backup metadata that lists it. If a listed hold does not exist, it must
    therefore have been removed.
    """
    ever_held = {name for backup in backups for name in backup.recorded.held}
    return Releases(ever_held - {backup.file.name for backup in backups if backup.file.is_held}, released)


def uncompared_files(backups: Collection[Held], released: Collection[str]) -> frozenset[str]:
    """Return the names of the backups that must not expire yet.

    Data loss is detected by comparing a backup with a later one, so a backup is normally kept until such a comparison
    succeeds.
    """
    bad = {backup.file.name for backup in backups if not backup.file.good}
    return uncompared(stored_backups(backups), releases_of(backups, released), bad)


def _held(destination: Destination, blob: Blob, *, has_record: bool) -> Held:
    parsed = parse_name(blob.name)
    assert parsed is not None
    if not has_record:
        if destination.directory is None or not parsed.is_bare:
            return Held(
                BackupFile(blob.name, parsed.saved, good=False, ours=False),
                None,
                "its .json metadata file is missing",
                False,
            )
        found = _verified(destination.directory / blob.name, BackupFile(blob.name, parsed.saved, good=True, ours=False))
        return replace(found, has_record=False)
    content = _fetched(destination, record_name(blob.name))
    record, origin, recorded = decode_record(content), origin_of(content), comparison_of(content)
    flaw = record if isinstance(record, str) else _misfit(record, blob)
    if isinstance(record, str) or flaw:
        ours = is_about(content, blob.name)
        return Held(
            BackupFile(blob.name, parsed.saved, good=False, ours=ours), None, flaw, origin=origin, recorded=recorded
        )
    return Held(
        BackupFile(
            blob.name,
            parsed.saved,
            good=True,
            revision=record.revision,
            assessment=record.assessment,
            is_extra=record.is_extra,
        ),
        record,
        origin=origin,
        recorded=recorded,
    )


def origin_at(destination: Destination, backup: str) -> Origin:
    """Return the cluster named in the metadata of `backup`. Storage errors are propagated."""
    return origin_of(_fetched(destination, record_name(backup)))


def counts_for_schedule(destination: Destination, backup: str) -> bool:
    """Check whether `backup` satisfies the backup schedule. Extra (unscheduled) backups do not, and neither do backups
    whose data may be stale. Storage errors are propagated.
    """
    record = _fetched(destination, record_name(backup))
    return not (assessment_of(record).is_stale or is_extra(record))


def assessment_beside(file: Path) -> Assessment:
    """Return whether a local plain backup is up to date, decryptable and complete, as recorded in its metadata file.
    Return `NOT_ASSESSED` if that file cannot be read.
    """
    try:
        return assessment_of(read_small(Path(record_name(str(file)))))
    except OSError:
        return NOT_ASSESSED


def is_extra_file(file: Path) -> bool:
    """Check whether the metadata of a local `file` identifies it as an extra backup."""
    try:
        return is_extra(read_small(Path(record_name(str(file)))))
    except OSError:
        return False


def flaw_beside(file: Path) -> str:
    """Describe how a local `file` differs from its metadata. Return an empty string if it matches or has no valid
    metadata. No decryption key is needed.
    """
    try:
        record = decode_record(read_small(Path(record_name(str(file)))))
    except OSError:
        return ""
    if not isinstance(record, BackupRecord) or record.file != file.name:
        return ""
    return _flaw_of_file(LocalStore(file.parent), record)


def comparison_at(destination: Destination, backup: str) -> RecordedComparison:
    """Return the comparison result stored in the metadata of `backup`. Storage errors are propagated."""
    return comparison_of(_fetched(destination, record_name(backup)))


def _fetched(destination: Destination, name: str) -> bytes:
    """Return the contents of a metadata file, or empty bytes if it has been deleted or exceeds the size limit."""
    try:
        return read_all(destination.store, name, limit_bytes=LONGEST_BYTES)
    except errors.BlobNotFound, errors.BlobTooLarge:
        return b""


def _misfit(record: BackupRecord, blob: Blob) -> str:
    if record.file != blob.name:
        return f"its .json metadata file describes `{record.file}`"
    return (
        ""
        if record.size == blob.size
        else f"its size is {blob.size} bytes, but its .json metadata file records {record.size}"
    )


def _verified(path: Path, file: BackupFile) -> Held:
    """Verify a snapshot that was copied to the destination without a metadata file."""
    try:
        with opened.open_file(path) as store:
            verification = verify(store)
    except errors.BackstayError as problem:
        return Held(replace(file, good=False), None, f"it failed verification: {problem}")
    if verification.reached < Level.COHERENT:
        return Held(replace(file, good=False), None, "it failed verification")
    return Held(replace(file, revision=verification.inspection.current_revision), None)


def flaw_of_bytes(store: BlobStore, record: BackupRecord) -> str:
    """Read the whole backup back and compare it with its metadata.

    Return a description of the problem, or an empty string if there is none. A missing backup is reported as a problem,
    and other storage errors are propagated.
    """
    if record.companions is not None and (flaw := _flaw_of_file(store, record.companions)):
        return f"{record.companions.file}: {flaw}"
    return _flaw_of_file(store, record)


def _flaw_of_file(store: BlobStore, record: BackupRecord | CompanionsRecord) -> str:
    digest, size = hashlib.sha256(), 0
    try:
        for chunk in store.get(record.file):
            digest.update(chunk)
            size += len(chunk)
    except errors.BlobNotFound:
        return "it no longer exists"
    if size != record.size:
        return f"{size} bytes were read, but its .json metadata file records {record.size}"
    return "" if digest.hexdigest() == record.sha256 else "its SHA-256 checksum does not match its .json metadata file"


def deliver(
    destination: Destination, record: BackupRecord, content: Content, record_bytes: bytes, *, reads_back: bool
) -> None:
    """Upload a backup's metadata file and then the backup itself, and check that the upload is complete.

    If the process is killed in between, only the metadata file remains, which a later cleanup deletes. If the check
    finds a mismatch, delete the backup and raise `StorageBrokenOff`. Other storage errors are propagated. A backup that
    temporarily cannot be read back is kept because it may be the last valid one.
    """
    store, beside = destination.store, record_name(record.file)
    limit = store.features().create_limit_bytes
    store.put(beside, record_bytes)
    try:
        store.put(record.file, content, create_only=limit is None or record.size <= limit)
    except BaseException as problem:
        with contextlib.suppress(errors.BackstayError):
            if not _may_be_there(store, record, problem):
                store.delete(beside)
        raise
    try:
        flaw = _flaw_on_arrival(store, record, reads_back=reads_back)
    except errors.BackstayError as problem:
        what = f"`{record.file}` was uploaded and exists, but could not be read back"
        raise problem.restated(what, where=store.location, why=problem.why or problem.what) from problem
    if flaw:
        with contextlib.suppress(errors.BackstayError):
            store.delete(record.file)
            store.delete(beside)
        raise errors.StorageBrokenOff(
            f"the uploaded backup `{record.file}` was incomplete or corrupt and has been deleted",
            where=store.location,
            why=flaw,
        )


def _may_be_there(store: BlobStore, record: BackupRecord, problem: BaseException) -> bool:
    """Check whether a backup was stored despite an upload error, which can happen if the response was lost."""
    if isinstance(problem, errors.BackstayError) and isinstance(problem, errors.BlobExists):
        return False  # The existing file was not written by this upload.
    try:
        return store.stat(record.file).size == record.size
    except errors.BlobNotFound:
        return False


def _flaw_on_arrival(store: BlobStore, record: BackupRecord, *, reads_back: bool) -> str:
    arrived = store.stat(record.file).size
    flaw = "" if arrived == record.size else f"{arrived} of {record.size} bytes were stored"
    return flaw_of_bytes(store, record) if not flaw and reads_back else flaw
