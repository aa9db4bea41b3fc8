"""Compare a repository with a copy of it: list the files that are missing from the copy, and check that the files in
both match. Used by `transfer`, `verified_copy` and `copy --dry-run`.

A copy is the same repository at another location, with the same ID and identical contents. The files stay encrypted, so
no private key is needed.

Maintenance runs only on the source. The manifests that record its changes are copied too, so pruning deletes the same
files at both locations.

Unreferenced data files are normally skipped. Maintenance leases and pins (markers that protect a backup while it is
being read) apply to only one location and are not copied.
"""

from collections.abc import Iterator, Mapping, Set
from dataclasses import dataclass

from backstay import errors
from backstay.backups.retention.policy_check import every_point
from backstay.blobs.interface import Blob, BlobStore, read_all
from backstay.crypto.object_encryption import ObjectClass
from backstay.crypto.signatures import LARGEST_DOCUMENT
from backstay.repository import object_names
from backstay.repository.archive.garbage import garbage_batches
from backstay.repository.archive.index import batches_in
from backstay.repository.lineage.catalogue import Catalogue
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.lineage.point_states import as_stored
from backstay.repository.notes.write_offs import written_off
from backstay.repository.repository import Repository, sha256_text
from backstay.repository.retention import holds

_STAYS = ("gc/", "pins/", object_names.FORWARDING, object_names.SILENCES)
"""The name prefixes of objects that apply to only one location and are not copied: maintenance leases, pins on backups
in use, the notice that a repository has moved, and alert silences.
"""


@dataclass(frozen=True, slots=True)
class CopyPlan:
    """A plan for copying a repository. `missing` lists the objects to copy, in order.

    `present` is the number of objects that the target already has, and `absent` lists the data files that are missing
    from the source itself.
    """

    source: str
    target: str
    missing: tuple[Blob, ...]
    present: int
    absent: tuple[str, ...]
    points: int
    """The number of backups that will be added to the target."""
    batches: frozenset[str] = frozenset()
    """The names of the archive batches. They are tracked separately so that a corrupt batch does not prevent the
    backups from being copied.
    """
    cut_short: tuple[str, ...] = ()
    """The archive batches that are truncated at the target."""
    objects: tuple[Blob, ...] = ()
    """All source objects that the target should contain, in copy order."""

    @property
    def missing_bytes(self) -> int:
        """The total number of bytes to copy."""
        return sum(blob.size for blob in self.missing)


def make_plan(repository: Repository, catalogue: Catalogue, target: BlobStore, *, repairs: bool = False) -> CopyPlan:
    """Compare `repository` with `target` and return the copy plan. If `catalogue` is corrupt, the plan also includes
    unreferenced data files.

    Raises `CopyDiverged` if the target is a different repository, or if a file has a different size there. Size
    differences are allowed if `repairs` is true, and are always allowed for archive batches and replacement key slots.
    Storage errors are propagated.
    """
    here = {blob.name: blob for blob in repository.store.list() if not blob.name.startswith(_STAYS)}
    there = {blob.name: blob for blob in target.list() if not blob.name.startswith(_STAYS)}
    _refuse_another(repository, target, there)
    _refuse_diverged(catalogue, target, there, here.keys())
    sizes = {name: blob.size for name, blob in here.items()}
    needed = {run.name for point in every_point(catalogue, sizes) for run in point.runs}
    batches = _batches(repository, catalogue, here, there)
    losses = written_off(repository)
    lost = {
        name
        for name in filter(object_names.is_run, losses.files)
        if name not in here or repository.damage_reports.is_damaged(name, object_names.run_sha256(name))
    }
    runs = needed | _runs_awaiting_sweep(catalogue, sizes) | batches
    if catalogue.damage:
        runs |= set(filter(object_names.is_run, here))
    order = list(_order(here, catalogue, runs - lost))
    resized = [name for name in order if name in there and there[name].size != here[name].size]
    changed = [name for name in resized if name not in batches and name not in losses.slots]
    if changed and not repairs:
        raise diverged(
            target,
            f"`{changed[0]}` is {there[changed[0]].size} bytes at the target but {here[changed[0]].size} bytes at the source",
        )
    missing = tuple(here[name] for name in order if name not in there)
    new = [point for point in catalogue.points if point.where not in there]
    return CopyPlan(
        repository.store.location,
        target.location,
        missing,
        len(order) - len(missing),
        tuple(sorted(needed - lost - here.keys())),
        len(new),
        frozenset(batches),
        tuple(name for name in resized if name in batches and there[name].size < here[name].size),
        tuple(here[name] for name in order),
    )


def repository_objects(store: BlobStore) -> dict[str, Blob]:
    """Return the objects in `store` that are eligible for copying, keyed by name."""
    prefixes = (object_names.DESCRIPTION, *object_names.PREFIXES)
    return {
        blob.name: blob for blob in store.list() if blob.name.startswith(prefixes) and not blob.name.startswith(_STAYS)
    }


def _batches(
    repository: Repository, catalogue: Catalogue, here: Mapping[str, Blob], there: Mapping[str, Blob]
) -> set[str]:
    """Return the archive batches that may be needed for point-in-time recovery. Batches that the target already has are
    always included.
    """
    batches = batches_in(here.values(), catalogue.named_runs)
    new = [blob for blob in batches if blob.name not in there]
    garbage = garbage_batches(repository, catalogue, list(here.values()), new)
    return {blob.name for blob in batches} - {blob.name for blobs in garbage.values() for blob in blobs}


def _runs_awaiting_sweep(catalogue: Catalogue, sizes: Mapping[str, int]) -> set[str]:
    """Return the backups' files, including those that are waiting to be pruned: superseded data files, and history
    files that are no longer retained.

    These files are still copied until pruning has confirmed that they can be deleted.
    """
    named = {manifest.where: manifest for manifest in chain(catalogue)}
    found = set()
    for point in every_point(catalogue, sizes):
        found |= {run.name for run in as_stored(point, sizes).runs}
        found |= {run.name for run in named[point.where].of_kind(ObjectClass.HISTORY)}
    return found


def _refuse_another(repository: Repository, target: BlobStore, there: Mapping[str, Blob]) -> None:
    """Raise `CopyDiverged` if the target is a different repository, or `RepositoryExists` if it contains only unrelated files."""
    public = [name for name in there if name == object_names.DESCRIPTION or object_names.trust_number(name) is not None]
    for name in public:
        if _content(target, name) != _content(repository.store, name):
            raise diverged(target, f"the content of `{name}` differs at the target")
    if there and not public:
        raise errors.RepositoryExists(
            "the target already contains files that do not belong to a copy of this repository",
            where=target.location,
            why=f"one of these files is `{min(there)}`",
            next_step="choose an empty location for the copy",
        )


def _refuse_diverged(catalogue: Catalogue, target: BlobStore, there: Mapping[str, Blob], here: Set[str]) -> None:
    """Raise `CopyDiverged` if the target repository has diverged from the source. Each manifest at the target must
    match the source's, unless the source has since removed it.

    The source's catalogue may be slightly out of date, and another process may already have copied a newer manifest. A
    manifest is therefore also accepted if it appears in the source's file listing (`here`).
    """
    known = {(manifest.lineage, manifest.sequence): manifest.sha256 for manifest in chain(catalogue)}
    first: dict[str, int] = {}
    for lineage, sequence in known:
        first[lineage] = min(first.get(lineage, sequence), sequence)
    for name in sorted(there):
        position = object_names.parse_manifest_name(name)
        if position is None or (position[0] in first and position[1] < first[position[0]]):
            continue
        if position not in known:
            if name in here or (catalogue.damage and _is_followed(position, here)):
                continue
            raise diverged(target, f"the manifest `{name}` exists at the target but not at the source")
        # Each manifest contains the hash of its predecessor, so it is enough to compare the newest manifest of each
        # lineage.
        following = object_names.manifest(position[0], position[1] + 1)
        if following not in there and sha256_text(_content(target, name) or b"") != known[position]:
            raise diverged(target, f"the content of `{name}` differs at the target")


def _is_followed(position: tuple[str, int], here: Set[str]) -> bool:
    """Check whether the source has a later manifest than `position` in the same lineage (chain of backups). A later
    manifest shows that the one at `position` once existed at the source.
    """
    positions = filter(None, map(object_names.parse_manifest_name, here))
    return any(lineage == position[0] and sequence > position[1] for lineage, sequence in positions)


def chain(catalogue: Catalogue) -> Iterator[Manifest]:
    """Yield every manifest in sequence order within each lineage, including manifests signed by revoked hosts."""
    for lineage in catalogue.lineages:
        yield from sorted((*lineage.manifests, *lineage.ignored), key=lambda manifest: manifest.sequence)


def _order(here: Mapping[str, Blob], catalogue: Catalogue, needed: Set[str]) -> Iterator[str]:
    """Yield the names of the objects to copy in dependency order, so that data files are copied before the manifests
    that refer to them.
    """
    yield from sorted(name for name in here if object_names.trust_number(name) is not None)
    if object_names.DESCRIPTION in here:
        yield object_names.DESCRIPTION
    yield from sorted(name for name in here if name.startswith(object_names.CONFIRMATIONS))
    yield from sorted(name for name in here if object_names.slot_kind(name) is not None)
    yield from sorted(name for name in here if name in needed)
    # Copy retention holds before manifests, so that an interrupted copy does not leave a backup without its hold.
    yield from sorted(name for name in here if name.startswith(holds.PREFIX))
    if catalogue.damage:
        yield from sorted(filter(object_names.parse_manifest_name, here))
    else:
        yield from (manifest.where for manifest in chain(catalogue) if manifest.where in here)
    others = (
        object_names.TRUST,
        object_names.CONFIRMATIONS,
        object_names.KEYS,
        object_names.RUNS,
        object_names.MANIFESTS,
        holds.PREFIX,
    )
    yield from sorted(name for name in here if name.startswith(object_names.PREFIXES) and not name.startswith(others))


def _content(store: BlobStore, name: str) -> bytes | None:
    try:
        return read_all(store, name, limit_bytes=LARGEST_DOCUMENT)
    except errors.BlobNotFound:
        return None


def diverged(target: BlobStore, why: str) -> errors.BackstayError:
    """Return the error to raise when the target is not a copy of the source."""
    return errors.CopyDiverged(
        "the repository at the target is not a copy of the source, so nothing was copied",
        where=target.location,
        why=why,
    )
