"""Ends the warning and the hold of a deletion whose keys are back, by the rules of `history.deletions`.

A hold may have the last backups of several hosts. Each host stores a release for its own, and the hold ends when all have one.
"""

from __future__ import annotations

from backstay.backups.create.host_state import WriterState
from backstay.history.deletions import KEPT_AFTER_RESTORE
from backstay.history.last_backups import LastBackup
from backstay.history.retained import held_before_breaks
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.notes.releases import Release, put_release, read_releases
from backstay.repository.repository import Entropy, Repository
from backstay.repository.retention.break_holds import open_breaks, same_holds
from backstay.repository.retention.holds import Hold, put_hold, release_hold

_RESTORED = "the keys that were deleted after this backup are back"


def settle_deletions(
    repository: Repository, state: WriterState, new: LastBackup, *, max_key_loss: float, entropy: Entropy
) -> None:
    """Compare the `new` backup with each open deletion of its cluster. Raises the errors of the storage and of writing."""
    host = state.last_backups(new.cluster)
    holds = [hold for hold in open_breaks(repository, new.cluster) if hold.is_for_deletion]
    host.deletions.keep_only([point for hold in holds for point in hold.points])
    if not holds:
        return
    told = {
        (point, release.most_keys_back, release.all_keys_back)
        for release in read_releases(repository)
        for point in release.points
    }

    def tell(point: str, *, most_keys_back: str = "", all_keys_back: str = "") -> None:
        if (point, most_keys_back, all_keys_back) not in told:
            release = Release(new.time, (point,), new.id, most_keys_back=most_keys_back, all_keys_back=all_keys_back)
            put_release(repository, release, state.signing_key(), entropy)
            told.add((point, most_keys_back, all_keys_back))

    for hold in holds:
        with_repaired = [hold, *same_holds(hold, holds)]
        for deletion in host.follow_deletions(hold.points, new, max_key_loss):
            for same in with_repaired if deletion.restored is not None else ():
                tell(deletion.backup, most_keys_back=same.id)
            if not deletion.missing:
                tell(deletion.backup, all_keys_back=hold.id)
        cleared = {point for point, _, all_keys_back in told if all_keys_back == hold.id}
        if cleared and cleared >= held_before_breaks([hold], read_catalogue(repository)):
            _replace_holds(repository, with_repaired, state, new, entropy)


def _replace_holds(
    repository: Repository, holds: list[Hold], state: WriterState, new: LastBackup, entropy: Entropy
) -> None:
    """Replace `holds` with one that ends by itself. A host that may not delete backups leaves them as they are."""
    key = state.maintaining_key()
    writer = repository.trust.writer(key.public)
    if writer is None or not writer.maintains:
        return
    catalogue = read_catalogue(repository).require_sound()
    held = {point for hold in holds for point in hold.points}
    if points := [point for point in (*catalogue.points, *catalogue.expired) if point.id in held]:
        put_hold(repository, points, _RESTORED, new.time + KEPT_AFTER_RESTORE, key, now=new.time, entropy=entropy)
    for hold in holds:
        release_hold(repository, hold, _RESTORED, key, now=new.time, entropy=entropy)
