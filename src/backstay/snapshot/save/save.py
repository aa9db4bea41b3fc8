"""Receive a snapshot, verify it and publish the file. A failure never leaves a partial file.

The stream, member hashes, disk and clock are injected so that tests can make each step fail.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.durable import Disk, DurableFile, Held, LocalDisk, durable_file, target_error, translated
from backstay.durable import free_bytes as free_bytes_of
from backstay.durable.free_space import FreeBytes
from backstay.errors.findings import Finding
from backstay.errors.suggest import advice
from backstay.formats.hashkv import HashKV
from backstay.runtime.clock import Clock, SystemClock
from backstay.snapshot.opened import open_file
from backstay.snapshot.save.hash_check import Comparison, HashSource, refusal_of
from backstay.snapshot.status import Status, status_of
from backstay.snapshot.verification_level import Level
from backstay.snapshot.verify import Check
from backstay.telemetry import Progress, SilentProgress
from backstay.text.values import NO_COMPACTION, ClusterId, MemberId, Revision
lazy from backstay.durable.nameless_file import NamelessFile
lazy from backstay.durable.writeback import Flushing
lazy from backstay.etcd.services.snapshot_stream import SnapshotChunk
lazy from backstay.findings.backup_contents import SNAPSHOT_STALE
lazy from backstay.repository.points.source import Classification
lazy from backstay.snapshot.hash_history import HashHistoryFile
lazy from backstay.snapshot.save.majority import (
    SenderOutvoted,
    agreeing_with_snapshot,
    difference_findings,
    largest_other_group,
)
lazy from backstay.snapshot.save.stored_hash_check import StoredCheck, check_stored_hashes, note_fresh_hashes
lazy from backstay.snapshot.save.stream import Received, receive
lazy from backstay.snapshot.save.target import check_target, refuse_newer
lazy from backstay.snapshot.save.verify import SaveProof, prove

MODE = 0o600
"""The file mode for snapshots. Only the owner may read them because they contain all of the cluster's Secrets."""
_PAUSES = (0.5, 2.0, 4.0)
"""The delay in seconds before each retry when a lagging follower has sent a stale snapshot."""
_QUICKLY_HASHED_BYTES = 128 << 20
"""The database size up to which every backup asks all members to compute a fresh HashKV. Unlike a stored hash, a fresh
hash covers the latest writes.

Computing HashKV blocks a member's writes for about half a second per GiB, so backups of larger databases use
`stored_hash_check` instead. These backups do not ask the member that sent the snapshot for a fresh hash, because it
would only hash the pages that the snapshot's SHA-256 already covers.
"""


@dataclass(frozen=True, slots=True)
class SnapshotSource:
    """The member to snapshot: its snapshot stream, its hash source, and the other members to compare it with."""

    stream: Callable[[], AbstractContextManager[Iterator[SnapshotChunk]]]
    hashes: HashSource
    etcd_version: str = ""
    others: tuple[HashSource, ...] = ()
    cluster_id: ClusterId | None = None
    revision: int = 0
    """etcd's revision before the stream started, or 0 if it is unknown."""
    has_quorum: bool = True
    """Whether `revision` was obtained with a linearizable read."""
    is_alone: bool = True
    """Whether this appears to be the cluster's only voting member. Otherwise, a proxy or load balancer may route each
    call to a different member.
    """


@dataclass(frozen=True, slots=True)
class SaveReport:
    """The result of saving a snapshot. Sizes are in bytes, and `storage_version` is empty before etcd 3.6.

    `status` contains the values that `etcdutl snapshot status` prints for the file.
    """

    path: Path
    size: int
    mode: int
    sha256: str
    revision: Revision
    compact_revision: Revision
    keys: int
    records: int
    hash: int
    hash_kv: HashKV | None
    storage_version: str
    endpoint: str
    member_id: MemberId
    etcd_version: str
    seconds: float
    reached: Level
    checks: tuple[Check, ...]
    comparisons: tuple[Comparison, ...]
    findings: tuple[Finding, ...]
    status: Status
    classification: Classification | None = field(default=None, repr=False, compare=False)
    """The record classification from `Inspection.classification`, used only for backups to a repository."""
    cluster_id: ClusterId | None = None
    """The cluster ID, or None if the source did not report one."""

    @property
    def is_current(self) -> bool:
        """Whether the snapshot is known to contain every write that the cluster had acknowledged when the transfer started."""
        return all(finding.code != SNAPSHOT_STALE.code for finding in self.findings)


def save(
    path: Path,
    source: SnapshotSource,
    *,
    disk: Disk | None = None,
    clock: Clock | None = None,
    progress: Progress | None = None,
    free_bytes: FreeBytes = free_bytes_of,
    beside: Callable[[Path], None] | None = None,
    replaces: bool = False,
) -> SaveReport:
    """Save a verified snapshot to `path`. The file must not exist yet, unless `replaces` is set.

    A backup can start reading the snapshot while it is being verified, by passing the callback `beside`. The callback
    receives the temporary path as soon as the file is complete. In that case the verification also classifies the
    records for the backup, where possible, and returns the result in the report's `classification` field.

    May raise `TargetExists`, `TargetUnwritable`, `TargetFull`, `InputOutput`, `StreamBroken`, `SnapshotInvalid`,
    `MembersDisagree` or any error from the stream. An error never leaves a partial file.
    """
    disk, clock, progress = disk or LocalDisk(), clock or SystemClock(), progress or SilentProgress()
    began = clock.monotonic()
    check = partial(check_target, replaces=replaces, free_bytes=free_bytes)
    check(path, 0)
    proving = partial(_prove, source=source, clock=clock, progress=progress, classifies=beside is not None)
    with durable_file(disk, path, mode=MODE, replaces=replaces) as file:
        received, proof = _fetch(file, path, source, clock, progress, check, beside, proving, is_kept=True)
        if replaces:
            refuse_newer(path, proof.inspection.current_revision)
    return _report(path, source, received, proof, clock.monotonic() - began)


@contextmanager
def saved_without_name(
    directory: Path,
    source: SnapshotSource,
    *,
    disk: Disk,
    clock: Clock,
    progress: Progress,
    state: Path | None = None,
    beside: Callable[[Path], None] | None = None,
) -> Iterator[SaveReport]:
    """Save a verified snapshot to an anonymous file in `directory`. The file can be opened at the report's `path` until
    the `with` block ends, and is then deleted. The results of comparing the members' hashes are stored in the `state`
    directory.

    Raises the same errors as `save`, with one exception: diverged members are only reported as findings, provided that
    the snapshot matches the largest group of members.
    """
    began = clock.monotonic()
    with translated(directory):
        nameless = NamelessFile(directory)

    def check(_: Path, size: int) -> None:
        nameless.require(size, "the snapshot")

    proving = partial(
        _prove_backup, source=source, state=state, clock=clock, progress=progress, classifies=beside is not None
    )
    with nameless:
        file = DurableFile(disk, Held(nameless.path, nameless.fileno()))
        received, proof = _fetch(file, directory, source, clock, progress, check, beside, proving, is_kept=False)
        yield _report(nameless.path, source, received, proof, clock.monotonic() - began)


def _fetch(
    file: DurableFile,
    target: Path,
    source: SnapshotSource,
    clock: Clock,
    progress: Progress,
    check: Callable[[Path, int], object],
    beside: Callable[[Path], None] | None,
    proving: Callable[[Path], SaveProof],
    *,
    is_kept: bool,
) -> tuple[Received, SaveProof]:
    """Receive and verify the snapshot for `target`. If `is_kept` is false, the file is not flushed to disk, which saves time."""

    needed_bytes = 0

    def fits(size: int) -> None:
        nonlocal needed_bytes
        needed_bytes = size
        check(target, size)

    try:
        with ExitStack() as stack:
            # Flush data to disk in the background while the snapshot is received and verified.
            flushing = stack.enter_context(Flushing(file)) if is_kept else None
            received = _receive(file, source, progress, fits, flushing)
            for pause in _PAUSES:
                if not _lags(file.path, source):
                    break
                clock.sleep(pause)
                file.truncate()
                received = _receive(file, source, progress, fits, flushing)
            if flushing is not None:
                flushing.flush()
            if beside is not None:
                beside(file.path)
            proof = proving(file.path)
            _refuse_outdated(source, proof.inspection.current_revision)
        progress.finish()
    except OSError as problem:
        raise target_error(problem, target, needed_bytes=needed_bytes) from problem
    return received, proof


def _prove(
    path: Path,
    *,
    source: SnapshotSource,
    clock: Clock,
    progress: Progress,
    classifies: bool,
    asks_source: bool = True,
    refuses_differences: bool = True,
) -> SaveProof:
    return prove(
        path,
        source=source.hashes,
        others=source.others,
        etcd_version=source.etcd_version,
        clock=clock,
        progress=progress,
        classifies=classifies,
        asks_source=asks_source,
        refuses_differences=refuses_differences,
    )


def _prove_backup(
    path: Path, *, source: SnapshotSource, state: Path | None, clock: Clock, progress: Progress, classifies: bool
) -> SaveProof:
    """Verify a snapshot that will be stored as a backup.

    Unlike the check for an ordinary snapshot file (`_prove`), this normally avoids pausing etcd's writes if the
    database is large. It also tolerates diverged members if the snapshot matches the largest group of members.
    """
    is_small = path.stat().st_size <= _QUICKLY_HASHED_BYTES
    history = HashHistoryFile(state, source.cluster_id)
    now = clock.now().timestamp()
    stored = StoredCheck(due=source.others)
    if source.others and not is_small:
        stored = check_stored_hashes(
            source.hashes, source.others, source.revision, _compact_revision(path), history, now
        )

    def compared_with(others: tuple[HashSource, ...]) -> SaveProof:
        return _prove(
            path,
            source=replace(source, others=others),
            clock=clock,
            progress=progress,
            classifies=classifies,
            asks_source=is_small,
            refuses_differences=False,
        )

    proof = compared_with(stored.due)
    comparisons = (*proof.comparisons, *stored.comparisons)
    # If a fresh hash differs, get fresh hashes from all other members. A stored hash may predate the corruption, so it
    # must not outvote a fresh one.
    has_new_difference = bool(largest_other_group(proof.comparisons))
    if stored.due != source.others and (has_new_difference or _is_tie(source.hashes, comparisons)):
        proof = compared_with(source.others)
        comparisons = proof.comparisons
    revision = proof.inspection.current_revision
    note_fresh_hashes(source.hashes, proof.comparisons, revision, history, now)
    _require_majority(source.hashes, comparisons)
    return replace(proof, comparisons=comparisons, findings=(*proof.findings, *difference_findings(comparisons)))


def _is_tie(sender: HashSource, comparisons: Sequence[Comparison]) -> bool:
    """Check whether the hash comparison is a tie: the members that match the snapshot are exactly as many as the
    largest group of members with a different hash.
    """
    return len(agreeing_with_snapshot(sender.member_id, comparisons)) == len(largest_other_group(comparisons))


def _require_majority(sender: HashSource, comparisons: Sequence[Comparison]) -> None:
    """Raise `MembersDisagree` unless the members that match the snapshot outnumber every other group."""
    votes = len(agreeing_with_snapshot(sender.member_id, comparisons))
    other_group = largest_other_group(comparisons)
    refusal = refusal_of(sender, comparisons)
    if refusal is None or votes > len(other_group):
        return
    raise SenderOutvoted(refusal, other_group[0].endpoint) if votes < len(other_group) else refusal


def _compact_revision(path: Path) -> Revision:
    # Corruption is reported later, during verification.
    with suppress(errors.BackstayError), open_file(path) as store:
        return store.compact_revision
    return NO_COMPACTION


def _lags(path: Path, source: SnapshotSource) -> bool:
    if source.has_quorum and not source.is_alone:
        # Corruption is reported later, during verification.
        with suppress(errors.BackstayError), open_file(path) as store:
            return store.revision < source.revision
    return False


def _staleness(source: SnapshotSource, revision: Revision) -> Iterator[Finding]:
    if not source.has_quorum:
        yield SNAPSHOT_STALE.at(
            source.hashes.endpoint, "the source member has no quorum, so the snapshot may be missing the latest writes"
        )
    elif revision < source.revision:
        evidence = f"the snapshot is missing the latest writes: it is at revision {revision}, but etcd was at {source.revision}"
        yield SNAPSHOT_STALE.at(source.hashes.endpoint, evidence)


def _refuse_outdated(source: SnapshotSource, revision: Revision) -> None:
    """Reject a snapshot from a single-member cluster if it is older than the revision that etcd reported before the
    transfer.

    Older etcd releases send whichever file is at their database path, even if that file has been replaced with an
    outdated one. The hash check does not detect this, because the outdated file is valid for its own revision.
    """
    if source.is_alone and revision < source.revision:
        raise errors.SnapshotInvalid(
            "etcd sent a snapshot that is missing its latest writes",
            where=source.hashes.endpoint,
            why=f"the snapshot is at revision {revision}, but etcd was at revision {source.revision} before the "
            "transfer started; its database may have been replaced",
            next_step=advice("do not restart this etcd yet; run `sudo backstay doctor` on its host"),
        )


def _receive(
    file: DurableFile,
    source: SnapshotSource,
    progress: Progress,
    fits: Callable[[int], None],
    flushing: Flushing | None,
) -> Received:
    written = flushing.written if flushing is not None else None
    with source.stream() as chunks:
        return receive(chunks, file, progress, where=source.hashes.endpoint, size_known=fits, written=written)


def _report(path: Path, source: SnapshotSource, received: Received, proof: SaveProof, seconds: float) -> SaveReport:
    inspection = proof.inspection
    return SaveReport(
        path=path,
        size=received.size,
        mode=MODE,
        sha256=received.sha256,
        revision=inspection.current_revision,
        compact_revision=inspection.compact_revision,
        keys=inspection.records.key_count,
        records=inspection.records.record_count,
        hash=inspection.hash,
        hash_kv=inspection.hash_kv,
        storage_version=received.storage_version,
        endpoint=source.hashes.endpoint,
        member_id=source.hashes.member_id,
        etcd_version=source.etcd_version,
        seconds=seconds,
        reached=proof.reached,
        checks=proof.checks,
        comparisons=proof.comparisons,
        findings=(*_staleness(source, inspection.current_revision), *proof.findings),
        status=status_of(inspection),
        classification=inspection.classification,
        cluster_id=source.cluster_id,
    )
