"""Create a backup: choose between full and incremental, upload the data files and commit the manifest.

The backup job calls `back_up` after validating the source. The backup is incremental if this host has saved state from
its previous backup and can build on that backup (see `incremental`). Otherwise, it is a full backup. `back_up` reads
only unencrypted metadata from the repository, so the host does not need a private key.
"""

from dataclasses import replace

from backstay import errors
from backstay.crypto.object_encryption import SALT_SIZE
from backstay.errors.suggest import advice
from backstay.formats.comparison import NOT_COMPARED
from backstay.repository.lineage.catalogue import head_number
from backstay.repository.lineage.commit import OvertakenError, commit, read_following, require_runs
from backstay.repository.lineage.lineage_ids import lineage_id
from backstay.repository.lineage.maintenance_changes import Sweep
from backstay.repository.lineage.manifest import (
    BACKUP,
    Manifest,
    Parent,
    PointFacts,
    RunReference,
    require_cluster,
    seal_facts,
)
from backstay.repository.points.draft import BackupDraft, CommittedPoint, LineageTip, Writer
from backstay.repository.points.incremental import earlier_key, lost_run, newest_lineage, swept_since
from backstay.repository.points.new_runs import NewRuns
from backstay.repository.points.source import Classification, RecordSource
from backstay.repository.points.writer_state import HistoryDiffersError, WriterMemory, vanished_since
from backstay.repository.repository import Repository

_ATTEMPTS = 5
_MOST_VANISHED = 1 << 20
"""The maximum number of deleted keys that fit in a data file's footer. If etcd has already compacted a key's tombstone,
there is no record of the deletion to store, so the footer lists the deletion instead.
"""


def back_up(
    repository: Repository,
    source: RecordSource,
    classification: Classification,
    draft: BackupDraft,
    memory: WriterMemory | None,
    writer: Writer,
) -> CommittedPoint:
    """Create a backup of `source`.

    Raises `Usage` for an invalid cluster name, and `ObjectMissing` or `ObjectDamaged` if the storage lost or modified
    data files. May also raise `RepositoryRolledBack`, `CommitLost` or a storage error.

    After an error, the backup normally does not exist. However, if the manifest was already stored when the error
    occurred, the backup is complete.
    """
    require_cluster(draft.cluster)
    if writer.epoch is not None:
        repository.add_key(writer.epoch)
    for number in range(_ATTEMPTS + 1):
        if number == _ATTEMPTS:
            # The chain of backups (lineage) has a permanent gap, so nothing can be appended to it. Start a new chain so
            # that the backup succeeds.
            memory, draft = None, replace(draft, lineage=_new_lineage(draft, writer))
        try:
            return _back_up(repository, source, classification, draft, memory, writer)
        except OvertakenError as problem:
            why = str(problem)
    raise errors.CommitLost(
        "the new backup could not be added to the chain of backups",
        where=repository.store.location,
        why=why,
        next_step=advice(
            "run the command again; if the error persists, run `backstay check REPO` to check for corruption"
        ),
    )


def _back_up(
    repository: Repository,
    source: RecordSource,
    classification: Classification,
    draft: BackupDraft,
    memory: WriterMemory | None,
    writer: Writer,
) -> CommittedPoint:
    reason, parent, swept = "this host has no record of a previous backup", None, ""
    lineage = draft.lineage if memory is None else memory.lineage
    if not lineage:
        lineage = newest_lineage(repository, draft.cluster, draft.cluster_id) or _new_lineage(draft, writer)
    if memory is not None:
        swept = swept_since(repository, memory)
        reason = writer.rule.reason(memory, writer.now) or swept or lost_run(repository, memory)
        if not reason and writer.rule.is_readable:
            reason = earlier_key(repository, memory, writer.epoch, writer.rule.kept_epochs)
    since = head_number(repository, lineage) if memory is None or swept else memory.sequence
    if memory is None and since and draft.public.comparison is None:
        draft = replace(draft, public=draft.public._replace(comparison=NOT_COMPARED))
    if memory is not None:
        try:
            return _make(repository, source, classification, draft, LineageTip(lineage, since), memory, writer, reason)
        except HistoryDiffersError as problem:
            reason = f"etcd's history has diverged: {problem}"
            lineage = draft.next_lineage or _new_lineage(draft, writer)
            since = head_number(repository, lineage) if draft.next_lineage else 0
            parent = None if since else Parent(memory.lineage, memory.sequence)
    return _make(repository, source, classification, draft, LineageTip(lineage, since, parent), None, writer, reason)


def _new_lineage(draft: BackupDraft, writer: Writer) -> str:
    seed = writer.entropy(8)
    return lineage_id(seed, draft.cluster_id) if draft.cluster_id else seed.hex()


def _make(
    repository: Repository,
    source: RecordSource,
    classification: Classification,
    draft: BackupDraft,
    tip: LineageTip,
    memory: WriterMemory | None,
    writer: Writer,
    reason: str,
) -> CommittedPoint:
    """Upload the backup's data files and commit its manifest. A non-empty `reason` forces a full backup.

    `HistoryDiffersError` is raised before anything is uploaded.
    """
    if memory is not None and draft.differs:
        raise HistoryDiffersError(draft.differs)
    vanished = _vanished(memory, source, classification) if memory is not None else ()
    if len(vanished) > _MOST_VANISHED:
        reason = (
            reason
            or f"{len(vanished)} keys were deleted after the last backup, and etcd has already compacted the history "
            "of those deletions"
        )
    archived = None if memory is None else draft.archived(memory, source.revision)
    with NewRuns(repository, source, classification, tip.lineage, writer, archived) as new:
        records = new.base(memory) if reason or memory is None else new.delta(memory, vanished)
        entries, entries_digest = new.entries()
        # Drop the history files that contain only compacted revisions, because this backup does not need them. The
        # exception is the file with the complete history since the previous backup (`new.complete`), which the change
        # archive uses to read older revisions.
        histories = tuple(
            history
            for history in records.histories
            if history.end > source.compact_revision or history.run == new.complete
        )
        companions = new.companions(draft.companions, records.base.name)
        notes = new.archive_notes()
        runs = (records.base, *records.chain, *(history.run for history in histories), *notes, entries, *companions)
        _require_runs(repository, runs, tip)
        facts = PointFacts(
            revision=source.revision,
            compact_revision=source.compact_revision,
            keeps_tombstones=classification.keeps_tombstones,
            normalised=classification.normalised,
            keys=classification.keys,
            records=classification.records,
            state_digest=classification.state_digest,
            records_digest=classification.records_digest,
            entries_digest=entries_digest,
            file=draft.file,
            hash_kv=draft.hash_kv,
            source=draft.source,
            tags=draft.tags,
        )
        source.require_unchanged()
        manifest = _commit(repository, draft, facts, runs, new, tip, writer)
    remembered = WriterMemory(
        repository.id,
        draft.cluster,
        tip.lineage,
        manifest.sequence,
        manifest.sha256,
        source.revision,
        source.compact_revision,
        facts.state_digest,
        records.based_at,
        records.base,
        records.chain,
        histories,
        classification.index,
    )
    return CommittedPoint(
        manifest, facts, remembered, sum(new.sizes.values()), frozenset(new.sizes), reason, new.complete is not None
    )


def _vanished(
    memory: WriterMemory, source: RecordSource, classification: Classification
) -> tuple[tuple[int, int], ...]:
    """Return the records of the previous backup whose keys have since been deleted and removed by compaction. Raises
    `HistoryDiffersError` if etcd's revision history has diverged from that backup.
    """
    if source.revision < memory.revision:
        raise HistoryDiffersError(f"the cluster revision decreased from {memory.revision} to {source.revision}")
    return vanished_since(memory.index, memory.revision, classification.index, source.compact_revision)


def _commit(
    repository: Repository,
    draft: BackupDraft,
    facts: PointFacts,
    runs: tuple[RunReference, ...],
    new: NewRuns,
    tip: LineageTip,
    writer: Writer,
) -> Manifest:
    names = frozenset(run.name for run in runs)

    def inspect_command(manifest: Manifest) -> None:
        _refuse_swept(names, manifest)
        draft.confirm()

    draft.confirm()
    return commit(
        repository,
        Manifest(
            lineage=tip.lineage,
            sequence=0,
            previous="",
            parent=tip.parent,
            kind=BACKUP,
            cluster=draft.cluster,
            time=writer.now,
            trust=repository.trust.number,
            runs=runs,
            slots=new.slots,
            sealed=seal_facts(facts, repository.id, writer.epoch, writer.entropy(SALT_SIZE)),
            public=draft.public,
        ),
        writer.key,
        since=tip.since,
        meanwhile=inspect_command,
    )


def _require_runs(repository: Repository, runs: tuple[RunReference, ...], tip: LineageTip) -> None:
    try:
        require_runs(repository.store, runs)
    except errors.ObjectMissing:
        # Data files are missing. If a prune deleted them, the backup is retried as a full backup. Otherwise, the
        # storage has lost them, which must be reported to the user.
        for manifest in read_following(repository, tip.lineage, tip.since):
            _refuse_swept(frozenset(run.name for run in runs), manifest)
        raise


def _refuse_swept(runs: frozenset[str], manifest: Manifest) -> None:
    """Raise `OvertakenError` if a prune has deleted data files that the new backup depends on. `runs` contains the
    names of those files, and `manifest` is the commit to check for such a prune.
    """
    if isinstance(manifest.change, Sweep) and (gone := runs.intersection(manifest.change.deleted)):
        raise OvertakenError(
            f"repository maintenance has deleted {len(gone)} of the files that the new backup depends on"
        )
