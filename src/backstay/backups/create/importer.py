"""Import snapshot files as backups, oldest first, preserving their original timestamps.

`make_plan` finds the files and their timestamps, skips those already imported and verifies the rest. `run` opens,
verifies and commits one file at a time, reporting and skipping bad files.

If a file continues the revision history of the previous file, it may be stored as an incremental backup. Otherwise, a
new lineage (a chain of backups) is started. Imported backups are never inserted between existing ones, so older files
get a separate lineage.

Imports can safely be repeated. A file is skipped if the cluster has a backup with the same timestamp, even one that is
marked for deletion, but is imported again once that backup has been pruned. This module does not change this host's
state. If two imports store the same backups concurrently, one of them fails.
"""

import contextlib
import hashlib
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta, tzinfo
from enum import Enum
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.backups.create.changed_records import compute
from backstay.backups.create.create import examine
from backstay.backups.folder.clusters import Cluster, ClusterSorter
from backstay.backups.folder.scan import UNAVAILABLE, BucketFolder, Candidate, FileRole, find_candidates
from backstay.backups.folder.survey import DAMAGE, NO_ACCESS
from backstay.backups.folder.timestamps import DateOrder, TimeSource, UnclearDate, dated_locally, dated_path
from backstay.backups.plain.destination import assessment_beside
from backstay.crypto.signatures import SigningKey
from backstay.errors.known_values import known
from backstay.errors.suggest import advice
from backstay.formats.assessment import Assessment
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import Catalogue, is_authorized, read_catalogue, read_manifest
from backstay.repository.lineage.manifest import BACKUP, FileFacts, HashFacts, Manifest
from backstay.repository.lineage.public_facts import PublicFacts
from backstay.repository.points.draft import BackupDraft, CommittedPoint, Writer
from backstay.repository.points.writer import back_up
from backstay.repository.points.writer_state import WriterMemory
from backstay.repository.repository import Entropy, Repository, new_epoch
from backstay.runtime.clock import Clock
from backstay.snapshot.inspection import Inspection
from backstay.snapshot.opened import OpenedStore, Unpacking, open_store
from backstay.snapshot.opened.downloads import shown
from backstay.sources.bucket import BucketFile
from backstay.telemetry import Progress

_FUTURE = timedelta(minutes=5)
_LEFT_ALONE = (FileRole.BESIDE, FileRole.UNFINISHED)
_BAD_FILE = (*DAMAGE, *NO_ACCESS)
_MARKED = "the retention policy has marked this backup for deletion; run `backstay retention undelete` to keep it"


class Fate(Enum):
    """The import outcome for one file."""

    NEW = "to import"
    IMPORTED = "imported"
    PRESENT = "there already"
    REFUSED = "refused"


@dataclass(frozen=True, slots=True)
class ImportFile:
    """A file to import, with its timestamp and its compression or encryption format. `fate` is the outcome of the
    import, and `why` is the reason for that outcome.
    """

    path: Path
    size: int
    time: datetime
    time_source: TimeSource
    packing: str
    fate: Fate
    why: str = ""
    point: Manifest | None = None
    revision: int = 0
    new_bytes: int = 0
    base_reason: str = ""
    remote: BucketFile | None = None
    reason: str = ""
    """A shorter version of the explanation in `why`, without the file path."""


@dataclass(frozen=True, slots=True)
class ImportReport:
    """The result of an import. `files` lists the backup files, oldest first, and `beside` lists the other files in the
    same directories.
    """

    files: tuple[ImportFile, ...]
    beside: tuple[Candidate, ...] = ()
    clusters: tuple[Cluster, ...] = ()
    """The clusters found among the files to import and the newest file that was imported earlier."""

    def count(self, fate: Fate) -> int:
        """Return the number of files with the given outcome."""
        return sum(file.fate is fate for file in self.files)


@dataclass(frozen=True, slots=True)
class ImportOptions:
    """Options for an import. `zone` applies to file names without a time zone, and `order` resolves ambiguous dates
    such as 03-04-2024.
    """

    cluster: str
    sources: tuple[Path | BucketFolder, ...]
    zone: tzinfo | None = None
    order: DateOrder | None = None


def make_plan(repository: Repository, options: ImportOptions, *, unpacking: Unpacking, now: datetime) -> ImportReport:
    """Plan an import without writing to the repository. Raises `SourceNotFound`, or an error if the catalogue is
    corrupt. Storage errors are propagated.
    """
    planned = _planned(read_catalogue(repository).require_intact(), options, now)
    return _verified(planned, unpacking, lambda file, _store, _inspection: file)


def _verified(
    planned: ImportReport, unpacking: Unpacking, use: Callable[[ImportFile, OpenedStore, Inspection], ImportFile]
) -> ImportReport:
    """Verify each new file and pass the valid ones to `use`. A dry run and a real import differ only in this callback."""
    present = [file for file in planned.files if file.fate is Fate.PRESENT] if planned.count(Fate.NEW) else []
    sorter = ClusterSorter()
    for file in present[-1:]:  # Read the last imported file to check whether the new files belong to the same cluster.
        with contextlib.suppress(*_BAD_FILE), _opened(file, unpacking) as (store, _):
            sorter.add(file.path, store)
    files = []
    for file in planned.files:
        if file.fate is not Fate.NEW:
            files.append(file)
            continue
        try:
            with _opened(file, unpacking) as (store, inspection):
                sorter.add(file.path, store, inspection.classification.index if inspection.classification else None)
                files.append(use(file, store, inspection))
        except errors.SourceChanged:
            raise  # The file changed while being read but is not invalid, so a rerun will import it.
        except _BAD_FILE as problem:
            files.append(replace(file, fate=Fate.REFUSED, why=str(problem), reason=problem.why or problem.what))
    return ImportReport(tuple(files), planned.beside, sorter.clusters())


def _planned(catalogue: Catalogue, options: ImportOptions, now: datetime) -> ImportReport:
    there = {manifest.time: _MARKED for manifest in catalogue.expired if manifest.cluster == options.cluster}
    there |= {point.time: "" for point in catalogue.points if point.cluster == options.cluster}
    found = find_candidates(options.sources)
    if options.zone is None:
        _require_utc_names(found, options.order)
    looked_at = (
        _inspected(candidate, options.zone or UTC, options.order, now)
        for candidate in found
        if candidate.kind not in _LEFT_ALONE
    )
    files: list[ImportFile] = []
    taken: set[datetime] = set()
    for file in sorted(looked_at, key=lambda import_file: (import_file.time, import_file.path)):
        if file.fate is not Fate.NEW:
            files.append(file)
            continue
        time = file.time
        while time in taken:  # Make the timestamp unique if two files have the same one.
            time += timedelta(seconds=1)
        taken.add(time)
        fate = Fate.PRESENT if time in there else Fate.NEW
        files.append(replace(file, time=time, fate=fate, why=there.get(time, "")))
    return ImportReport(tuple(files), tuple(candidate for candidate in found if candidate.kind in _LEFT_ALONE))


def _require_utc_names(candidates: Iterable[Candidate], order: DateOrder | None) -> None:
    """Raise `Usage` if the timestamp in a file name appears to be in local time.

    The time zone is not guessed, because an earlier import may have read the same name as UTC. The user must specify
    it.
    """
    for candidate in candidates:
        if candidate.kind is not FileRole.BACKUP:
            continue
        path = candidate.path.absolute()
        changed = datetime.fromtimestamp(candidate.changed, UTC).replace(microsecond=0)
        with contextlib.suppress(UnclearDate):  # Files with ambiguous dates are reported in the plan.
            local = dated_locally(path, changed, order=order)
            if local is not None and local != dated_path(path, changed, order=order):
                raise errors.Usage(
                    "the file names contain local times, so a time zone must be specified",
                    where=shown(candidate.path),
                    why="the timestamp in this file's name appears to be local time rather than UTC, judging by the "
                    "file's modification time",
                    next_step="add --zone with the time zone of the host that wrote the files, such as --zone "
                    "Europe/Berlin. To resume an earlier import that ran without --zone, add --zone UTC",
                )


def _inspected(candidate: Candidate, zone: tzinfo, order: DateOrder | None, now: datetime) -> ImportFile:
    changed = datetime.fromtimestamp(candidate.changed, UTC).replace(microsecond=0)
    fate = Fate.NEW if candidate.kind is FileRole.BACKUP else Fate.REFUSED
    file = ImportFile(
        candidate.path,
        candidate.size,
        changed,
        TimeSource.FILE,
        candidate.packed,
        fate,
        candidate.why,
        remote=candidate.remote,
    )
    try:
        time, how = dated_path(candidate.path.absolute(), changed, zone, order=order)
    except UnclearDate as problem:
        if file.fate is not Fate.NEW:
            return file
        return replace(file, fate=Fate.REFUSED, why=f"{problem}: specify --date-order")
    if time > now + _FUTURE and file.fate is Fate.NEW:
        return replace(file, time=time, time_source=how, fate=Fate.REFUSED, why="its timestamp is in the future")
    return replace(file, time=time, time_source=how)


def run(
    repository: Repository,
    options: ImportOptions,
    key: SigningKey,
    *,
    unpacking: Unpacking,
    clock: Clock,
    entropy: Entropy,
    progress: Progress,
) -> ImportReport:
    """Import the files and return a report, which also lists the files that were rejected.

    Raises `SigningKeyInvalid` if this host is not trusted, and `ImportOvertaken` if a concurrent import stores the same
    backups. Planning and commit errors are propagated.
    """
    now = clock.now()
    writer = repository.trust.writer(key.public)
    if writer is None or writer.revoked is not None:
        raise errors.SigningKeyInvalid(
            "the repository does not trust this host's signing key",
            where=repository.store.location,
            why=f"key {key.public} is not one of the repository's trusted keys",
        )
    others = OtherImports(repository, options.cluster)
    catalogue = read_catalogue(repository).require_intact()
    planned = _planned(catalogue, options, now)
    epoch = new_epoch(now, entropy) if repository.is_sealed and planned.count(Fate.NEW) else None
    memory: WriterMemory | None = None

    def store_file(file: ImportFile, store: OpenedStore, inspection: Inspection) -> ImportFile:
        nonlocal memory
        lineage = "" if memory is not None else _lineage(repository, catalogue, options.cluster, file.time)
        destination = ImportDestination(options.cluster, lineage, others)
        own = Writer(key, epoch, file.time, entropy, unpacking.directory, progress)
        committed = _import(repository, file, store, inspection, destination, memory, own)
        memory = committed.memory
        return replace(
            file,
            fate=Fate.IMPORTED,
            point=committed.manifest,
            revision=committed.facts.revision,
            new_bytes=committed.new_bytes,
            base_reason=committed.base_reason,
        )

    return _verified(planned, replace(unpacking, progress=progress), store_file)


@dataclass(frozen=True, slots=True)
class ImportDestination:
    """The cluster and the initial lineage (chain of backups) to which imported backups are added. `others` detects
    concurrent imports.
    """

    cluster: str
    lineage: str
    others: OtherImports


@contextlib.contextmanager
def _opened(file: ImportFile, unpacking: Unpacking) -> Iterator[tuple[OpenedStore, Inspection]]:
    """Open and verify `file`, downloading it first if it is in a bucket. An unusable file normally raises an error in
    `_BAD_FILE`.
    """
    progress = unpacking.progress
    with contextlib.ExitStack() as stack:
        try:
            path = (
                stack.enter_context(file.remote.downloaded(unpacking.directory, progress)) if file.remote else file.path
            )
        except UNAVAILABLE as problem:
            raise errors.SourceUnreadable("cannot download the file", why=str(problem)) from problem
        stack.enter_context(known(file=str(path)))
        store = stack.enter_context(open_store(path, unpacking=unpacking))
        inspection, _ = examine(store, progress, classifies=True)
        if inspection.hash_kv is None:
            raise errors.SourceUnsound(
                "the file was not imported because the snapshot's key-value checksum (HashKV) could not be computed",
                where=shown(path),
                next_step=advice(
                    "run `backstay snapshot verify FILE` for details of the corruption, and import a different snapshot"
                ),
            )
        yield store, inspection


def _import(
    repository: Repository,
    file: ImportFile,
    store: OpenedStore,
    inspection: Inspection,
    destination: ImportDestination,
    memory: WriterMemory | None,
    writer: Writer,
) -> CommittedPoint:
    proven = inspection.hash_kv
    assert proven is not None
    writer.progress.begin("computing checksums", None)
    classification, built = compute(store, inspection.classification)
    draft = BackupDraft(
        destination.cluster,
        FileFacts(built.pages_sha256, built.size, built.page_size, built.hash),
        HashFacts(proven.hash, proven.revision, proven.compact_revision),
        {"kind": "import", "name": file.path.name, "time": file.time_source.value},
        lineage=destination.lineage,
        public=PublicFacts(assessment=Assessment(current=assessment_beside(file.path).current)),
        confirm=partial(destination.others.refuse, writer.now),
    )
    return back_up(repository, store, classification, draft, memory, writer)


def _lineage(repository: Repository, catalogue: Catalogue, cluster: str, time: datetime) -> str:
    """Return the ID of the backup chain (lineage) to which a backup from `time` should be added. This is the cluster's
    newest chain that ends before that time, or a new chain if there is none.
    """
    ends = [
        lineage.head
        for lineage in catalogue.lineages
        if lineage.head is not None and lineage.head.cluster == cluster and lineage.head.time < time
    ]
    return max(ends, key=lambda head: head.time).lineage if ends else new_lineage(repository, catalogue, cluster, time)


# --- concurrent imports ---
# Detect a concurrent import of the same backups.
#
# Two imports may both find that a backup is missing from the repository. Each import therefore checks again just before
# committing, and once more if another writer commits first. If both need a new backup chain (lineage), they derive the
# same ID for it, so only one of them succeeds in creating it.


_LINEAGE_DIGITS = 16


class OtherImports:
    """Detects backups that another import adds to the repository while this import is running. Create it before reading
    the repository's list of backups.
    """

    def __init__(self, repository: Repository, cluster: str) -> None:
        self._repository, self._cluster = repository, cluster
        self._known = self._listed()
        self._times: set[datetime] = set()

    def refuse(self, time: datetime) -> None:
        """Raise `ImportOvertaken` if another process has stored a backup of the cluster with this timestamp."""
        appeared = self._listed() - self._known
        self._known |= appeared
        for lineage, sequence in appeared:
            with contextlib.suppress(errors.BackstayError):  # An unreadable manifest does not count as a backup.
                manifest = read_manifest(self._repository, lineage, sequence, None)
                if manifest.kind == BACKUP and manifest.cluster == self._cluster:
                    self._times |= {manifest.time} if is_authorized(self._repository, manifest) else set()
        if time in self._times:
            raise errors.ImportOvertaken(
                f"a concurrent import has already stored the backup from {time:%Y-%m-%d %H:%M:%S}Z",
                where=self._repository.store.location,
            )

    def _listed(self) -> set[tuple[str, int]]:
        positions = (
            object_names.parse_manifest_name(manifest.name)
            for manifest in self._repository.store.list(object_names.MANIFESTS)
        )
        return {position for position in positions if position is not None}


def new_lineage(repository: Repository, catalogue: Catalogue, cluster: str, time: datetime) -> str:
    """Return the ID for a new lineage. The ID is deterministic, so concurrent imports with the same catalogue and start
    time get the same one.
    """
    taken = {lineage.id for lineage in catalogue.lineages}
    text = f"{repository.id} {cluster} {time.isoformat()}"
    while (found := hashlib.sha256(text.encode()).hexdigest()[:_LINEAGE_DIGITS]) in taken:
        text = found
    return found
