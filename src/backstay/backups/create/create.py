"""Take a single backup in a repository. Used by `run`, `backup`, `repair`, `recover` and the change archive.

`create_backup` and `_commit` give the overall flow, and the individual steps follow in execution order.
"""

import contextlib
from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from itertools import pairwise
from pathlib import Path

from backstay import errors
from backstay.backups.archive.root_backup import archive_directory, expect_archive, put_root
from backstay.backups.assessment.checks import Assessed, assess
from backstay.backups.assessment.last_report import save_report
from backstay.backups.create.host_state import WriterState
from backstay.backups.create.settings import BackupOptions, BackupSettings
from backstay.backups.create.trusted_key import trusted_key
from backstay.crypto.object_encryption import ObjectClass
from backstay.crypto.signatures import SigningKey
from backstay.durable import LocalDisk, require_room
from backstay.durable.room import MOVE_SCRATCH, spare_memory
from backstay.errors import FormatError
from backstay.errors.findings import Finding, Severity
from backstay.findings.backups import SLOT_MISSING
from backstay.formats import hashkv, schema
from backstay.formats.bbolt import Buffer, Leaf
from backstay.formats.hashkv import CURRENT_RULE
from backstay.history.fingerprint import Fingerprint
from backstay.history.last_backups import LastBackup
from backstay.repository.lineage.commit import require_seen
from backstay.repository.lineage.manifest import FileFacts, HashFacts, Manifest, require_cluster
from backstay.repository.lineage.public_facts import PublicFacts
from backstay.repository.records import record_of
from backstay.repository.repository import Entropy, Repository
from backstay.runtime.clock import Clock
from backstay.snapshot.inspect import Inspection, Trailer, inspect
from backstay.snapshot.opened import OpenedStore
from backstay.snapshot.verification_level import Level
from backstay.snapshot.verify import judge
from backstay.telemetry import Progress
from backstay.text.values import size_text
lazy from backstay.backups.archive.lost_changes import OwnBatches, find_lost_changes
lazy from backstay.backups.archive.spool_reader import WAIT_SECONDS, SpooledHistory
lazy from backstay.backups.create.changed_records import Computed
lazy from backstay.backups.create.comparison import break_check
lazy from backstay.backups.create.ledger import RepositoryLedger
lazy from backstay.backups.create.lineage_choice import first_lineage, lineage_change
lazy from backstay.backups.create.live_snapshot import BackupSource, ReadCluster
lazy from backstay.backups.create.recovery_entries import recovery_entries
lazy from backstay.backups.create.renamed_clusters import retire_former_names
lazy from backstay.backups.retention.object_lock import lock
lazy from backstay.blobs.capability_probe import require_writable
lazy from backstay.findings.backup_contents import BACKUP_NOT_REMEMBERED
lazy from backstay.formats.encryption_metadata import decode_sealing_note
lazy from backstay.history.break_check import BreakCheck
lazy from backstay.history.breaks import Break
lazy from backstay.history.ledger import Compared
lazy from backstay.repository import compression, object_names
lazy from backstay.repository.compression import BASE_LEVEL, pack
lazy from backstay.repository.lineage.lineage_ids import lineage_of
lazy from backstay.repository.points.companions import CompanionsDraft, StoredCompanions
lazy from backstay.repository.points.draft import BackupDraft, CommittedPoint, Writer
lazy from backstay.repository.points.incremental import newest_lineage
lazy from backstay.repository.points.store_keys import with_store_keys
lazy from backstay.repository.points.writer import back_up
lazy from backstay.repository.record.events import record_backup
lazy from backstay.runtime import file_status, native
lazy from backstay.snapshot.members import members_of
lazy from backstay.snapshot.opened.downloads import shown
lazy from backstay.sources.key_text import key_text

_HARMLESS = frozenset(("bbolt-freelist-damaged", "bbolt-page-lost"))
"""Finding codes for bbolt freelist corruption, which is harmless here because the freelist is not needed to read records."""


@dataclass(frozen=True, slots=True)
class BackupReport:
    """The result of a backup: the new backup, its duration and any findings. `broken` is the history break since the
    previous backup, if any.
    """

    point: CommittedPoint
    seconds: float
    findings: tuple[Finding, ...]
    broken: Break | None = None


@dataclass(frozen=True, slots=True)
class BackupPlan:
    """A prediction of what a backup would contain, as returned by `plan_backup`."""

    cluster: str
    revision: int
    compact_revision: int
    keys: int
    records: int
    new_revisions: int | None
    base_reason: str
    findings: tuple[Finding, ...]


def plan_backup(
    source: BackupSource, cluster: str, state: WriterState, now: datetime, progress: Progress
) -> BackupPlan:
    """Predict what `create_backup` would do, without writing anything. Raises `SourceUnsound` or `StateUnusable`."""
    with source.open() as store:
        inspection, found = examine(store, progress)
    memory = state.memory(cluster)
    reason = "this host has no record of an earlier backup"
    if memory is not None:
        reason = BackupOptions().rule.reason(memory, now)
    return BackupPlan(
        cluster,
        inspection.current_revision,
        inspection.compact_revision,
        inspection.records.key_count,
        inspection.records.record_count,
        None if memory is None else inspection.current_revision - memory.revision,
        reason,
        found,
    )


@dataclass(frozen=True, slots=True)
class BackupTarget:
    """An open repository, together with this host's state for it and the backup settings of one cluster."""

    repository: Repository
    state: WriterState
    settings: BackupSettings
    clock: Clock
    entropy: Entropy

    @property
    def ledger(self) -> RepositoryLedger:
        """The cluster's backups and retention holds in the repository."""
        return RepositoryLedger(self.repository, self.state, self.settings.cluster, self.clock, self.entropy)


def create_backup(
    target: BackupTarget, source: BackupSource, options: BackupOptions, progress: Progress
) -> BackupReport:
    """Back up `source` to the repository. If continuous archiving on this host catches up in time, the backup normally
    includes every record since the previous backup.

    Raises `SourceUnsound`, `SigningKeyInvalid`, `StateUnusable` or `TargetFull`, and `FormatError` if a file changes
    while it is being read. Errors from `back_up` are propagated.
    """
    repository, state, settings = target.repository, target.state, target.settings
    require_cluster(settings.cluster)
    state.pin(repository.description.root)
    state.see_trust(repository)
    if settings.has_archive or settings.keeps_changes:
        expect_archive(state.directory, settings.cluster)
    with source.open() as store:
        report = _commit(target, source, store, options, progress)
    retire_former_names(repository, state, settings, target.entropy)
    if settings.lock is None:
        return report
    unlocked = lock(repository, report.point.manifest, report.point.new_runs, settings.lock)
    return replace(report, findings=(*report.findings, *unlocked))


def _commit(
    target: BackupTarget, source: BackupSource, store: OpenedStore, options: BackupOptions, progress: Progress
) -> BackupReport:
    began = target.clock.monotonic()
    key = trusted_key(target.repository, target.state)
    content = _read(source, store, target.settings, progress)
    check = break_check(target.ledger, target.settings, partial(_lost_changes, target, content, options))
    found = _compare(target, check, content, options)
    point = _write(target, key, content, found, options, progress)
    check.finish(found, point.manifest.id, target.clock.now())
    unremembered = _remember(target, point, content)
    if not found.is_overtaken:
        _notify_archive(target.state, point, store)
    seconds = target.clock.monotonic() - began
    _record(target.repository, key, point.manifest, found, seconds)
    findings = _findings(target.repository, point.manifest, content, (*check.findings, *unremembered))
    return BackupReport(point, seconds, findings, check.broken)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Content:
    """An open backup source and the values computed from it, which are the same for every repository."""

    source: BackupSource
    store: OpenedStore
    hash_kv: HashFacts
    assessed: Assessed
    computed: Computed
    fingerprint: Fingerprint


def _read(source: BackupSource, store: OpenedStore, settings: BackupSettings, progress: Progress) -> _Content:
    """Verify the source database, assess it and determine which records to keep."""
    hash_kv = _prove(source, store, progress)
    progress.begin("computing checksums", None)
    assessed = assess(source, store, settings)
    if native.absent is None:
        # Compute the fingerprint while the background thread is still building the file.
        source.computing.fingerprint(store)
    return _Content(
        source=source,
        store=store,
        hash_kv=hash_kv,
        assessed=assessed,
        computed=source.computing.of(store),
        fingerprint=source.computing.fingerprint(store),
    )


def _prove(source: BackupSource, store: OpenedStore, progress: Progress) -> HashFacts:
    """Verify the source database and return its HashKV. If `save` has just done both, its result is reused."""
    if isinstance(source, ReadCluster):
        refuse_too_large(store)
        proven = source.saved.hash_kv or examine(store, progress)[0].hash_kv
    else:
        # Skip data directories, because the background build does not read the WAL.
        if not file_status.is_dir(store.path):
            source.computing.begin(store.place)
        inspection, _ = examine(store, progress, classifies=True)
        source.computing.learn(inspection.classification)
        proven = inspection.hash_kv
    if proven is None:
        raise errors.SourceUnsound(
            "the backup failed because the snapshot's key-value checksum (HashKV) could not be computed",
            where=shown(store.path),
        )
    return HashFacts(proven.hash, proven.revision, proven.compact_revision)


def _compare(target: BackupTarget, check: BreakCheck, content: _Content, options: BackupOptions) -> Compared:
    """Compare the data of the new backup with this host's last backup. The new backup gets its timestamp here, but has
    no ID until it is written.
    """
    new = LastBackup(
        id="",
        name="",
        cluster=target.settings.cluster,
        location=target.repository.store.location,
        time=options.taken or target.clock.now(),
        members=members_of(content.store),
        state=content.fingerprint,
        cluster_id=content.source.described.get("cluster", ""),
        endpoint=content.source.described.get("endpoint", ""),
        is_extra=options.is_extra,
    )
    began = options.began or new.time

    def may_be_ahead(last: LastBackup) -> bool:
        return content.assessed.assessment.is_stale or began < last.time <= target.clock.now()

    return check.begin(new, seed=f"{target.state.directory} {new.time}", may_be_ahead=may_be_ahead)


def _lost_changes(
    target: BackupTarget, content: _Content, options: BackupOptions, last: LastBackup, needs_user_keys: bool
) -> str:
    """Describe the evidence that the running etcd has lost changes that this host archived after its `last` backup.
    Returns an empty string if there is none.
    """
    # Skip this check for a snapshot file, which may be arbitrarily old.
    if not isinstance(content.source, ReadCluster):
        return ""
    directory = archive_directory(target.state.directory, target.settings.cluster)
    if not file_status.is_dir(directory):
        return ""
    return find_lost_changes(
        OwnBatches(directory, target.repository, target.state, last.id),
        content.fingerprint,
        content.source.newest_revision,
        differs=options.differs,
        needs_user_keys=needs_user_keys,
    )


def _write(
    target: BackupTarget,
    key: SigningKey,
    content: _Content,
    found: Compared,
    options: BackupOptions,
    progress: Progress,
) -> CommittedPoint:
    """Write the data files, control-plane files and manifest. The backup exists only once the manifest is written.

    The previous backup's index is freed when this function returns, before the new one is saved, because each can be
    large with millions of records.
    """
    repository = target.repository
    state = target.state
    entropy = target.entropy
    now = found.new.time
    scratch = content.source.scratch
    memory = state.memory(target.settings.cluster)
    if memory is None or options.rule.reason(memory, now):
        size = content.computed.file.size
        require_room_for_base(content.store.database.buffer, size, scratch, repository.store.location)
    if memory is not None and lineage_of(found.interrupted) not in ("", memory.lineage):
        memory = None  # An interrupted backup had already switched to a different lineage.
    draft = _draft(target, content, found, options, has_memory=memory is not None)
    # Reload the recipients, so that the backup is not encrypted only to a key that was replaced during the snapshot.
    repository.refresh_trust()
    epoch = state.epoch(repository, now, entropy)
    # A new day normally starts with a full backup, but keep an extra (unscheduled) backup incremental. After a full
    # backup, this host would discard the daily key that it needs to decrypt last night's backup.
    rule = replace(options.rule, kept_epochs=state.kept_epochs(repository) if options.is_extra else ())
    writer = Writer(key=key, epoch=epoch, now=now, entropy=entropy, spill=scratch, progress=progress, rule=rule)
    return back_up(repository, content.store, content.computed.classification, draft, memory, writer)


def _draft(
    target: BackupTarget, content: _Content, found: Compared, options: BackupOptions, *, has_memory: bool
) -> BackupDraft:
    repository = target.repository
    state = target.state
    cluster = target.settings.cluster
    file = content.computed.file
    companions = content.assessed.companions
    change = lineage_change(found, repository.id, target.settings.max_key_loss)
    max_wait = WAIT_SECONDS if options.waits_for_archive else 0.0
    return BackupDraft(
        cluster=cluster,
        file=FileFacts(file.pages_sha256, file.size, file.page_size, file.hash),
        hash_kv=content.hash_kv,
        source=with_store_keys(content.source.described, _store_keys(content.store)),
        tags=options.tags,
        companions=None if companions is None else CompanionsDraft(companions, state.companions(cluster)),
        lineage="" if has_memory else first_lineage(repository, found.new, change, target.entropy),
        differs=options.differs or change.reason,
        next_lineage=change.lineage,
        public=PublicFacts(comparison=found.comparison, assessment=content.assessed.assessment, extra=options.is_extra),
        archived=SpooledHistory(
            archive_directory(state.directory, cluster),
            repository,
            target.clock,
            max_wait,
            target.settings.keeps_changes,
        ),
    )


def _store_keys(store: OpenedStore) -> tuple[str, ...]:
    """Return the names of the encryption keys that `backstay serve` uses for values, or an empty tuple for other databases."""
    note = store.item(schema.META, schema.SEALING)
    return decode_sealing_note(note).names if note is not None else ()


def _remember(target: BackupTarget, committed: CommittedPoint, content: _Content) -> tuple[Finding, ...]:
    """Record the new backup in this host's state. A failure is returned as a finding, because an error would make the
    host retry the backup indefinitely.
    """
    state = target.state
    companions = content.assessed.companions
    state.keep_holds(target.repository)
    save_report(target.settings.report_file, content.assessed.report, committed.manifest.id)
    try:
        state.see(committed.manifest)
        state.remember(committed.memory)
        for run in committed.manifest.of_kind(ObjectClass.COMPANIONS):
            if companions is not None:
                stored = StoredCompanions(companions.digest, committed.memory.base.name, run)
                state.remember_companions(committed.manifest.cluster, stored, target.entropy)
    except errors.BackstayError as problem:
        return (BACKUP_NOT_REMEMBERED.at(committed.manifest.id, str(problem)),)
    return ()


def _notify_archive(state: WriterState, committed: CommittedPoint, store: OpenedStore) -> None:
    """If this host archives changes continuously, make the archive continue from the new backup. If that fails, the
    archive continues from the previous backup.
    """
    manifest, revision = committed.manifest, committed.facts.revision
    directory = archive_directory(state.directory, manifest.cluster)
    if file_status.is_dir(directory):
        with contextlib.suppress(errors.BackstayError):
            records = (record_of(*element) for element in store.elements(revision))
            put_root(LocalDisk(), directory, manifest.lineage, manifest.sequence, revision, records, _store_keys(store))


def _record(repository: Repository, key: SigningKey, manifest: Manifest, found: Compared, seconds: float) -> None:
    """Add the backup to the repository's audit log, along with any recoveries completed since the previous backup."""
    new = found.new
    record_backup(
        repository,
        manifest,
        key,
        seconds=seconds,
        keys=new.recorded_keys(is_break=found.broken is not None),
        revision=new.state.revision,
        others=recovery_entries(repository, manifest, new.state, found.finished),
    )


def _findings(
    repository: Repository, manifest: Manifest, content: _Content, unstored: Iterable[Finding]
) -> tuple[Finding, ...]:
    """Return findings for anything that is missing from the backup, followed by those for related state that could not
    be saved (`unstored`). The latter are limited to one per code, because a full disk makes several writes fail in the
    same way.
    """
    by_code = {finding.code: finding for finding in unstored}
    return (*content.assessed.report.findings, *_missing_slots(repository, manifest), *by_code.values())


def _missing_slots(repository: Repository, manifest: Manifest) -> list[Finding]:
    """Return a finding for each recipient whose key service did not respond."""
    there = {object_names.slot_recipient(slot.name) for slot in manifest.slots}
    return [
        SLOT_MISSING.at(
            manifest.id,
            f"the key service for {recipient.label} did not respond (public key {recipient.public})",
        )
        for recipient in repository.trust.recipients
        if manifest.slots and recipient.id not in there
    ]


def require_ready(repository: Repository, state: WriterState, cluster: str) -> None:
    """Run the preflight checks that do not need a snapshot, including a test write. Raises the error with which the
    next backup would fail.
    """
    state.see_trust(repository)
    trusted_key(repository, state)
    if (memory := state.memory(cluster)) is None:
        newest_lineage(repository, cluster, "")
    else:
        require_seen(repository, memory.lineage, memory.sequence, memory.head)
    require_writable(repository.store)


def examine(
    store: OpenedStore, progress: Progress, *, classifies: bool = False
) -> tuple[Inspection, tuple[Finding, ...]]:
    """Inspect a database and reject it if it is not fit to be backed up. If `classifies` is set, the same pass also
    classifies the records for the backup where possible (see `inspect`).

    Raises `SourceUnsound` if the database is corrupt. `RecordTooLarge` is raised early, before the whole database is
    read.
    """
    # Let the full inspection report corruption, because its message is more precise.
    with contextlib.suppress(FormatError):
        refuse_too_large(store)
    inspection = inspect(store, with_hash_kv=CURRENT_RULE, classifies=classifies, progress=progress)
    level = Level.COHERENT
    found = tuple(
        finding for check in judge(inspection, level, opening=store.findings) for finding in check.findings
        if finding.code not in _HARMLESS
    )  # fmt: skip
    wrong = [finding for finding in found if finding.severity is Severity.ERROR]
    if inspection.trailer is Trailer.WRONG or wrong or inspection.nested_buckets or inspection.root_strays:
        first = str(wrong[0]) if wrong else "the file contains data that etcd never writes"
        raise errors.SourceUnsound(
            "the backup failed because the snapshot is corrupt", where=shown(store.path), why=first
        )
    return inspection, found


# --- the largest record ---
# Reject a database that contains a record too large for a repository, before the backup reads all of it.
#
# etcd accepts values up to `--max-request-bytes`, but repositories limit the record size to bound the memory that
# readers need (see `docs/reference/limits.md`).


def refuse_too_large(store: OpenedStore) -> None:
    """Raise `RecordTooLarge` if a record exceeds the size limit, or `FormatError` if a page is corrupt.

    A large record spans overflow pages, which the B+tree does not list, so it leaves a large gap in the leaf page
    numbers. Only the pages just before such a gap need to be read.
    """
    database, limit = store.database, compression.LARGEST_CONTENT
    for number, following in pairwise((*sorted(store.leaf_numbers()), database.meta.high_water)):
        if (following - number) * database.page_size <= limit:
            continue
        page = database.page(number)
        for _, key, value, end in Leaf(page).spans() if page.is_leaf else ():
            if end - key > limit:
                key_name = key_text(hashkv.user_key(page.buffer, value, end))
                raise errors.RecordTooLarge(
                    f"the value of `{key_name}` is too large to store in a repository",
                    where=shown(store.path),
                    why=f"the key and value total {size_text(end - key)}, which exceeds the limit of {size_text(limit)}",
                )


# --- free space ---
# Check for free space before writing a full backup. If the repository is a local directory, the space is needed there.
# Otherwise, it is needed in this host's memory or scratch directory.
#
# The compressed size is estimated from samples of the source. The real backup compresses better because its records are
# sorted by key. Only half of the estimate is therefore required, to avoid rejecting a backup that would fit.


_SAMPLES, _SAMPLE_BYTES = 64, 64 << 10
_WORTH_ASKING = 64 << 20


def require_room_for_base(source: Buffer, size: int, scratch: Path, location: str) -> None:
    """Raise `TargetFull` if a full backup of `source` is not expected to fit in the available space. `size` is the size
    of `source` in bytes, excluding free pages. Small databases are not checked.

    `location` is the repository's location. If it is a local directory, the backup is written there directly.
    """
    if size < _WORTH_ASKING:
        return
    needed = int(size * _packed_share(source) / 2)
    repository = Path(location)
    if file_status.is_dir(repository):
        require_room(repository, needed, "the full backup")
    elif needed > spare_memory():
        require_room(scratch, needed, "the full backup", next_step=MOVE_SCRATCH)


def _packed_share(source: Buffer) -> float:
    """Estimate the ratio of compressed to uncompressed size by sampling `source`."""
    offsets = range(0, len(source), max(len(source) // _SAMPLES, _SAMPLE_BYTES))
    samples = [bytes(source[offset : offset + _SAMPLE_BYTES]) for offset in offsets]
    return sum(len(pack(sample, BASE_LEVEL)) for sample in samples) / max(1, sum(map(len, samples)))
