"""Create a verified copy of a repository that can replace the source, for `copy --switch`.

Unlike `copy_repository`, this reads every object back from the target and repairs corrupt objects from the source. An
object that is corrupt on both sides is copied as is and reported, because users must be able to migrate off failing
storage and the intact frames of a corrupt data file are still readable.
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
"""Matches the names of signed documents by their hex suffix, which most files from other tools lack."""
_ATTEMPTS = 2
"""The number of attempts to read an object from the source. A single faulty transfer does not prove that the object is corrupt."""

_Listing = Mapping[str, Blob]


class VerifiedCopy:
    """A verified copy of a repository in `target`. Each call to `update` copies and verifies only the objects that have
    changed since the previous call.
    """

    def __init__(self, target: BlobStore, progress: Progress) -> None:
        self._target = target
        self._progress = progress
        self._listings: tuple[_Listing, _Listing] | None = None
        self._checked: dict[str, tuple[Blob | None, Blob | None]] = {}
        self._corrupt: set[str] = set()
        self._report: CopyReport | None = None
        self.plans: list[CopyPlan] = []
        """The plans of all updates that found changes."""
        self.repaired: list[str] = []
        """The objects that were corrupt at the target and have been replaced."""
        self.damage: tuple[str, ...] = ()
        """The objects that are corrupt or missing on both sides."""

    def update(self, source: Repository, begin: Callable[[], None] = lambda: None) -> CopyReport:
        """Bring the target up to date with `source`. `begin` is called after the comparison and before anything is
        written.

        Raises `ObjectDamaged` if the data read back from the target differs from what was written. Errors from
        `make_plan` and from storage are propagated.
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
        # The target may still have files from an earlier copy that the source has since lost.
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
                continue  # The object was deleted by pruning or a key replacement after it was listed.
            if not is_intact:
                self._corrupt.add(name)
            self._checked[name] = (blob, _stat(self._target, name))

    def _update_object(self, source: BlobStore, name: str, blob: Blob | None, sha256: str, *, is_there: bool) -> bool:
        """Copy an object to the target unless the target already has an intact version. Return whether the target has
        an intact version afterwards, which is False if neither side had one.
        """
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
        """Check whether the object at the target is intact. `sha256` is its expected hash, or empty if the source has
        no intact version.
        """
        if stored_sha256(self._target, name, self._progress.advance) == sha256:
            return True
        if not _SIGNED.fullmatch(name) or not _intact_sha256(self._target, name):
            return False
        if sha256:
            raise diverged(self._target, f"the content of `{name}` differs at the target")
        return True

    def _copy(self, source: BlobStore, blob: Blob, sha256: str, *, replaces: bool) -> bool:
        """Copy an object and read it back to verify it. Returns False if the source's content does not match `sha256`."""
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
    """Yield an object's content from the source. Raises `ObjectDamaged` if the hash does not match. An I/O error raises
    it too, unless the rest of the repository is also unreadable.
    """
    try:
        yield from checked_content(source, blob, sha256, progress)
    except errors.StorageFailed as problem:
        if getattr(problem.__cause__, "errno", None) != errno.EIO:
            raise
        # Raises an error if the whole storage is unavailable.
        read_all(source, object_names.DESCRIPTION, limit_bytes=LARGEST_DOCUMENT)
        raise damaged(blob.name, problem.why) from problem


def _readable_sha256(source: BlobStore, name: str) -> str:
    """Compute the SHA-256 of an object. Raises `ObjectMissing` if it does not exist and `ObjectDamaged` if it cannot be
    read in full.
    """
    blob = _stat(source, name)
    if blob is None:
        raise missing(name, source)
    digest = hashlib.sha256()
    for chunk in _source_content(source, blob, "", SilentProgress()):
        digest.update(chunk)
    return digest.hexdigest()


def _intact_sha256(store: BlobStore, name: str) -> str:
    """Compute the SHA-256 of an object without relying on a manifest. Returns an empty string after a disk read error
    or if the signature is invalid.
    """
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
    """Return the names of the data files and key slots that the backups need, excluding those that a repair has
    recorded as lost.
    """
    runs = {run.name for point in catalogue.points for run in point.runs}
    slots = {slot.name for point in catalogue.points for slot in needed_slots(repository, point)}
    return (runs | slots) - written_off(repository).files


def _missing(source: Repository, target: Repository, catalogue: Catalogue, there: _Listing) -> Iterator[str]:
    """Yield the damaged manifests and the needed objects that are missing on both sides."""
    yield from _needed(target, catalogue) - there.keys()
    yield from (problem.where or problem.what for problem in catalogue.damage)
    sides = [batch_chains(repository.store, catalogue.named_runs) for repository in (source, target)]
    for point in catalogue.points:
        numbers = {number for chains in sides for number in chains.get(point.id, {}).values()}
        if len(numbers) < max(numbers, default=0) and point.id not in written_off(target).archives:
            yield f"an archive batch after backup {point.id}"
