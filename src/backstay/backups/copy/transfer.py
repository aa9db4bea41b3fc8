"""Copy the missing objects of a repository to the target.

Each object is hashed in transit and is not stored if its SHA-256 does not match. Data files are copied before the
manifests that refer to them, so an interrupted copy lists only complete backups and can be resumed. Objects found at
the target are skipped, and are never deleted.
"""

import hashlib
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial

from backstay import errors
from backstay.backups.copy.plan import CopyPlan, chain, make_plan
from backstay.blobs.interface import Blob, BlobStore
from backstay.crypto.object_encryption import damaged
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import Catalogue, read_catalogue
from backstay.repository.lineage.commit import put_once, put_run
from backstay.repository.notes.write_offs import written_off
from backstay.repository.repository import Repository, open_repository
from backstay.repository.run.reader import missing
from backstay.telemetry import Progress


@dataclass(frozen=True, slots=True)
class CopyReport:
    """The result of copying a repository: what was copied, and the target (opened without a private key) with its
    updated catalogue.
    """

    plan: CopyPlan
    copied_objects: int
    copied_bytes: int
    target: Repository
    catalogue: Catalogue
    damaged_batches: tuple[str, ...] = ()
    """The archive batches that are missing or truncated at the target."""


def copy_repository(
    repository: Repository, target: BlobStore, *, progress: Progress, begin: Callable[[], None] = lambda: None
) -> CopyReport:
    """Copy all missing objects to `target`. No private key is needed. `begin` is called after the comparison and before
    anything is written.

    Raises `ObjectDamaged` if an object's size or SHA-256 is wrong, except for archive batches, which are skipped and
    listed in the report. Raises `ObjectMissing` if an object disappears from the source or the target. A corrupt
    catalogue also raises an error, and errors from `make_plan` and from storage are propagated.
    """
    catalogue = read_catalogue(repository).require_intact()
    plan = make_plan(repository, catalogue, target)
    hashes = known_hashes(repository, catalogue)
    begin()
    progress.begin("copying", plan.missing_bytes)
    copied, skipped = list[Blob](), list[str]()
    for blob in plan.missing:
        content = partial(checked_content, repository.store, blob, hashes(blob.name), progress)
        try:
            store_object(target, blob, content)
        except errors.ObjectDamaged:
            if blob.name not in plan.batches:
                raise
            skipped.append(blob.name)
        else:
            copied.append(blob)
    opened, listed = compared_target(repository, catalogue, target)
    return CopyReport(plan, len(copied), sum(blob.size for blob in copied), opened, listed, (*skipped, *plan.cut_short))


def _documents(catalogue: Catalogue) -> dict[str, str]:
    """Return the SHA-256 of every manifest in the catalogue, keyed by object name."""
    return {manifest.where: manifest.sha256 for manifest in chain(catalogue)}


def known_hashes(repository: Repository, catalogue: Catalogue) -> Callable[[str], str]:
    """Return a function that maps an object name to its expected SHA-256, or to an empty string if none is known."""
    slots = {slot.name: slot.sha256 for manifest in chain(catalogue) for slot in manifest.slots}
    hashes = slots | dict(written_off(repository).slots) | _documents(catalogue)
    return lambda name: object_names.run_sha256(name) if object_names.is_run(name) else hashes.get(name, "")


def checked_content(source: BlobStore, blob: Blob, sha256: str, progress: Progress) -> Iterator[bytes]:
    """Yield an object's content in chunks. Raises `ObjectDamaged` after the last chunk if the size or hash is wrong, so
    that `put` does not store the object.
    """
    digest = hashlib.sha256()
    size = 0
    try:
        with closing(source.get(blob.name)) as chunks:
            for chunk in chunks:
                digest.update(chunk)
                size += len(chunk)
                progress.advance(len(chunk))
                yield chunk
    except errors.BlobNotFound as problem:
        raise missing(blob.name, source) from problem  # The object may have been pruned since it was listed.
    if size != blob.size or (sha256 and digest.hexdigest() != sha256):
        raise damaged(blob.name, f"its size is {size} bytes and its SHA-256 checksum is {digest.hexdigest()}")


def store_object(target: BlobStore, blob: Blob, content: Callable[[], Iterator[bytes]]) -> None:
    """Upload an object that is missing from the target.

    Raises `CopyDiverged` if the target has a different manifest with the same name, and `ObjectMissing` if any other
    object has the wrong size after the upload. Errors from `content` are propagated.
    """
    name = blob.name
    if object_names.parse_manifest_name(name) is not None:
        # Another process may have stored this manifest in the meantime, in which case the contents must match.
        if not put_once(target, name, b"".join(content())):
            raise errors.CopyDiverged(
                "another process modified the target during the copy",
                where=target.location,
                why=f"`{name}` now differs from the source",
            )
        return
    with suppress(errors.BlobExists):
        put_run(target, name, content, blob.size)
    if target.stat(name).size != blob.size:
        raise errors.ObjectMissing(
            f"`{name}` is missing or incomplete at the target, although the storage confirmed the upload",
            where=target.location,
            next_step="check the logs and free disk space of the target storage, then repeat the copy with an empty "
            "target location",
        )


def compared_target(repository: Repository, catalogue: Catalogue, target: BlobStore) -> tuple[Repository, Catalogue]:
    """Open the target repository and verify that it contains all of the source's manifests."""
    opened = open_repository(target, (), roots=repository.description.root)
    copied = read_catalogue(opened)
    if not catalogue.damage:
        copied.require_intact()
    if not _documents(catalogue).items() <= _documents(copied).items():
        raise errors.CopyDiverged(
            "the copy finished, but the source and the target do not list the same backups", where=target.location
        )
    return opened, copied
