"""Test a backup by restoring it, starting a real etcd on the data and checking etcd's responses.

Used by `backstay verify --level drilled`. The backup is restored directly into the drill's data directory (see
`drill`).
"""

import hashlib
from collections.abc import Callable, Hashable
from dataclasses import replace
from pathlib import Path

from backstay.backups.restore.drill import DrillOptions, DrillReport, Restored, drill
from backstay.backups.restore.restore import DataDirOptions, RestoredPoint, plan_restore, restore
from backstay.backups.restore.verify_levels import verify_records
from backstay.cluster.etcd_binary import EtcdProgram
from backstay.durable import Disk
from backstay.errors import BackstayError
from backstay.errors.findings import Finding
from backstay.findings.repositories import DRILL_INCOMPLETE, POINT_NOT_DRILLED
from backstay.repository.notes.verification_results import DRILLED, SAME_FILE
from backstay.repository.points.reader import PointReader
from backstay.repository.repository import Entropy
from backstay.repository.run.rows import encode_entries
from backstay.runtime.clock import Clock
from backstay.snapshot.restore import Target, new_cluster
from backstay.telemetry import Progress


def drill_point(
    point: PointReader,
    program: EtcdProgram | None,
    *,
    scratch: Path,
    user: str,
    password: str,
    disk: Disk,
    clock: Clock,
    entropy: Entropy,
    progress: Progress,
    members: int = 1,
    state_directory: Path | None = None,
    served: dict[Hashable, DrillReport] | None = None,
    on_restored: Callable[[RestoredPoint], None] = lambda _: None,
) -> DrillReport:
    """Restore the backup and test it with a real etcd cluster of the requested size (`members`). Errors from the
    restore and from starting etcd are propagated.

    `served` caches the successful tests of the current run. If a backup with the same contents has already passed, this
    backup would restore to an identical file. Its records are then only read and verified, without rebuilding the
    database or starting etcd.
    """
    # A backup whose revision history was dropped no longer matches its recorded file hashes.
    if served is None or point.manifest.is_state_only:
        served = {}
    promise = (program, _content_of(point))
    if promise in served:
        begun = clock.monotonic()
        verify_records(point, scratch, entropy, progress)
        return _for_other_copy(served[promise], clock.monotonic() - begun)

    def restore_into(target: Target, data_disk: Disk) -> Restored:
        plan = plan_restore(point, target.directory, directory=DataDirOptions(cluster=new_cluster(), targets=(target,)))
        restored = restore(point, plan, disk=data_disk, clock=clock, entropy=entropy, progress=progress)
        on_restored(restored)
        assert restored.directory_plan is not None and restored.directory is not None
        checksums = (restored.sha256, restored.rebuilt.file.pages_sha256)
        return Restored(restored.directory_plan, restored.directory, checksums)

    options = DrillOptions(
        source=Path(point.manifest.id),
        program=program,
        scratch=scratch,
        user=user,
        password=password,
        members=members,
        state_directory=state_directory,
        restore=restore_into,
    )
    report = drill(options, disk=disk, clock=clock, progress=progress)
    if report.level == DRILLED:
        served[promise] = report
    return report


def _content_of(point: PointReader) -> Hashable:
    """Return the key under which the result of a restore test (drill) is cached. The key covers everything that the
    restored file is built from and every value that the file is checked against. The digests in the key are verified by
    `verify_records`.
    """
    facts = point.facts
    entries = hashlib.sha256()
    for entry in point.entries():
        entries.update(encode_entries([entry]))
    revisions = (facts.revision, facts.compact_revision)
    return facts.file, facts.hash_kv, revisions, facts.state_digest, facts.records_digest, entries.digest()


def _for_other_copy(report: DrillReport, read_seconds: float) -> DrillReport:
    """Reuse the report of a restore test for an identical backup in another repository.

    The duration in the report serves as the expected restore time, so the original duration is kept even though most
    steps were skipped. If this repository is slower to read, the difference is added.
    """
    restore_seconds = next(phase.seconds for phase in report.phases if phase.name == "restore")
    slower_by = max(0.0, read_seconds - restore_seconds)
    return replace(report, server=report.server + SAME_FILE, seconds=report.seconds + slower_by)


def finding_of(report: DrillReport, subject: str) -> Finding | None:
    """Return a finding that explains why the backup did not reach the `drilled` level, or None if it did."""
    if report.passed is False:
        differing = "; ".join(
            f"{comparison.what}: {comparison.answered}, not {comparison.predicted}"
            for comparison in report.comparisons
            if not comparison.agrees
        )
        return POINT_NOT_DRILLED.at(subject, differing)
    if report.level != DRILLED:
        return DRILL_INCOMPLETE.at(subject, "; ".join(report.notes) or "etcd was not started")
    return None


def failed(problem: BackstayError, subject: str) -> Finding:
    """Return the finding for a drill that failed with an error."""
    return POINT_NOT_DRILLED.at(subject, str(problem))
