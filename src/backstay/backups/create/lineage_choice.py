"""Choose the lineage (chain of consecutive backups) that a new backup joins, by comparing the backup with this host's
previous ones.
"""

from collections.abc import Iterable
from typing import NamedTuple

from backstay.formats.break_kind import BreakKind
from backstay.history.breaks import continues_whole
from backstay.history.fingerprint import Fingerprint
from backstay.history.last_backups import LastBackup
from backstay.history.ledger import Compared
from backstay.repository.lineage.lineage_ids import is_of_other_cluster, lineage_id, lineage_of
from backstay.repository.points.incremental import newest_lineage
from backstay.repository.repository import Entropy, Repository


class LineageChange(NamedTuple):
    """A decision to switch to another backup lineage. `reason` is empty if no switch is needed. If `lineage` is empty,
    a new lineage is started.
    """

    reason: str = ""
    lineage: str = ""


def lineage_change(found: Compared, repository_id: str, max_key_loss: float) -> LineageChange:
    """Decide whether the new backup continues the same chain of backups (lineage) as the last backup, or belongs in a
    different one.
    """
    new = found.new
    last = found.last
    remembered = found.memory.remembered
    if last is None:
        return LineageChange()
    if found.broken is not None and found.broken.kind is BreakKind.CHANGES_LOST:
        return LineageChange(found.broken.evidence)
    state = new.state
    present = lineage_of(last.id)

    def first_continued(backups: Iterable[LastBackup]) -> LastBackup | None:
        return next((older for older in backups if continues_whole(state, older.fingerprint(), max_key_loss)), None)

    # A member whose disk was wiped may have rejoined its original cluster.
    may_be_back = found.has_left_history or (found.was_empty and not state.is_empty)
    left_behind = (older for older in reversed(remembered[:-1]) if lineage_of(older.id) != present)
    if may_be_back and (older := first_continued(left_behind)):
        return LineageChange(
            f"etcd's revision history continues from the earlier backup {older.id}", lineage_of(older.id)
        )
    is_recovered = bool(state.recoveries_since(last.state))
    if is_recovered and not any(state.recoveries[-1] in older.state.recoveries for older in remembered):
        return LineageChange("the cluster was recovered", _shared_id(repository_id, new, state.recoveries[-1].member))
    if found.has_left_history or is_recovered:
        return LineageChange(_why_left(state, last.state))
    if remembered and _has_other_id(last, new.cluster_id):
        # Use a separate lineage (chain of backups) for each cluster ID. Hosts that share a lineage take turns to back
        # up the cluster. If the cluster split in two and both parts kept the same lineage, one part would never be
        # backed up.
        own = first_continued(older for older in reversed(remembered) if not _has_other_id(older, new.cluster_id))
        lineage = lineage_of(own.id) if own else _shared_id(repository_id, new, present)
        return LineageChange("the etcd cluster ID has changed", lineage)
    return LineageChange()


def first_lineage(repository: Repository, new: LastBackup, change: LineageChange, entropy: Entropy) -> str:
    """Choose the chain of backups (lineage) to write to when this host has no record of a previous backup. Errors from
    `newest_lineage` are propagated.
    """
    # If a new chain of backups (lineage) is needed, do not look for an existing one by cluster ID. A wiped etcd keeps
    # its cluster ID, so the lookup would find the lineage from before the wipe.
    if change.reason:
        return change.lineage or lineage_id(entropy(8), new.cluster_id)
    newest = newest_lineage(repository, new.cluster, new.cluster_id)
    recoveries = new.state.recoveries
    if recoveries and (not newest or newest in recoveries[-1].lineages):
        return _shared_id(repository.id, new, recoveries[-1].member)
    return newest or lineage_id(entropy(8), new.cluster_id)


def _shared_id(repository_id: str, new: LastBackup, origin: str) -> str:
    """Derive the ID of a new chain of backups (lineage) deterministically, so that all hosts of a cluster compute the
    same ID and keep writing to one chain.
    """
    return lineage_id(f"{repository_id} {new.cluster} {origin}".encode(), new.cluster_id)


def _has_other_id(backup: LastBackup, cluster_id: str) -> bool:
    if backup.cluster_id and cluster_id:
        return backup.cluster_id != cluster_id
    return is_of_other_cluster(lineage_of(backup.id), cluster_id)


def _why_left(state: Fingerprint, before: Fingerprint) -> str:
    if state.revision < before.revision:
        return f"the cluster revision decreased from {before.revision} to {state.revision}"
    return "the cluster's revision history has diverged from the last backup"
