"""Verifies a point level by level, and reports what is wrong with it. Each level includes the lower ones.

    listed      every run exists with the recorded size, and so does every slot (the key of the runs, encrypted to one recipient)
    intact      every run has the SHA-256 in its name, and every slot has the recorded SHA-256; needs no identity
    authentic   signatures and chains are valid, and every run can be decrypted
    coherent    records parse and merge, no revision is missing, every digest is the recorded one
    rebuilt     the canonical file was built, but not written; its pages, HASH and HashKV are the recorded ones
    drilled     a real etcd was started on the restored file and agreed (`drill`, if there is an etcd)

From `coherent` on, one reading of the records proves all levels. Only if that fails, each level reads them again, to name the
problem. Below `coherent`, a run that several points need is read once for each level. Problems of a point become findings.
Only errors of the storage are raised, because they do not concern the backup.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.errors.findings import Finding, Severity
from backstay.findings.repositories import (
    POINT_INCOHERENT,
    POINT_NOT_REBUILT,
    POINT_SEALED,
    POINT_UNAUTHENTIC,
    RUN_CHANGED,
    RUN_MISSING,
)
from backstay.repository import object_names
from backstay.repository.damage_reports import stored_sha256
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.manifest import Manifest, RunReference, SlotReference
from backstay.repository.lineage.references import Reference
from backstay.repository.notes.verification_results import DRILLED
from backstay.repository.points.damage import expected_sha256, is_accepted_loss, needed_slots
from backstay.repository.repository import Entropy, Repository
from backstay.snapshot.verification_level import Level
from backstay.telemetry import Progress
lazy from backstay.backups.restore.rebuild import rebuild
lazy from backstay.repository.lineage.point_states import as_promised
lazy from backstay.repository.points.native_records import proven_revisions
lazy from backstay.repository.points.reader import RESTORED_CLASSES, PointReader, VerifyingReader
lazy from backstay.runtime import native

_DAMAGE = (errors.ObjectDamaged, errors.ObjectMissing, errors.ChainBroken, errors.SignatureWrong)
UNREADABLE = (*_DAMAGE, errors.KeyUnavailable, errors.PointUnproven, errors.FormatInvalid)
"""The errors with which a `VerifyingReader` can end, and that a level explains."""

_FILE_MISSING = "this backup file is missing from the repository"


@dataclass(frozen=True, slots=True)
class PointVerification:
    """The level that a point `reached`, the level that was `wanted`, and the problems. `server` is the etcd of the drill.

    `seconds` is the duration, None without a clock. If the point reached `rebuilt`, all its records were read for this point
    alone, so a restore takes no longer than that.
    """

    manifest: Manifest
    reached: Level
    wanted: Level
    findings: tuple[Finding, ...]
    server: str = ""
    seconds: float | None = None

    @property
    def milliseconds(self) -> int | None:
        """The duration, as it is stored with the result; None if the point was not rebuilt."""
        return None if self.seconds is None or self.reached < Level.REBUILT else round(self.seconds * 1000)

    @property
    def level(self) -> str:
        """The level reached, `drilled` included."""
        return DRILLED if self.server and not self.findings else str(self.reached)

    def tried(self, level: str) -> str:
        """The level that was tried when `level` was requested. Without an identity or an etcd, it is only the level reached."""
        return level if any(finding.severity is Severity.ERROR for finding in self.findings) else self.level


class PointVerifier:
    """Verifies points, and remembers the result of each run and slot. `listed` has the size of every stored run and slot."""

    def __init__(self, repository: Repository, spill: Path, entropy: Entropy, progress: Progress) -> None:
        self._repository = repository
        self._spill, self._entropy, self._progress = spill, entropy, progress
        self.listed = self._stored()
        self._hashes: dict[str, str | None] = {}
        self._reported: set[str] = set()
        self._authentic: dict[str, Finding | None] = {}

    def verify(self, point: Manifest, wanted: Level) -> PointVerification | None:
        """Verify a point. Returns None if a sweep has deleted it. Objects that a sweep deletes meanwhile are not damage."""
        outcome = self._verify(as_promised(point, self.listed), wanted)
        while any(finding.severity is Severity.ERROR for finding in outcome.findings):
            now = self._stored()
            if self.listed.keys() <= now.keys():
                break
            self.listed, self._hashes, self._authentic = now, {}, {}
            left = _as_swept(self._repository, point)
            if left is None:
                return None
            outcome = self._verify(as_promised(left, self.listed), wanted)
        damaged = {found.subject for found in outcome.findings if found.code in (RUN_MISSING.code, RUN_CHANGED.code)}
        for name in sorted(damaged - self._reported):
            self._repository.damage_reports.add(name)
        self._reported |= damaged
        return outcome

    def open_for_one_pass(self, point: Manifest) -> VerifyingReader | None:
        """Verify the files that a restore does not read, and return a reader for the others. None if there is a problem."""
        manifest = as_promised(point, self.listed)
        others = replace(manifest, runs=tuple(run for run in manifest.runs if run.kind not in RESTORED_CLASSES))
        if self._check_listed(manifest) or self._check_intact(others) or self._check_authentic(others):
            return None
        return VerifyingReader(self._repository, manifest, self.listed)

    def _stored(self) -> Mapping[str, int]:
        store = self._repository.store
        return {
            blob.name: blob.size for prefix in (object_names.RUNS, object_names.KEYS) for blob in store.list(prefix)
        }

    def _verify(self, manifest: Manifest, wanted: Level) -> PointVerification:
        if wanted >= Level.COHERENT and self._passes_at_once(manifest, wanted):
            return PointVerification(manifest, wanted, wanted, ())
        steps: list[tuple[Level, Callable[[Manifest], list[Finding]]]] = [
            (Level.LISTED, self._check_listed),
            (Level.INTACT, self._check_intact),
            (Level.AUTHENTIC, self._check_authentic),
            (Level.COHERENT, self._check_coherent),
            (Level.REBUILT, self._check_rebuilt),
        ]
        reached = Level.NONE
        for level, check in steps:
            if level > wanted:
                break
            found = check(manifest)
            if found:
                return PointVerification(manifest, reached, wanted, tuple(found))
            reached = level
        return PointVerification(manifest, reached, wanted, ())

    def _passes_at_once(self, manifest: Manifest, wanted: Level) -> bool:
        if (point := self.open_for_one_pass(manifest)) is None:
            return False
        try:
            (self._rebuild if wanted >= Level.REBUILT else self._merge)(point)
        except UNREADABLE:
            return False
        return True

    def _check_listed(self, manifest: Manifest) -> list[Finding]:
        parts: list[RunReference | SlotReference] = [*manifest.runs, *needed_slots(self._repository, manifest)]
        return [
            RUN_MISSING.at(
                part.name,
                _FILE_MISSING if size is None else f"the file size is {size} bytes instead of {part.size} bytes",
            )
            for part in parts
            if (size := self.listed.get(part.name)) != part.size
            and not is_accepted_loss(self._repository, part)
            and (size is None or expected_sha256(self._repository, part) == part.sha256)
        ]

    def _check_intact(self, manifest: Manifest) -> list[Finding]:
        self._progress.begin(f"hashing {manifest.id}", manifest.stored_bytes)
        files: list[Reference] = [*manifest.runs, *needed_slots(self._repository, manifest)]
        return [finding for file in files if (finding := self._check_hash(file)) is not None]

    def _check_hash(self, file: Reference) -> Finding | None:
        if file.name not in self._hashes:
            self._hashes[file.name] = stored_sha256(self._repository.store, file.name, self._progress.advance)
        sha256 = self._hashes[file.name]
        if sha256 == file.sha256:
            return None
        if sha256 == expected_sha256(self._repository, file) or is_accepted_loss(self._repository, file):
            return None
        if sha256 is None:
            return RUN_MISSING.at(file.name, _FILE_MISSING)
        return RUN_CHANGED.at(file.name, f"its SHA-256 checksum is {sha256}")

    def _check_authentic(self, manifest: Manifest) -> list[Finding]:
        # The signature of the manifest and its place in the chain were checked when the catalogue was read.
        runs = [run for run in manifest.runs if self._hashes[run.name] == run.sha256]  # the others were written off

        def check() -> None:
            point = PointReader(self._repository, manifest, self.listed)
            for run in runs:
                if run.name not in self._authentic:
                    self._progress.begin(f"opening {manifest.id}", None)
                    self._authentic[run.name] = self._judged(partial(_check_run, point, run), run.name)

        failure = self._judged(check, manifest.where)
        if failure is not None:
            return [failure]
        return [found for run in runs if (found := self._authentic[run.name]) is not None]

    def _judged(self, check: Callable[[], None], subject: str) -> Finding | None:
        try:
            check()
        except errors.KeyUnavailable as problem:
            return POINT_SEALED.at(subject, str(problem))
        except _DAMAGE as problem:
            return POINT_UNAUTHENTIC.at(subject, str(problem))
        return None

    def _check_coherent(self, manifest: Manifest) -> list[Finding]:
        try:
            self._merge(VerifyingReader(self._repository, manifest, self.listed))
        except (*_DAMAGE, errors.PointUnproven) as problem:
            return [POINT_INCOHERENT.at(manifest.where, str(problem))]
        return []

    def _check_rebuilt(self, manifest: Manifest) -> list[Finding]:
        try:
            self._rebuild(PointReader(self._repository, manifest, self.listed))
        except (*_DAMAGE, errors.PointUnproven, errors.FormatInvalid) as problem:
            return [POINT_NOT_REBUILT.at(manifest.where, str(problem))]
        return []

    def _merge(self, point: VerifyingReader) -> None:
        verify_records(point, self._spill, self._entropy, self._progress)

    def _rebuild(self, point: PointReader) -> None:
        rebuild(point, spill=self._spill, entropy=self._entropy, progress=self._progress)


def verify_records(point: PointReader, spill: Path, entropy: Entropy, progress: Progress) -> None:
    """Read and merge all records of `point`, and compare their digests with the recorded ones. Raises one of `UNREADABLE`."""
    progress.begin(f"merging {point.manifest.id}", None)
    revisions = None
    if native.absent is None:
        revisions = proven_revisions(point, spill, entropy, progress)
    if revisions is None:
        revisions = point.proven_revisions()
    for _ in point.entries():
        pass
    point.require_revisions(revisions)


def _check_run(point: PointReader, run: RunReference) -> None:
    point.run(run).check()


def _as_swept(repository: Repository, point: Manifest) -> Manifest | None:
    """The point after the latest maintenance; None if a sweep has deleted it."""
    for lineage in read_catalogue(repository).lineages:
        if lineage.id == point.lineage and lineage.damage is None:
            states = lineage.states
            left = (*states.points, *states.expired)
            return next((manifest for manifest in left if manifest.sequence == point.sequence), None)
    return point
