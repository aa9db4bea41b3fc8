"""Check the files in a repository and plan a repair, without modifying anything.

A corrupt file is replaced with an intact copy if there is one, including an old object version in a bucket. Otherwise,
the action depends on the type of file:

* Essential data file (base, state, merged or entries): the backups that need it are declared lost.
* Revision history file: the affected backups are kept, but can be restored only at their own revision.
* Control-plane files, archive batch or manifest: the file is declared lost and the other backups are kept.
* Key slot (a data key encrypted to one recipient): the slot is recreated if a supplied private key can decrypt another
  slot for the same data key.
* Retention hold: all backups get a new hold, because it is unknown which backups the old one protected.

A backup declared lost earlier is normally reinstated if its files are recovered.

Only missing files and incorrect contents count as corruption. A storage error aborts the repair, and a backup is left
unchanged if the required private key is missing.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from backstay import errors
from backstay.backups.repair.documents import (
    SeenManifests,
    lost_manifests,
    overlay_documents,
    overlay_hidden_ends,
    overlay_manifests,
)
from backstay.blobs.interface import BlobStore
from backstay.blobs.wrappers.overlay import OverlayStore
from backstay.crypto.object_encryption import EpochId, ObjectClass
from backstay.repository import object_names
from backstay.repository.archive.index import batch_chains
from backstay.repository.archive.timeline import Timeline
from backstay.repository.damage_reports import stored_sha256
from backstay.repository.lineage.catalogue import Catalogue, read_catalogue
from backstay.repository.lineage.maintenance_changes import Expiry
from backstay.repository.lineage.manifest import Manifest, RunReference
from backstay.repository.lineage.point_states import as_promised
from backstay.repository.losses import Losses
from backstay.repository.notes.write_offs import written_off
from backstay.repository.points.damage import ESSENTIAL, epoch_of_run, expected_sha256, lost_points, needed_slots
from backstay.repository.points.extra_backups import extra_backups
from backstay.repository.repository import Repository, sha256_text
from backstay.repository.retention import holds
from backstay.repository.run.reader import RunReader
from backstay.telemetry import Progress

_NOTES = (object_names.WRITE_OFFS, object_names.CONFIRMATIONS, object_names.RELEASES, holds.PREFIX)
"""The prefixes of the objects that are never deleted. If such an object exists only in a replica, the repository has lost it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RepairPlan:
    """The actions that a repository repair will take. `catalogue` lists the backups as they are before the repair
    declares any of them lost.
    """

    catalogue: Catalogue
    copy: Mapping[str, BlobStore]
    """Maps the name of each corrupt file to the storage that has an intact copy."""
    new_slots: Mapping[str, bytes] = field(repr=False)
    quarantine: tuple[str, ...]
    """The corrupt data files to move to quarantine. Their data also exists in intact files, but a restore might read
    the corrupt files as long as they remain in place.
    """
    write_off: tuple[Manifest, ...]
    drop_history: tuple[Manifest, ...]
    faded_extras: tuple[Manifest, ...]
    """The extra (unscheduled) backups that will lose their revision history, a subset of `drop_history`. These backups
    were taken to preserve that history, so they should be copied from another repository if possible.
    """
    bring_back: tuple[Manifest, ...]
    """The previously written-off backups whose files are available again."""
    losses: Losses
    intact: frozenset[str]
    """The names of the data files and key slots that will be usable after the repair."""
    needs_identity: tuple[str, ...]
    """The corrupt key slots that cannot be replaced with any of the supplied private keys."""

    @property
    def lost_holds(self) -> list[str]:
        """The names of the retention holds that cannot be read."""
        return sorted(name for name in self.losses.files if name.startswith(holds.PREFIX))

    @property
    def loses_data(self) -> bool:
        """Whether the repair involves data loss that the operator must confirm."""
        return bool(self.write_off or self.drop_history or replace(self.losses, slots={}))

    @property
    def changes_anything(self) -> bool:
        """Whether the plan contains any action to apply."""
        return bool(self.copy or self.new_slots or self.quarantine or self.bring_back or self.loses_data)


def plan_repair(
    repository: Repository,
    view: OverlayStore,
    *,
    copies: Sequence[BlobStore],
    versions: Sequence[BlobStore],
    seen: SeenManifests,
    recipients: Collection[str],
    progress: Progress,
) -> RepairPlan:
    """Plan the repair of `repository`, which is read through the overlay `view`. `recipients` contains the IDs of the
    supplied private keys.

    Storage errors and errors from `lost_manifests` are propagated.
    """
    copies = (*versions, *copies)
    overlay_hidden_ends(repository, view, versions)
    overlay_documents(view, copies, _NOTES, repository.id)
    overlay_manifests(repository, view, copies, seen)
    accepted = written_off(repository)
    gaps = lost_manifests(repository, seen)
    repository.losses = accepted | Losses(manifests=gaps)
    catalogue = read_catalogue(repository).require_intact()

    files = _Files(view, copies, progress)
    runs = {run for point in catalogue.points for run in _possible_runs(point)}
    progress.begin("reading all files", sum(run.size for run in runs if run.name in files.sizes))
    for point in catalogue.points:
        files.check_runs(point)
    bring_back = _found_again(repository, catalogue, files)
    keys = _plan_keys(repository, catalogue, files, [run for run in runs if run.name in files.intact], recipients)
    usable = {run.name: run.size for run in runs if run.name in files.intact and run.name not in keys.lost_runs}

    write_off: list[Manifest] = []
    drop_history: list[Manifest] = []
    quarantine: set[str] = set()
    lost_files = set(holds.unreadable_holds(repository))
    for point in catalogue.points:
        best = as_promised(point, usable)
        lost = [run for run in best.runs if run.name not in usable]
        unusable = {run.name for run in _possible_runs(point) if run.name in files.sizes and run.name not in usable}
        lost_files.update(run.name for run in lost)
        if any(run.kind in ESSENTIAL for run in lost):
            write_off.append(point)
            lost_files |= unusable
            continue
        quarantine |= unusable - {run.name for run in best.runs}
        if any(run.kind is ObjectClass.HISTORY for run in lost):
            drop_history.append(point)
    archive = _archive_losses(repository, catalogue, files)
    extra = extra_backups(repository, drop_history)
    return RepairPlan(
        catalogue=catalogue,
        copy=dict(view.sources),
        new_slots=keys.new_slots,
        quarantine=tuple(sorted(quarantine)),
        write_off=tuple(write_off),
        drop_history=tuple(drop_history),
        faded_extras=tuple(point for point in drop_history if point.id in extra),
        bring_back=bring_back,
        losses=Losses(
            manifests=gaps,
            files=(archive.files | lost_files) - accepted.files,
            slots={name: sha256_text(slot) for name, slot in keys.new_slots.items()},
            archives=archive.archives - accepted.archives,
        ),
        intact=frozenset({*files.intact, *keys.new_slots} - keys.lost_runs),
        needs_identity=tuple(keys.needs_identity),
    )


def _possible_runs(point: Manifest) -> Iterator[RunReference]:
    """Yield every data file that a restore of the backup might read, including merged files and their originals."""
    yield from point.runs
    for originals in point.replaced.values():
        yield from originals
    if point.fallback is not None:
        yield from (run for run in _possible_runs(point.fallback) if run.kind in ESSENTIAL)


class _Files:
    """Verifies the hashes of a repository's data files and encrypted keys (key slots), checking each file once. If a
    file is corrupt and one of the stores in `copies` has an intact version, `view` reads that version from then on.
    """

    def __init__(self, view: OverlayStore, copies: Sequence[BlobStore], progress: Progress) -> None:
        self._view = view
        self._progress = progress
        self._checked: set[tuple[str, str]] = set()
        self.copies = copies
        self.sizes = {blob.name: blob.size for blob in (*view.list(object_names.RUNS), *view.list(object_names.KEYS))}
        self.intact: dict[str, str] = {}
        """The SHA-256 of each intact file, keyed by file name."""

    def check_runs(self, point: Manifest) -> None:
        # Data files are pruned after they have been merged into another file. Check those pruned originals only if a
        # current data file is lost, because they are not needed otherwise.
        results = [self.check(run.name, run.sha256) for run in point.runs]
        for run in _possible_runs(point):
            if run.name in self.sizes or not all(results):
                self.check(run.name, run.sha256)

    def check(self, name: str, sha256: str) -> bool:
        """Check whether an intact version of the file is available. If the repository's version is corrupt but an
        intact copy exists elsewhere, later reads use that copy.
        """
        if name not in self.intact and (name, sha256) not in self._checked:
            self._checked.add((name, sha256))
            self._find(name, sha256)
        return self.intact.get(name) == sha256

    def _find(self, name: str, sha256: str) -> None:
        # Read the file from the repository under repair twice, so that a single faulty transfer does not cause a backup
        # to be declared lost.
        for store in (self._view, self._view, *self.copies):
            if stored_sha256(store, name, self._progress.advance) == sha256:
                self.intact[name] = sha256
                if store is not self._view:
                    self._view.sources[name] = store
                    self.sizes[name] = store.stat(name).size
                return


def _found_again(repository: Repository, catalogue: Catalogue, files: _Files) -> tuple[Manifest, ...]:
    """Return the backups that an earlier repair declared lost but that can now be restored again. Backups that have
    since been replaced are omitted.
    """
    marks = {lineage.id: lineage.states.marks for lineage in catalogue.lineages}
    replaced = {point.original for point in catalogue.points}
    found = []
    for point in catalogue.expired:
        change = marks[point.lineage][point.sequence].change
        if isinstance(change, Expiry) and not change.plan and point.original not in replaced:
            essential = point.of_kind(*ESSENTIAL)
            was_lost = not written_off(repository).files.isdisjoint(run.name for run in essential)
            if was_lost and all(files.check(run.name, run.sha256) for run in essential):
                files.check_runs(point)
                for slot in point.slots:
                    files.check(slot.name, expected_sha256(repository, slot))
                found.append(point)
    without_key = lost_points(repository, found)
    return tuple(point for point in found if point.id not in without_key)


@dataclass(slots=True)
class _KeyPlan:
    new_slots: dict[str, bytes] = field(default_factory=dict)
    needs_identity: list[str] = field(default_factory=list)
    lost_runs: set[str] = field(default_factory=set)
    """The intact data files whose encryption key is lost."""


def _plan_keys(
    repository: Repository, catalogue: Catalogue, files: _Files, runs: Sequence[RunReference], given: Collection[str]
) -> _KeyPlan:
    plan = _KeyPlan()
    if not repository.is_sealed:
        return plan
    recipients = {recipient.id: recipient for recipient in repository.trust.recipients}
    named = dict.fromkeys(slot for point in catalogue.points for slot in needed_slots(repository, point))
    damaged = {
        slot.name: recipient
        for slot in named
        if (recipient := recipients.get(object_names.slot_recipient(slot.name) or "")) is not None
        and not files.check(slot.name, expected_sha256(repository, slot))
        and not files.check(slot.name, slot.sha256)
    }
    by_epoch: dict[EpochId, list[RunReference]] = {}
    for run in runs:
        if (epoch := epoch_of_run(repository, run)) is not None:
            by_epoch.setdefault(epoch, []).append(run)
    slots = [name for name in files.sizes if object_names.slot_kind(name) is not None]
    for epoch, sealed in by_epoch.items():
        stored = [name for name in slots if object_names.slot_epoch(name) == epoch]
        wanted = {name: recipient for name, recipient in damaged.items() if object_names.slot_epoch(name) == epoch}
        if not stored:
            wanted = {object_names.slot(epoch, to.id, to.type): to for to in recipients.values()}
        if not wanted:
            continue
        if _can_decrypt(repository, sealed[0]) and (key := repository.key_of(epoch, sealed[0].name)) is not None:
            plan.new_slots |= {name: repository.wrap(key, recipient) for name, recipient in wanted.items()}
        elif all(name in damaged and damaged[name].id in given for name in stored):
            plan.lost_runs.update(run.name for run in sealed)
        else:
            plan.needs_identity += sorted(wanted)
    return plan


def _can_decrypt(repository: Repository, run: RunReference) -> bool:
    """Check whether the stored data key really decrypts the data file `run`. Anyone who knows a recipient's public key
    can store an encrypted data key, so the key could be wrong.
    """
    try:
        RunReader(repository.store, run.name, run.size, run.kind, repository=repository.id, keys=repository.key_of)
    except errors.KeyUnavailable, errors.ObjectDamaged:
        return False
    return True


def _archive_losses(repository: Repository, catalogue: Catalogue, files: _Files) -> Losses:
    """Return the corrupt archive batches and the backups after which the change archive has a gap."""
    chains = batch_chains(repository.store, catalogue.named_runs)
    copied = [batch_chains(copy, catalogue.named_runs) for copy in files.copies]
    lost: set[str] = set()
    gaps: set[str] = set()
    for point in (point.id for point in catalogue.points if point.id in chains):
        batches = {name: number for own in (chains, *copied) for name, number in own.get(point, {}).items()}
        intact = {name for name in batches if files.check(name, object_names.run_sha256(name))}
        damaged = chains[point].keys() - intact
        lost |= damaged
        if damaged or len({batches[name] for name in intact}) < max(chains[point].values()):
            gaps.add(point)
    # If a private key is available, also read the archive batches, because some gaps in the archive cannot be detected
    # from the file names alone.
    timeline = Timeline(repository, catalogue.points)
    gaps.update(window.point.id for window in timeline.windows if window.problem and window.problem in timeline.damage)
    return Losses(files=frozenset(lost), archives=frozenset(gaps))
