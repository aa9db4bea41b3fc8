"""Data types that describe a restore point for Kubernetes objects and what it is known to be missing."""

from dataclasses import dataclass
from datetime import datetime

from backstay.kube.export.references import Reference
from backstay.kube.history.accidents import Accident, EarlierChanges
from backstay.kube.values import Identity, KubernetesObject


@dataclass(frozen=True, slots=True, kw_only=True)
class Gap:
    """A period for which no changes were recorded. `until` is None if the gap may extend to the present."""

    since: datetime
    until: datetime | None = None
    why: str


@dataclass(frozen=True, slots=True, kw_only=True)
class LostObjects:
    """A set of deleted objects, and the `--at` value of a restore point that contains them."""

    objects: tuple[KubernetesObject, ...] = ()
    at: str = ""
    recent_source: str = ""
    is_before_gap: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Version:
    """The version of an object at a restore point, and the `fields` in which the live object differs from it."""

    object: KubernetesObject
    fields: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class WholeState:
    """A restore point.

    `at` is the `--at` value that selects it. `accident` describes the incident that followed, and is empty if none was
    found.
    """

    at: str
    time: datetime | None
    backup_time: datetime
    accident: str = ""
    accident_time: datetime | None = None
    version: Version | None = None
    """The object version that distinguishes this restore point from the others, if several are offered."""
    file: str = ""
    """The snapshot file that contains or precedes this restore point, if the source is a directory of snapshots."""
    earlier: EarlierChanges | None = None
    recent_source: str = ""
    """The source of a restore point that is not in any backup: `live` for the running etcd, or a snapshot that backstay
    0.7.0 saved.
    """
    gap: Gap | None = None
    """The period after this restore point for which no changes were recorded, if there is one."""
    whole_accident: LostObjects | None = None
    """The user-managed objects that the incident deleted, including those that the user did not select. None if they
    were not determined.
    """
    revoked: frozenset[Reference] = frozenset()
    """Objects that granted access, such as role bindings, and were deleted just before the incident, presumably on purpose."""
    newer: LostObjects | None = None
    """The deleted objects that were last written after this restore point, which therefore does not contain their final
    version.
    """
    passed_over: tuple[LostObjects, ...] = ()
    """The objects that were deleted in earlier incidents and are still missing."""

    @property
    def known_time(self) -> datetime | None:
        """The time of this restore point, or None for a revision whose time is unknown."""
        is_backup = "@" not in self.at and not (self.file and self.at)
        return self.accident_time or self.time or (self.backup_time if is_backup else None)


@dataclass(frozen=True, slots=True, kw_only=True)
class StateChoice:
    """The result of choosing a restore point.

    `likely` is the best candidate. If other restore points are plausible too, `alternatives` lists all of the
    candidates; otherwise it is empty.
    """

    likely: WholeState
    accident: Accident | None = None
    """The incident that followed the `likely` restore point."""
    alternatives: tuple[WholeState, ...] = ()
    deleted_twice: Identity | None = None
    """An object that was deleted more than once, so that the candidate restore points each contain a different version of it."""
    other_versions: tuple[WholeState, ...] = ()
    """Restore points that contain other versions of the specified objects. The user is unlikely to want these versions,
    so they are only listed and the user is not asked to choose between them.
    """
    unsearched: str = ""
    """The reason the search for other versions stopped early."""
    is_after_last_backup: bool = False
    """Whether the incident started after the most recent backup of any kind."""
    reaches_present: bool = False
    """Whether a repository search covered every change up to the present, with no gap after the last revision. Applies
    only if an incident was found.
    """
    read_since: datetime | None = None
    """Normally the time of the oldest backup searched. Applies only if no incident was found."""
