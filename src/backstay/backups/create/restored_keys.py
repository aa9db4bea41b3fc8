"""Let the backups from before a deletion expire again once the deleted keys have been restored. `history.holds`
determines whether the keys are back.

Until then, a retention hold protects these backups, which may come from several hosts. Each host records in the
repository that its own backups are released, and the hold ends when all of them are.
"""

from collections.abc import Mapping, Sequence
from operator import attrgetter

from backstay.backups.create.host_state import WriterState
from backstay.history.deletions import KEPT_AFTER_RESTORE
from backstay.history.holds import KeysBack
from backstay.history.last_backups import LastBackup
from backstay.history.retained import held_before_breaks
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.notes.releases import Release, put_release, read_releases
from backstay.repository.repository import Entropy, Repository
from backstay.repository.retention.break_holds import open_breaks, same_holds
from backstay.repository.retention.holds import Hold, put_hold, release_hold

_RESTORED = "the keys that were deleted after this backup are back"


class RepositoryDeletionHolds:
    """The `DeletionHolds` implementation for `cluster` in a repository. Storage errors are propagated."""

    def __init__(self, repository: Repository, state: WriterState, cluster: str, entropy: Entropy) -> None:
        self._repository = repository
        self._state = state
        self._entropy = entropy
        self._holds = {hold.id: hold for hold in open_breaks(repository, cluster) if hold.is_for_deletion}
        self._releases = list(read_releases(repository)) if self._holds else []

    def held_backups(self) -> Mapping[str, Sequence[str]]:
        return {name: hold.points for name, hold in self._holds.items()}

    def record(self, deletion: str, back: KeysBack, new: LastBackup) -> None:
        hold = self._holds[deletion]
        with_repaired = [hold, *same_holds(hold, self._holds.values())]
        for backup in back.mostly:
            for same in with_repaired:
                self._put_once(Release(new.time, (backup,), new.id, most_keys_back=same.id))
        for backup in back.wholly:
            self._put_once(Release(new.time, (backup,), new.id, all_keys_back=hold.id))
        cleared = {point for release in self._releases if release.all_keys_back == hold.id for point in release.points}
        if cleared and cleared >= held_before_breaks([hold], read_catalogue(self._repository)):
            _replace_holds(self._repository, with_repaired, self._state, new, self._entropy)

    def _put_once(self, release: Release) -> None:
        news = attrgetter("points", "most_keys_back", "all_keys_back")
        if news(release) not in map(news, self._releases):
            put_release(self._repository, release, self._state.signing_key(), self._entropy)
            self._releases.append(release)


def _replace_holds(
    repository: Repository, holds: list[Hold], state: WriterState, new: LastBackup, entropy: Entropy
) -> None:
    """Replace the given retention holds, which protect backups from deletion, with a single hold that expires
    automatically. Does nothing if this host is not allowed to delete backups.
    """
    key = state.maintaining_key()
    writer = repository.trust.writer(key.public)
    if writer is None or not writer.maintains:
        return
    catalogue = read_catalogue(repository).require_intact()
    held = {point for hold in holds for point in hold.points}
    if points := [point for point in (*catalogue.points, *catalogue.expired) if point.id in held]:
        put_hold(repository, points, _RESTORED, new.time + KEPT_AFTER_RESTORE, key, now=new.time, entropy=entropy)
    for hold in holds:
        release_hold(repository, hold, _RESTORED, key, now=new.time, entropy=entropy)
