"""What a host remembers about deleted namespaces and definitions, and about mass deletions. Times are in seconds since 1970.

It has their names, but only hashes of the keys of their objects, and no values. Nothing of it reaches a repository.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta

lazy from backstay.policy.deletions import ESTABLISHED

MANY_KEYS = ""
"""The `key` of a deletion that was found by the number of its keys."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Contents:
    """The objects that only a restore brings back, with the namespace or definition itself."""

    objects: int
    directories: tuple[str, ...]
    """The beginnings of their keys."""
    missing: tuple[int, ...]
    """The hashes of the keys that have not been back since. Workloads are left out: a finished Job never comes back."""

    def without(self, back: Collection[int]) -> Contents:
        """These contents, after the keys with the hashes in `back` have returned."""
        return replace(self, missing=tuple(hashed for hashed in self.missing if hashed not in back))


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedState:
    """Where the state before a deletion is, and `until` when."""

    source: str
    """The repository or plain file, as `kube restore` takes it."""
    until: float
    backup: str = ""
    """The id of the backup that has it, or that the archive follows. Empty for a plain file, and in the archive of 0.8.0."""
    is_file: bool = False
    is_archived: bool = False
    host: str = ""
    """The host that has saved it, if it is another one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Deletion:
    """The deletion of the namespace or definition with this `key` in etcd, or of `MANY_KEYS`."""

    key: str
    create_revision: int
    created: float
    noticed: float
    time: float | None = None
    """When it began, if etcd's history has told that."""
    revision: int | None = None
    """The last revision before it; None if etcd had compacted that."""
    massive_at: int | None = None
    """The revision from which so many keys may be gone that a backup must count them, even if the archive has the state."""
    is_held: bool = False
    """Whether the warning about a mass deletion names its state. Then it is not forgotten."""
    was_backed_up: bool = False
    """Whether a scheduled or manual backup had this name. Only then are people told."""
    contents: Contents | None = None
    was_emptied: bool = False
    """Whether its objects had gone first, as by `helm uninstall`. Then `contents` are those of the last backup."""
    exists_again: bool = False
    is_by_restore: bool = False
    """Whether `kube restore` has created it again, and no controller."""
    restored: int | None = None
    """The revision at which this host, which has saved it, first saw all of it again."""
    needs_backup: bool = False
    """Whether a run must still save the state before it, or the `restored` one, or find out that another host has."""
    is_compacted: bool = False
    """Whether etcd has forgotten that state since the deletion was noticed."""
    attempts: int = 0
    """How often etcd was read for it. A run that has reached no storage does not count."""
    has_failed: bool = False
    """Whether a run could not save it."""
    saved: SavedState | None = None
    also_saved: tuple[SavedState, ...] = ()
    """The same state in other copies."""
    told: tuple[str, ...] = ()
    """A digest of each receiver that has got the notice, from any host."""

    @property
    def name(self) -> str:
        return self.key.rpartition("/")[2]

    @property
    def is_namespace(self) -> bool:
        return self.key.endswith(f"/namespaces/{self.name}")

    @property
    def began_by(self) -> float:
        """The latest time at which it has begun. The clock of the API server may be ahead."""
        return min(self.time or self.noticed, self.noticed)

    @property
    def age(self) -> timedelta:
        """How long it had existed."""
        return timedelta(seconds=self.noticed - self.created)

    @property
    def is_back(self) -> bool:
        """Whether it exists again with all its objects. An operator may have created only an empty one."""
        return self.exists_again and self.contents is not None and not self.contents.missing

    @property
    def missing(self) -> int | None:
        """How many of its objects are gone; None if that is unknown."""
        if self.contents is None:
            return None
        return len(self.contents.missing) if self.exists_again else self.contents.objects

    @property
    def saved_contents(self) -> SavedState | None:
        """Where its objects are known to be, at `revision`. Without that, a restore must search for them."""
        return None if self.was_emptied else self.saved

    @property
    def state(self) -> str:
        """The state before it, as --at takes it; empty if no repository is known to have it."""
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
        """This deletion with only these `states`. People are told the first."""
        return replace(self, saved=next(iter(states), None), also_saved=tuple(states[1:]))

    @property
    def deserves_notice(self) -> bool:
        """Objects that a controller has created again are new ones: their volumes and databases may be empty."""
        if self.is_by_restore and self.is_back:
            return False
        took_objects = self.contents is None or self.contents.objects > 1
        is_news = took_objects or (self.is_namespace and not self.is_back)
        return is_news and self.was_backed_up and self.age >= ESTABLISHED


@dataclass(frozen=True, slots=True, kw_only=True)
class Fall:
    """The number of users' keys has fallen by `keys` since `revision`, most recently in the look of this `time`."""

    revision: int = 0
    keys: int = 0
    time: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class DeletionLog:
    """The deletions, oldest first, and the times of the last day's extra backups, by any host, also of failed ones."""

    deletions: tuple[Deletion, ...] = ()
    extra_backups: tuple[float, ...] = ()
    fall: Fall = Fall()
    unchanged: tuple[int, int] = (0, 0)
    """The inventory of the first revision is also that of the second. It can be large, so it is written only if it changes."""

    def age_of(self, deletion: Deletion) -> timedelta:
        """The age that counts for the allowance. A namespace that was restored this week looks new, but is not.

        That holds once: a pipeline that reuses the name of an old namespace would use up the allowance of the old ones.
        """
        earlier = [one for one in self.deletions if one.key == deletion.key and one.noticed < deletion.noticed]
        return max(one.age for one in (*earlier[-1:], deletion))


def as_time(seconds: float) -> datetime:
    """A time of the log."""
    return datetime.fromtimestamp(seconds, UTC)
