"""Verify the backups in a repository up to a given level (see `verify_levels`). If an etcd binary is available, the
backups can also be tested in a drill.
"""

import contextlib
import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path

from backstay import __version__, errors
from backstay.backups.create.host_state import WriterState
from backstay.backups.restore.verify_levels import UNREADABLE, PointVerification, PointVerifier
from backstay.crypto.signatures import SigningKey
from backstay.errors.findings import Finding, Severity
from backstay.findings.repositories import OBJECTS_UNUSED, POINT_UNAUTHENTIC
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import DAMAGE, Catalogue
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.verification_results import Fact, PointFact, put_fact, rank
from backstay.repository.record.entries import OK, Entry, Kind
from backstay.repository.repository import Entropy, Repository
from backstay.repository.retention.pins import reserved
from backstay.runtime.clock import Clock, SystemClock
from backstay.snapshot.verification_level import Level
from backstay.telemetry import Progress
lazy from backstay.backups.restore.drill import DrillReport
lazy from backstay.backups.restore.drill_backup import failed, finding_of
lazy from backstay.repository.archive.index import is_log
lazy from backstay.repository.points.reader import VerifyingReader
lazy from backstay.repository.record.events import record

NO_KEY = "this host does not have a signing key"

type Drill = Callable[[VerifyingReader], DrillReport]


@dataclass(frozen=True, slots=True)
class RepositoryVerification:
    """The verification result for each backup, and the findings that concern the repository as a whole."""

    points: tuple[PointVerification, ...]
    findings: tuple[Finding, ...]

    @property
    def all_findings(self) -> tuple[Finding, ...]:
        """The findings for the repository followed by the findings for each backup, without duplicates."""
        return tuple(dict.fromkeys([*self.findings, *(finding for point in self.points for finding in point.findings)]))


def verify(
    repository: Repository,
    catalogue: Catalogue,
    points: Sequence[Manifest],
    level: Level,
    *,
    spill: Path,
    entropy: Entropy,
    progress: Progress,
    drill: Drill | None = None,
    clock: Clock | None = None,
) -> RepositoryVerification:
    """Verify the given backups up to `level`. If `drill` is given and `level` is at least `REBUILT`, also run a restore
    test.

    If `clock` is given, each verification is timed, and each backup is protected from deletion while it is rebuilt.
    Backups that have been pruned since they were selected are skipped. Storage errors are propagated.
    """
    verifier = PointVerifier(repository, spill, entropy, progress)
    listed = verifier.listed
    found = [POINT_UNAUTHENTIC.at(problem.where or problem.what, str(problem)) for problem in catalogue.damage]
    unused = [
        name for name in listed if object_names.is_run(name) and name not in catalogue.named_runs and not is_log(name)
    ]
    if unused and not catalogue.damage:
        total = sum(listed[name] for name in unused)
        found.append(OBJECTS_UNUSED.at("repository", f"unreferenced files: {len(unused)} ({total} bytes in total)"))
    verified = []
    for point in points:
        with contextlib.ExitStack() as stack:
            if clock is not None and level >= Level.REBUILT:
                try:
                    stack.enter_context(reserved(repository, point, clock=clock))
                except errors.PointNotFound:
                    continue
            began = clock.monotonic() if clock is not None else 0.0
            if drill is not None and level >= Level.REBUILT:
                outcome = _drilled(repository, verifier, point, drill)
            else:
                outcome = verifier.verify(point, level)
            if outcome is None:
                continue
            seconds = max(clock.monotonic() - began, outcome.seconds or 0.0) if clock is not None else None
            verified.append(replace(outcome, seconds=seconds))
    return RepositoryVerification(tuple(verified), tuple(found))


def fact_of(verified: RepositoryVerification, now: datetime, level: str) -> Fact:
    """Build the record of a verification. It includes the duration of each rebuild so that `restore --plan` can
    estimate restore times.
    """
    servers = sorted({point.server for point in verified.points if point.server})
    return Fact(
        now,
        ", ".join([f"backstay {__version__}", *servers]),
        tuple(
            PointFact(
                point.manifest.lineage, point.manifest.sequence, point.level, point.tried(level), point.milliseconds
            )
            for point in verified.points
        ),
    )


def store_fact(repository: Repository, state: WriterState, verified: RepositoryVerification, level: str) -> str:
    """Store the verification result in the repository, signed by this host. Return an empty string on success, or the
    reason for the failure.

    Errors are not raised because a full repository must not hide the result of a verification that may have taken
    hours.
    """
    if not verified.points or not state.has_signing_key():
        return NO_KEY
    try:
        store_verification(repository, verified, SystemClock().now(), level, state.signing_key(), os.urandom)
    except errors.BackstayError as problem:
        return str(problem)
    return ""


def store_verification(
    repository: Repository,
    verified: RepositoryVerification,
    now: datetime,
    level: str,
    key: SigningKey,
    entropy: Entropy,
) -> Fact:
    """Store the result of a verification up to `level`, propagating storage errors, and try to add its drills to the audit log."""
    fact = fact_of(verified, now, level)
    put_fact(repository, fact, key, entropy)
    drills: dict[str, list[Entry]] = {}
    for point in verified.points:
        if rank(point.tried(level)) >= rank(str(Level.REBUILT)):
            failure = next((finding.code for finding in point.findings if finding.severity is Severity.ERROR), None)
            entry = Entry(
                kind=Kind.DRILL,
                time=now,
                result=failure or OK,
                subject=point.manifest.id,
                milliseconds=point.milliseconds,
                level=point.level,
            )
            drills.setdefault(point.manifest.cluster, []).append(entry)
    for cluster, entries in drills.items():
        record(repository, cluster, entries, key)
    return fact


def _drilled(
    repository: Repository, verifier: PointVerifier, point: Manifest, drill: Drill
) -> PointVerification | None:
    """Verify a backup with a drill. The drill's restore covers most lower-level checks, so those are run separately
    only to diagnose a failure.
    """
    reader = verifier.open_for_one_pass(point)
    if reader is None:
        verified = verifier.verify(point, Level.COHERENT)
        if verified is None or verified.findings:
            return verified and replace(verified, wanted=Level.REBUILT)
        # A concurrent prune has changed the backup's files.
        reader = VerifyingReader(repository, verified.manifest, verifier.listed)
    verified = PointVerification(reader.manifest, Level.REBUILT, Level.REBUILT, ())
    try:
        report = drill(reader)
    except (errors.EtcdDoesNotStart, errors.SourceUnsound, *UNREADABLE, *DAMAGE) as problem:
        found: Finding | None = failed(problem, reader.manifest.where)
    else:
        found = finding_of(report, reader.manifest.where)
        verified = replace(verified, server=report.server, seconds=report.seconds)
    if found is not None and found.severity is Severity.ERROR:
        explained = verifier.verify(point, Level.REBUILT)
        if explained is None or explained.findings:
            return explained
    return replace(verified, findings=() if found is None else (found,))
