"""This host's log of deleted namespaces, deleted CRDs and mass deletions. Times are Unix timestamps.

The log contains the names of namespaces and CRDs, but only hashes of their objects' keys and no values. It is never
written to a repository.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta

lazy from backstay.policy.deletions import ESTABLISHED

MANY_KEYS = ""
"""The placeholder `key` for a mass deletion that was detected from a drop in the total number of keys."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Contents:
    """The objects of a deleted namespace or CRD that only a restore can bring back. `objects` includes the namespace or
    CRD itself.
    """

    objects: int
    directories: tuple[str, ...]
    """The etcd key prefixes of the objects."""
    missing: tuple[int, ...]
    """The hashes of the deleted keys that have not been recreated. Workloads are not tracked, because some of them,
    such as finished Jobs, are never recreated.
    """

    def without(self, back: Collection[int]) -> Contents:
        """Return a copy in which the keys that have reappeared are no longer listed as missing. `back` contains the
        hashes of those keys.
        """
        return replace(self, missing=tuple(hashed for hashed in self.missing if hashed not in back))


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedState:
    """The location of the data from before a deletion. `until` is the time until which it is retained."""

    source: str
    """The repository or plain file, in the form that `kube restore` accepts."""
    until: float
    backup: str = ""
    """The ID of the backup that contains the data. If the data is in the change archive, this is the backup that the
    archived changes follow. Empty for plain files, and for archived data that was recorded by backstay 0.8.0.
    """
    is_file: bool = False
    is_archived: bool = False
    host: str = ""
    """The host that saved the data, or empty for this host."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Deletion:
    """The deletion of the namespace or CRD with the etcd key `key`, or a mass deletion if `key` is `MANY_KEYS`."""

    key: str
    create_revision: int
    created: float
    noticed: float
    time: float | None = None
    """The time at which the deletion began, if it could be determined from etcd's history."""
    revision: int | None = None
    """The last revision before the deletion, or None if it could not be determined."""
    massive_at: int | None = None
    """The revision at which this deletion became a suspected mass deletion. Only a backup can confirm this by counting
    the keys, so a backup must be taken even if the change archive already has the data.
    """
    is_held: bool = False
    """Whether a mass deletion warning refers to the restore point for this deletion. If so, the deletion is not removed
    from the log.
    """
    was_backed_up: bool = False
    """Whether this namespace or CRD was included in any scheduled or manual backup. If not, no notification is sent
    about its deletion.
    """
    contents: Contents | None = None
    was_emptied: bool = False
    """Whether the namespace or CRD had already been emptied when it was deleted, for example by `helm uninstall`. If
    so, `contents` describes the objects that it had in the last backup.
    """
    exists_again: bool = False
    is_by_restore: bool = False
    """Whether the namespace or CRD was recreated by `kube restore` rather than by a controller."""
    restored: int | None = None
    """The first revision at which all of the deleted objects were seen to exist again. It is tracked only if this host
    backed up the data from before the deletion, or if a mass deletion warning refers to the deletion (`is_held`).
    """
    needs_backup: bool = False
    """Whether this deletion still needs a backup from any host. At first, a backup is needed to save the data from
    before the deletion. Once the objects have been restored, another may be needed to save the data at revision
    `restored`.
    """
    is_compacted: bool = False
    """Whether the revision that has to be backed up was compacted by etcd after the deletion was detected."""
    attempts: int = 0
    """The number of attempts to take the backup that this deletion currently needs. Runs that could not reach any
    storage are not counted.
    """
    has_failed: bool = False
    """Whether an attempt to save the data from before the deletion has failed."""
    saved: SavedState | None = None
    also_saved: tuple[SavedState, ...] = ()
    """The other destinations that have the data from before the deletion."""
    told: tuple[str, ...] = ()
    """The alert receivers that any host has already notified of this deletion, each identified by a hash."""

    @property
    def name(self) -> str:
        return self.key.rpartition("/")[2]

    @property
    def is_namespace(self) -> bool:
        return self.key.endswith(f"/namespaces/{self.name}")

    @property
    def began_by(self) -> float:
        """The latest possible start time of the deletion. The API server's clock may be ahead, so the result is capped
        at the time when backstay detected the deletion.
        """
        return min(self.time or self.noticed, self.noticed)

    @property
    def age(self) -> timedelta:
        """The age of the namespace or CRD when its deletion was detected."""
        return timedelta(seconds=self.noticed - self.created)

    @property
    def is_back(self) -> bool:
        """Whether the namespace or CRD exists again with all its tracked objects. Existence is not enough because it
        may be recreated empty.
        """
        return self.exists_again and self.contents is not None and not self.contents.missing

    @property
    def missing(self) -> int | None:
        """The number of objects that are still missing, or None if unknown."""
        if self.contents is None:
            return None
        return len(self.contents.missing) if self.exists_again else self.contents.objects

    @property
    def saved_contents(self) -> SavedState | None:
        """The location that is known to contain the deleted objects as they were at `revision`. If this is None, a
        restore has to search for them.
        """
        return None if self.was_emptied else self.saved

    @property
    def state(self) -> str:
        """The restore point before the deletion, in `--at` syntax. Empty if no repository is known to contain it."""
        if self.saved is None or self.saved.is_file or self.was_emptied:
            return ""
        return f"{self.saved.backup}@{self.revision}" if self.saved.backup else str(self.revision)

    @property
    def revision_to_save(self) -> int | None:
        return self.restored or self.revision

    @property
    def saved_states(self) -> tuple[SavedState, ...]:
        return () if self.saved is None else (self.saved, *self.also_saved)

    def saved_in(self, states: Sequence[SavedState]) -> Deletion:
        """Return a copy of this deletion that lists `states` as the places where the deleted data is saved. The first
        one is shown to users.
        """
        return replace(self, saved=next(iter(states), None), also_saved=tuple(states[1:]))

    @property
    def deserves_notice(self) -> bool:
        """Whether to send a notification about this deletion. One is sent even if a controller has recreated the
        objects, because their volumes and databases may now be empty.
        """
        if self.is_by_restore and self.is_back:
            return False
        took_objects = self.contents is None or self.contents.objects > 1
        is_news = took_objects or (self.is_namespace and not self.is_back)
        return is_news and self.was_backed_up and self.age >= ESTABLISHED


@dataclass(frozen=True, slots=True, kw_only=True)
class Fall:
    """A drop in the number of user keys, which may be the start of a mass deletion. The count has fallen by `keys`
    since `revision`, and `time` is when the last decrease was seen.
    """

    revision: int = 0
    keys: int = 0
    time: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class DeletionLog:
    """The deletion log: the deletions, oldest first, and the times of the extra backups that any host attempted in the
    last 24 hours.
    """

    deletions: tuple[Deletion, ...] = ()
    extra_backups: tuple[float, ...] = ()
    fall: Fall = Fall()
    unchanged: tuple[int, int] = (0, 0)
    """A range of revisions in which the inventory of namespaces and CRDs did not change. Recording the range here
    avoids rewriting the inventory file, which can be large.
    """

    def age_of(self, deletion: Deletion) -> timedelta:
        """Return the age of a deleted namespace or CRD. The age matters because extra backups have a quota, part of
        which is reserved for deletions of old namespaces.

        A recently restored namespace looks new, so its age at the previous deletion is used if that is greater. Only
        the previous deletion counts. Otherwise, a CI pipeline that keeps reusing an old namespace's name would use up
        the reserve.
        """
        earlier = [one for one in self.deletions if one.key == deletion.key and one.noticed < deletion.noticed]
        return max(one.age for one in (*earlier[-1:], deletion))


def as_time(seconds: float) -> datetime:
    """Convert a Unix timestamp from the deletion log to a UTC datetime."""
    return datetime.fromtimestamp(seconds, UTC)
