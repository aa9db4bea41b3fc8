"""A state from which objects can be restored, and what it is known to lack."""

from dataclasses import dataclass
from datetime import datetime

from backstay.kube.export.references import Reference
from backstay.kube.history.accidents import Accident, EarlierChanges
from backstay.kube.values import Identity, KubernetesObject


@dataclass(frozen=True, slots=True, kw_only=True)
class Gap:
    """A time whose changes nobody has kept. `until` is None if it may reach up to now."""

    since: datetime
    until: datetime | None = None
    why: str


@dataclass(frozen=True, slots=True, kw_only=True)
class LostObjects:
    """Deleted objects, and the --at of a state that has them."""

    objects: tuple[KubernetesObject, ...] = ()
    at: str = ""
    recent_source: str = ""
    is_before_gap: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Version:
    """An object as one state has it, and the `fields` in which the running cluster's object differs."""

    object: KubernetesObject
    fields: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class WholeState:
    """A state. `at` is its name for --at. `accident` says what happened after it, and is empty for the newest state."""

    at: str
    time: datetime | None
    backup_time: datetime
    accident: str = ""
    accident_time: datetime | None = None
    version: Version | None = None
    """In a list of states: the object in which they differ."""
    file: str = ""
    """In a folder: the snapshot that has this state, or that it follows."""
    earlier: EarlierChanges | None = None
    recent_source: str = ""
    """If no backup has this state: `live`, or a snapshot that 0.7.0 has left."""
    gap: Gap | None = None
    """The time between this state and the accident."""
    whole_accident: LostObjects | None = None
    """What the accident has deleted in any scope; None if no history tells that."""
    revoked: frozenset[Reference] = frozenset()
    """The objects that granted access and were deleted just before the incident, presumably on purpose."""
    newer: LostObjects | None = None
    """The deleted objects of which this state lacks the last version."""
    passed_over: tuple[LostObjects, ...] = ()
    """What earlier accidents have deleted, and is still missing."""

    @property
    def known_time(self) -> datetime | None:
        """When the cluster had this state; None for a revision that nothing dates."""
        is_backup = "@" not in self.at and not (self.file and self.at)
        return self.accident_time or self.time or (self.backup_time if is_backup else None)


@dataclass(frozen=True, slots=True, kw_only=True)
class StateChoice:
    """`alternatives` is empty if the user can only mean `likely`. Otherwise it has all states to choose from."""

    likely: WholeState
    accident: Accident | None = None
    """What has happened after `likely`."""
    alternatives: tuple[WholeState, ...] = ()
    deleted_twice: Identity | None = None
    """An object of which these states have different versions, each of which was deleted."""
    other_versions: tuple[WholeState, ...] = ()
    """States with other versions of the named objects, which are too unlikely for a question."""
    unsearched: str = ""
    """Why the search for other versions has ended early."""
    is_after_last_backup: bool = False
    """Whether the accident began after the newest backup of any kind."""
    reaches_present: bool = False
    """If an accident was found: whether no changes are unknown between the end of the source and the running etcd."""
    read_since: datetime | None = None
    """If no accident was found: the time of the oldest backup that was searched."""
