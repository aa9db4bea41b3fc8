"""Verifies a point up to `drilled`: restores the point, starts a real etcd on the data, and checks the answers of etcd.

Called by `backstay verify --level drilled`. The point is restored straight into the data directory of the drill (`drill`).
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
    """Restore `point` and drill it, as a cluster of `members`. Raises the errors of restoring and of starting etcd.

    `served` collects the passed drills of one run. If `point` has the content of one of them, it restores to the same file.
    Then all its records are read and verified, but they are not sorted, built and served again.
    """
    if served is None or point.manifest.is_state_only:  # without its history, a point has no recorded file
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
    """Everything that goes into the restored file, or is compared with it. `verify_records` proves the digests."""
    facts = point.facts
    entries = hashlib.sha256()
    for entry in point.entries():
        entries.update(encode_entries([entry]))
    revisions = (facts.revision, facts.compact_revision)
    return facts.file, facts.hash_kv, revisions, facts.state_digest, facts.records_digest, entries.digest()


def _for_other_copy(report: DrillReport, read_seconds: float) -> DrillReport:
    """The seconds count as the time of a restore. So they include the steps that were left out, and a slower storage."""
    restore_seconds = next(phase.seconds for phase in report.phases if phase.name == "restore")
    slower_by = max(0.0, read_seconds - restore_seconds)
    return replace(report, server=report.server + SAME_FILE, seconds=report.seconds + slower_by)


def finding_of(report: DrillReport, subject: str) -> Finding | None:
    """The finding that explains why a point was not `drilled`; None if it was."""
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
    """The finding for a drill that ended with an error."""
    return POINT_NOT_DRILLED.at(subject, str(problem))
