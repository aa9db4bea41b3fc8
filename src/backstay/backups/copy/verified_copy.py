"""Makes a copy that can replace its source, for `copy --switch`.

Unlike `copy_repository`, this reads every object back from the target, and repairs corrupt objects from the source. An object that
is corrupt on both sides is copied as it is and reported, because users must be able to leave a failing storage, and because the
intact frames of a corrupt run can still be read.
"""

import errno
import hashlib
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import partial

from backstay import errors
from backstay.backups.copy.plan import CopyPlan, diverged, make_plan, repository_objects
from backstay.backups.copy.transfer import CopyReport, checked_content, compared_target, known_hashes, store_object
from backstay.blobs.interface import Blob, BlobStore, read_all
from backstay.crypto.object_encryption import damaged
from backstay.crypto.signatures import LARGEST_DOCUMENT, read_document
from backstay.repository import object_names
from backstay.repository.archive.index import batch_chains
from backstay.repository.damage_reports import stored_sha256
from backstay.repository.lineage.catalogue import Catalogue, read_catalogue
from backstay.repository.notes.write_offs import written_off
from backstay.repository.points.damage import needed_slots
from backstay.repository.quarantine import copy_to_quarantine
from backstay.repository.repository import Repository, sha256_text
from backstay.repository.run.reader import missing
from backstay.telemetry import Progress, SilentProgress

_SIGNED = re.compile(r"(?!keys/|runs/).*[0-9a-f]{8}")
"""The names of signed documents. Files that other programs have left in the repository do not match."""
_ATTEMPTS = 2
"""A faulty transfer is not evidence that an object is corrupt, so the source is read again."""

_Listing = Mapping[str, Blob]


class VerifiedCopy:
    """The copy of a repository in `target`. Each `update` copies and verifies only the objects that have changed since the last."""

    def __init__(self, target: BlobStore, progress: Progress) -> None:
        self._target = target
        self._progress = progress
        self._listings: tuple[_Listing, _Listing] | None = None
        self._checked: dict[str, tuple[Blob | None, Blob | None]] = {}
        self._corrupt: set[str] = set()
        self._report: CopyReport | None = None
        self.plans: list[CopyPlan] = []
        """The plan of each update that found changes."""
        self.repaired: list[str] = []
        """The objects that were corrupt at the target and have been replaced."""
        self.damage: tuple[str, ...] = ()
        """The objects that are corrupt or missing on both sides."""

    def update(self, source: Repository, begin: Callable[[], None] = lambda: None) -> CopyReport:
        """Bring the target up to date. `begin` is called after the comparison and before anything is written.

        Raises the errors of `make_plan` and of the storages, and `ObjectDamaged` if the target does not return what it stored.
        """
        here = repository_objects(source.store)
        there = repository_objects(self._target)
        if self._report is not None and self._listings == (here, there):
            return self._report
        source.read_trust()
        source.losses = None
        catalogue = read_catalogue(source)
        plan = make_plan(source, catalogue, self._target, repairs=True)
        begin()
        self._transfer(source, catalogue, plan, there)
        target, copied = compared_target(source, catalogue, self._target)
        self._listings = (here, repository_objects(self._target))
        self.damage = tuple(sorted({*self._corrupt, *_missing(source, target, copied, self._listings[1])}))
        self.plans.append(plan)
        self._report = CopyReport(plan, len(plan.missing), plan.missing_bytes, target, copied)
        return self._report

    def _transfer(self, source: Repository, catalogue: Catalogue, plan: CopyPlan, there: _Listing) -> None:
        hashes = known_hashes(source, catalogue)
        wanted: dict[str, Blob | None] = {blob.name: blob for blob in plan.objects}
        # An earlier copy may still have files that the source has lost.
        wanted |= {name: None for name in _needed(source, catalogue) if name in there and name not in wanted}
        self._corrupt &= wanted.keys()
        pending = {name: blob for name, blob in wanted.items() if self._checked.get(name) != (blob, there.get(name))}
        sizes = ((blob or there[name]).size * (1 if name in there else 2) for name, blob in pending.items())
        self._progress.begin("copying and verifying", sum(sizes))
        for name, blob in pending.items():
            self._corrupt.discard(name)
            try:
                is_intact = self._update_object(source.store, name, blob, hashes(name), is_there=name in there)
            except errors.ObjectMissing:
                if _stat(source.store, name) is not None:
                    raise
                continue  # a sweep or a key replacement has deleted it since it was listed
            if not is_intact:
                self._corrupt.add(name)
            self._checked[name] = (blob, _stat(self._target, name))

    def _update_object(self, source: BlobStore, name: str, blob: Blob | None, sha256: str, *, is_there: bool) -> bool:
        """Store an intact object at the target if either side has one, and return whether that succeeded."""
        if blob is None:
            return stored_sha256(self._target, name, self._progress.advance) == sha256
        sha256 = sha256 or _intact_sha256(source, name)
        if is_there and self._is_intact_at_target(name, sha256):
            return True
        for _ in range(_ATTEMPTS if sha256 else 0):
            if self._copy(source, blob, sha256, replaces=is_there):
                if is_there:
                    self.repaired.append(name)
                return True
        with suppress(errors.ObjectDamaged):
            corrupt = _readable_sha256(source, name)
            if corrupt != stored_sha256(self._target, name):
                self._copy(source, blob, corrupt, replaces=_stat(self._target, name) is not None)
        return False

    def _is_intact_at_target(self, name: str, sha256: str) -> bool:
        """Check an object at the target. `sha256` is empty if the source has no intact version."""
        if stored_sha256(self._target, name, self._progress.advance) == sha256:
            return True
        if not _SIGNED.fullmatch(name) or not _intact_sha256(self._target, name):
            return False
        if sha256:
            raise diverged(self._target, f"the content of `{name}` differs at the target")
        return True

    def _copy(self, source: BlobStore, blob: Blob, sha256: str, *, replaces: bool) -> bool:
        """Copy an object and read it back. Returns False if the source did not return content with the hash `sha256`."""
        content = partial(_source_content, source, blob, sha256, self._progress)
        try:
            if replaces:
                copy_to_quarantine(self._target, blob.name)
                self._target.put(blob.name, content, create_only=False)
            else:
                store_object(self._target, blob, content)
        except errors.ObjectDamaged:
            return False
        if stored_sha256(self._target, blob.name, self._progress.advance) != sha256:
            raise errors.ObjectDamaged(
                f"the content of `{blob.name}` read back from the target differs from what was uploaded",
                where=self._target.location,
                next_step="check the disks and logs of the target storage, then run the command again",
            )
        return True


def _source_content(source: BlobStore, blob: Blob, sha256: str, progress: Progress) -> Iterator[bytes]:
    """Yield the content of an object. Raises `ObjectDamaged` for a wrong hash, and for a bad sector in a readable repository."""
    try:
        yield from checked_content(source, blob, sha256, progress)
    except errors.StorageFailed as problem:
        if getattr(problem.__cause__, "errno", None) != errno.EIO:
            raise
        read_all(source, object_names.DESCRIPTION, limit_bytes=LARGEST_DOCUMENT)  # fails if the whole storage is down
        raise damaged(blob.name, problem.why) from problem


def _readable_sha256(source: BlobStore, name: str) -> str:
    """Return the hash of an object. Raises as `_source_content` does, and `ObjectMissing`."""
    blob = _stat(source, name)
    if blob is None:
        raise missing(name, source)
    digest = hashlib.sha256()
    for chunk in _source_content(source, blob, "", SilentProgress()):
        digest.update(chunk)
    return digest.hexdigest()


def _intact_sha256(store: BlobStore, name: str) -> str:
    """Return the hash of an object that no manifest lists, or an empty string if it is unreadable or has an invalid signature."""
    for _ in range(_ATTEMPTS):
        with suppress(errors.ObjectDamaged, errors.SignatureWrong, errors.BlobTooLarge):
            sha256 = _readable_sha256(store, name)
            if not _SIGNED.fullmatch(name):
                return sha256
            data = read_all(store, name, limit_bytes=LARGEST_DOCUMENT)
            read_document(data, name)
            return sha256_text(data)
    return ""


def _stat(store: BlobStore, name: str) -> Blob | None:
    try:
        return store.stat(name)
    except errors.BlobNotFound:
        return None


def _needed(repository: Repository, catalogue: Catalogue) -> set[str]:
    """Return the names of the runs and slots that the backups need, except those that a repair has written off."""
    runs = {run.name for point in catalogue.points for run in point.runs}
    slots = {slot.name for point in catalogue.points for slot in needed_slots(repository, point)}
    return (runs | slots) - written_off(repository).files


def _missing(source: Repository, target: Repository, catalogue: Catalogue, there: _Listing) -> Iterator[str]:
    """Yield the objects that the backups at the target need, but that neither side has."""
    yield from _needed(target, catalogue) - there.keys()
    yield from (problem.where or problem.what for problem in catalogue.damage)
    sides = [batch_chains(repository.store, catalogue.named_runs) for repository in (source, target)]
    for point in catalogue.points:
        numbers = {number for chains in sides for number in chains.get(point.id, {}).values()}
        if len(numbers) < max(numbers, default=0) and point.id not in written_off(target).archives:
            yield f"an archive batch after backup {point.id}"
