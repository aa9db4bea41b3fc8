"""Decide whether the next backup can be incremental or must be a full backup.

A full backup is required if the last one is too old or if any data files that would be reused were pruned, lost or
corrupted. This module reads only unencrypted documents, so it does not need a private key. An incremental backup never
builds on a merged data file, because without a private key the writer cannot verify that it is equivalent to the
original files.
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
    """The conditions for taking a full backup even though an incremental backup is possible."""

    max_age: timedelta = timedelta(hours=24)
    max_ratio: float = 8.0
    """The maximum total size of the incremental state files since the last full backup, as a multiple of that backup's size."""
    is_readable: bool = False
    """Whether the writer must be able to decrypt the new backup."""
    kept_epochs: Collection[EpochId] = ()
    """The earlier encryption keys (key epochs) that this host still holds. The new backup may depend on files that were
    encrypted with them.
    """
    forced: str = ""
    """The caller's reason for forcing a full backup, if any."""

    def reason(self, memory: WriterMemory, now: datetime) -> str:
        """Return the reason why a full backup is due, or an empty string if it is not."""
        if self.forced:
            return self.forced
        if not timedelta(0) <= now - memory.based_at < self.max_age:  # The age is negative if the clock was ahead.
            return f"the last full backup was taken at {memory.based_at:%Y-%m-%d %H:%M} UTC"
        if sum(run.size for run in memory.chain) > self.max_ratio * memory.base.size:
            return (
                f"the changes since the last full backup are more than {self.max_ratio:g} times the size of that backup"
            )
        return ""


def swept_since(repository: Repository, memory: WriterMemory) -> str:
    """Check whether a deletion in the repository since the last backup makes a full backup necessary. Return the
    reason, or an empty string if it does not.
    """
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
        # Take a full backup, because an incremental backup would depend on the deleted backup's files and keep them in
        # storage.
        return "a backup was deleted manually"
    declared = {
        name for manifest in following if isinstance(manifest.change, Sweep) for name in manifest.change.deleted
    }
    gone = declared & {run.name for run in _remembered(memory)}
    return f"maintenance has deleted {len(gone)} of the last backup's files" if gone else ""


def lost_run(repository: Repository, memory: WriterMemory) -> str:
    """Return the reason why the last backup's data files cannot be reused, such as loss or reported corruption, or an
    empty string if they can.
    """
    wanted = _remembered(memory)
    # List only the directories that contain these files, because the lineage may have 100,000 archive batches.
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
    """Check whether this host could decrypt the next backup if that backup were incremental. Return the reason if it
    could not, or an empty string if it could.

    `epoch` is the host's current encryption key, and `kept` lists the earlier keys that it still has.
    """
    if epoch is None:
        return ""
    base_epoch = epoch_of_run(repository, memory.base)
    if base_epoch is None:
        return "the last full backup cannot be read"
    return "" if base_epoch in (epoch.id, *kept) else "it is the first backup encrypted with today's key"


def newest_lineage(repository: Repository, cluster: str, cluster_id: str) -> str:
    """Return the ID of the cluster's newest lineage (chain of backups). Return an empty string if the cluster has no
    lineage, or if the manifest chain of the newest one is broken.

    `cluster_id` is the etcd cluster ID, if known. It distinguishes clusters that have the same name.

    Raises `RepositoryRolledBack` or `RepositoryNewer`. Other corruption in old backups does not prevent a new backup.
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
