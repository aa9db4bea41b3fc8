"""A state from which objects can be restored, and what it is known to lack."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime

from backstay.kube.history.accidents import EarlierChanges
from backstay.kube.values import KubernetesObject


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
class WholeState:
    """A state. `at` is its name for --at. `accident` says what happened after it, and is empty for the newest state."""

    at: str
    time: datetime | None
    backup_time: datetime
    accident: str = ""
    accident_time: datetime | None = None
    is_named: bool = False
    """Whether the accident has hit an object that the user has named. Set only for files."""
    file: str = ""
    """In a folder: the snapshot that has this state, or that it follows."""
    earlier: EarlierChanges | None = None
    recent_source: str = ""
    """If no backup has this state: `live`, or the snapshot in which a restore has secured etcd's history."""
    gap: Gap | None = None
    """The time between this state and the accident."""
    whole_accident: LostObjects | None = None
    """What the accident has deleted in any scope; None if no history tells that."""
    newer: LostObjects | None = None
    """The deleted objects of which this state lacks the last version."""
    passed_over: tuple[LostObjects, ...] = ()
    """What earlier accidents have deleted, and is still missing."""
