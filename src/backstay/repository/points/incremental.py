"""Decides whether a new point can continue the last one, or needs a new base.

A new base is needed if the last base is old, or if runs of the last point were swept, lost or damaged. This module reads only
public documents, so it needs no identity. A point never continues a merged run: without an identity, the writer cannot check that
the merged run is equivalent to the original runs.
"""

from collections.abc import Collection
from dataclasses import dataclass
from datetime import datetime, timedelta

from backstay.crypto.object_encryption import EpochId, EpochKey
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import BROKEN, read_catalogue
from backstay.repository.lineage.commit import OvertakenError, read_following, require_seen
from backstay.repository.lineage.maintenance_changes import Sweep, is_by_hand
from backstay.repository.lineage.manifest import RunReference
from backstay.repository.points.damage import epoch_of_run
from backstay.repository.points.writer_state import WriterMemory
from backstay.repository.repository import Repository
lazy from backstay.repository.lineage.lineage_ids import is_of_other_cluster
lazy from backstay.repository.notes.write_offs import written_off


@dataclass(frozen=True, slots=True)
class BaseRule:
    """When to make a new base although the last point could be continued."""

    max_age: timedelta = timedelta(hours=24)
    max_ratio: float = 8.0
    """The largest size of the state runs since the last base, as a multiple of the size of that base."""
    is_readable: bool = False
    """Whether the writer must be able to read the new point."""
    kept_epochs: Collection[EpochId] = ()
    """The earlier keys that the writer has too, and on which the new point may rest."""
    forced: str = ""
    """Why the caller wants a full backup in any case."""

    def reason(self, memory: WriterMemory, now: datetime) -> str:
        """Why a new base is due; empty if it is not."""
        if self.forced:
            return self.forced
        if not timedelta(0) <= now - memory.based_at < self.max_age:  # the age is negative if a clock was ahead
            return f"the last full backup was taken at {memory.based_at:%Y-%m-%d %H:%M} UTC"
        if sum(run.size for run in memory.chain) > self.max_ratio * memory.base.size:
            return (
                f"the changes since the last full backup are more than {self.max_ratio:g} times the size of that backup"
            )
        return ""


def swept_since(repository: Repository, memory: WriterMemory) -> str:
    """Why a deletion prevents continuing the last point; empty if none affects this point."""
    if not require_seen(repository, memory.lineage, memory.sequence, memory.head):
        return "maintenance has deleted the record of the last backup"
    try:
        following = read_following(repository, memory.lineage, memory.sequence)
    except OvertakenError:
        lost = written_off(repository).manifests
        if any(gap.lineage == memory.lineage and gap.last > memory.sequence for gap in lost):
            return "the repository has been repaired since the last backup"
        raise
    if any(is_by_hand(manifest.change) for manifest in following):
        return "a backup was deleted manually"  # whose files would else stay for as long as the new one
    declared = {
        name for manifest in following if isinstance(manifest.change, Sweep) for name in manifest.change.deleted
    }
    gone = declared & {run.name for run in _remembered(memory)}
    return f"maintenance has deleted {len(gone)} of the last backup's files" if gone else ""


def lost_run(repository: Repository, memory: WriterMemory) -> str:
    """Why the remembered runs cannot be continued; empty if all exist, and nobody has reported damage."""
    wanted = _remembered(memory)
    # Only the folders of these runs, because the lineage may have a hundred thousand batches.
    folders = dict.fromkeys(f"{run.name.rpartition('/')[0]}/" for run in wanted)
    there = {blob.name: blob.size for folder in folders for blob in repository.store.list(folder)}
    lost = [run for run in wanted if there.get(run.name) != run.size]
    if lost:
        return f"{len(lost)} of the last backup's {len(wanted)} files cannot be found in storage"
    reported = repository.damage_reports.read()
    epochs = set(filter(None, map(object_names.slot_epoch, reported)))
    for run in wanted:
        if run.name in reported or (epochs and epoch_of_run(repository, run) in epochs):
            return "a file in the last backup was found to be corrupt"
    return ""


def earlier_key(repository: Repository, memory: WriterMemory, epoch: EpochKey | None, kept: Collection[EpochId]) -> str:
    """Why a writer with the keys `epoch` and `kept` could not read a point that continues the last one; else empty."""
    if epoch is None:
        return ""
    base_epoch = epoch_of_run(repository, memory.base)
    if base_epoch is None:
        return "the last full backup cannot be read"
    return "" if base_epoch in (epoch.id, *kept) else "it is the first backup encrypted with today's key"


def newest_lineage(repository: Repository, cluster: str, cluster_id: str) -> str:
    """The newest lineage of this cluster; empty if it has none, or if the chain of the newest is damaged.

    `cluster_id` is etcd's, if it is known: two clusters may have been given the same name.

    Raises `RepositoryRolledBack` and `RepositoryNewer`. Other damage of old backups does not prevent a new backup.
    """
    catalogue = read_catalogue(repository)
    for problem in catalogue.damage:
        if not isinstance(problem, BROKEN):
            raise problem
    own = [point.lineage for point in catalogue.points if point.cluster == cluster]
    own = [lineage for lineage in own if not is_of_other_cluster(lineage, cluster_id)]
    broken = {lineage.id for lineage in catalogue.lineages if lineage.damage is not None}
    return own[-1] if own and own[-1] not in broken else ""


def _remembered(memory: WriterMemory) -> tuple[RunReference, ...]:
    return (memory.base, *memory.chain, *(history.run for history in memory.histories))
