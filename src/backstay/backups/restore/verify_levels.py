"""Verify a backup level by level and report any problems. Each level includes the lower ones.

* `listed`: every data file and key slot (the data key encrypted to one recipient) exists with the recorded size.
* `intact`: every data file matches the SHA-256 in its name, and every key slot matches its recorded SHA-256. No private
  key is needed.
* `authentic`: the signatures and manifest chains are valid, and every data file can be decrypted.
* `coherent`: the records can be parsed and merged, no revision is missing, and every digest matches.
* `rebuilt`: the canonical file was built without being written, and the applicable hashes (pages, HASH and HashKV)
  match.
* `drilled`: a real etcd was started on the restored file and returned the expected data (see `drill`; requires an etcd
  binary).

For `coherent` and above, a single pass over the records verifies all levels. If that pass fails, each level is checked
separately to identify the problem. Below `coherent`, a data file shared by several backups is read once per level.
Problems with a backup are reported as findings. Storage errors are raised, because they are not a fault of the backup.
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
"""The errors that a `VerifyingReader` may raise, which are then diagnosed by checking each verification level."""

_FILE_MISSING = "this backup file is missing from the repository"


@dataclass(frozen=True, slots=True)
class PointVerification:
    """The result of verifying one backup: the verification level reached, the level requested and any findings.
    `server` describes the etcd used for the restore test.

    `seconds` is the duration of the verification, or None if it was not timed. Reaching the level `rebuilt` requires
    reading all of the backup's records, so the duration is then an estimate of the time that a restore takes.
    """

    manifest: Manifest
    reached: Level
    wanted: Level
    findings: tuple[Finding, ...]
    server: str = ""
    seconds: float | None = None

    @property
    def milliseconds(self) -> int | None:
        """The duration in milliseconds, as stored with the result, or None if the backup was not rebuilt."""
        return None if self.seconds is None or self.reached < Level.REBUILT else round(self.seconds * 1000)

    @property
    def level(self) -> str:
        """The name of the verification level reached, which may be `drilled`."""
        return DRILLED if self.server and not self.findings else str(self.reached)

    def tried(self, level: str) -> str:
        """Return the verification level that was actually attempted. This is normally the requested `level`. If
        verification stopped early because a private key or etcd binary was missing, it is the level that was reached.
        """
        return level if any(finding.severity is Severity.ERROR for finding in self.findings) else self.level


class PointVerifier:
    """Verifies backups, caching the result for each data file and key slot. `listed` maps every stored data file and
    key slot to its size.
    """

    def __init__(self, repository: Repository, spill: Path, entropy: Entropy, progress: Progress) -> None:
        self._repository = repository
        self._spill, self._entropy, self._progress = spill, entropy, progress
        self.listed = self._stored()
        self._hashes: dict[str, str | None] = {}
        self._reported: set[str] = set()
        self._authentic: dict[str, Finding | None] = {}

    def verify(self, point: Manifest, wanted: Level) -> PointVerification | None:
        """Verify a backup, or return None if it has been pruned. Files deleted by a concurrent prune are not reported
        as corruption.
        """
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
        """Prepare to verify a backup in the same pass that restores it.

        Files that a restore does not read are verified now. The returned reader verifies the other files as it reads
        them. Return None if a problem is found.
        """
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
        # The manifest's signature and its position in the chain were already checked when the backups were listed. Any
        # data file with a wrong hash at this stage has already been recorded as permanently lost, so skip it.
        runs = [run for run in manifest.runs if self._hashes[run.name] == run.sha256]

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
    """Read and merge all records of a backup and compare their digests with the recorded ones. Raise one of the
    `UNREADABLE` errors on failure.
    """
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
    """Return the backup's manifest as of the latest maintenance, or None if the backup has been pruned."""
    for lineage in read_catalogue(repository).lineages:
        if lineage.id == point.lineage and lineage.damage is None:
            states = lineage.states
            left = (*states.points, *states.expired)
            return next((manifest for manifest in left if manifest.sequence == point.sequence), None)
    return point
