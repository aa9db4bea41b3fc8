"""This host's log of deleted namespaces, deleted CRDs and mass deletions. Times are Unix timestamps.

The log contains the names of namespaces and CRDs, but only hashes of their objects' keys and no values. It is never
written to a repository.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta

lazy from backstay.policy.deletions import ESTABLISHED

MANY_KEYS = ""
"""The `key` of a mass deletion that was detected from a drop in the key count."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Contents:
    """The objects of a deleted namespace or CRD that only a restore can bring back. `objects` includes the namespace or
    CRD itself.
    """

    objects: int
    directories: tuple[str, ...]
    """The etcd key prefixes of the objects."""
    missing: tuple[int, ...]
    """The hashes of the keys that have not reappeared since the deletion. Workloads are excluded because a finished Job
    is never recreated.
    """

    def without(self, back: Collection[int]) -> Contents:
        """Return a copy with the key hashes in `back` removed from `missing`."""
        return replace(self, missing=tuple(hashed for hashed in self.missing if hashed not in back))


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedState:
    """The location of the data from before a deletion. `until` is the time until which it is retained."""

    source: str
    """The repository or plain file, in the form that `kube restore` accepts."""
    until: float
    backup: str = ""
    """The ID of the backup that contains the data, or on which the change archive is based. Empty for plain files and
    for archive entries written by 0.8.0.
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
    """The last revision before the deletion, or None if etcd had already compacted it."""
    massive_at: int | None = None
    """The revision at which enough keys may have been deleted to qualify as a mass deletion. A backup must then be
    taken to count the keys, even if the change archive has the data.
    """
    is_held: bool = False
    """Whether a mass deletion warning refers to this deletion's restore point, in which case the entry is not removed
    from the log.
    """
    was_backed_up: bool = False
    """Whether a scheduled or manual backup contained this namespace or CRD. A notice is sent only if one did."""
    contents: Contents | None = None
    was_emptied: bool = False
    """Whether the objects were deleted before the namespace or CRD itself, for example by `helm uninstall`. If so,
    `contents` is taken from the last backup.
    """
    exists_again: bool = False
    is_by_restore: bool = False
    """Whether the namespace or CRD was recreated by `kube restore` rather than by a controller."""
    restored: int | None = None
    """The revision at which all deleted objects were first seen again. It is set only on the host that saved the deleted data."""
    needs_backup: bool = False
    """Whether the data from before the deletion (or at the `restored` revision) still has to be saved, by this host or another."""
    is_compacted: bool = False
    """Whether etcd has compacted the revision to be saved since the deletion was detected."""
    attempts: int = 0
    """The number of times that etcd was read to back up this deletion. Runs that could not reach any storage are not counted."""
    has_failed: bool = False
    """Whether an attempt to save the data from before the deletion has failed."""
    saved: SavedState | None = None
    also_saved: tuple[SavedState, ...] = ()
    """The other destinations that have the data from before the deletion."""
    told: tuple[str, ...] = ()
    """The digests of the alert receivers that have been notified of this deletion by any host."""

    @property
    def name(self) -> str:
        return self.key.rpartition("/")[2]

    @property
    def is_namespace(self) -> bool:
        return self.key.endswith(f"/namespaces/{self.name}")

    @property
    def began_by(self) -> float:
        """The latest time at which the deletion can have begun. It is capped at the detection time because the API
        server's clock may be ahead.
        """
        return min(self.time or self.noticed, self.noticed)

    @property
    def age(self) -> timedelta:
        """The age of the namespace or CRD when its deletion was detected."""
        return timedelta(seconds=self.noticed - self.created)

    @property
    def is_back(self) -> bool:
        """Whether the namespace or CRD exists again with all its objects. Existence alone is not enough because it may
        have been recreated empty.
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
        """The location known to contain the deleted objects at `revision`. If None, a restore has to search for them."""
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
        """Return a copy whose saved locations are `states`. The first location is the one shown to users."""
        return replace(self, saved=next(iter(states), None), also_saved=tuple(states[1:]))

    @property
    def deserves_notice(self) -> bool:
        """Whether to send a notice for this deletion. Objects that a controller recreated do not count as restored,
        because their volumes and databases may be empty.
        """
        if self.is_by_restore and self.is_back:
            return False
        took_objects = self.contents is None or self.contents.objects > 1
        is_news = took_objects or (self.is_namespace and not self.is_back)
        return is_news and self.was_backed_up and self.age >= ESTABLISHED


@dataclass(frozen=True, slots=True, kw_only=True)
class Fall:
    """A drop of `keys` in the number of user keys since `revision`. `time` is when a decrease was last observed."""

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
    """A pair of revisions between which the inventory did not change. This avoids rewriting the inventory file, which
    can be large.
    """

    def age_of(self, deletion: Deletion) -> timedelta:
        """Return the age of the deleted namespace or CRD for the purpose of rationing extra backups. A recently
        restored namespace looks new, so its age at the previous deletion is used if that is greater.

        Only one earlier deletion is considered. A CI pipeline that reuses an old namespace's name would otherwise use
        up the extra backups reserved for old namespaces.
        """
        earlier = [one for one in self.deletions if one.key == deletion.key and one.noticed < deletion.noticed]
        return max(one.age for one in (*earlier[-1:], deletion))


def as_time(seconds: float) -> datetime:
    """Convert a Unix timestamp from the deletion log to a UTC datetime."""
    return datetime.fromtimestamp(seconds, UTC)
