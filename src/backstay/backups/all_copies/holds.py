"""A hold and its copies in several places. Pure."""

from collections import Counter
from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass

from backstay.backups.all_copies.backups import Backup
from backstay.repository.retention.break_holds import same_holds
from backstay.repository.retention.holds import Hold


@dataclass(frozen=True, slots=True)
class SharedHold:
    """The holds of several places that protect the same backups for the same reason."""

    by_place: Mapping[str, Hold]

    @property
    def first(self) -> Hold:
        return next(iter(self.by_place.values()))

    @property
    def places(self) -> list[str]:
        """The names of the places that have it."""
        return list(self.by_place)

    def has_id(self, name: str) -> bool:
        """Whether it has this id in any place."""
        return any(hold.id == name for hold in self.by_place.values())

    def protects(self, backup: Backup) -> bool:
        """Whether it names a copy of `backup`."""
        return any(backup.has_id(name) for hold in self.by_place.values() for name in hold.points)

    def ends_with(self, other: SharedHold) -> bool:
        """Whether a release of `other` ends this hold too."""
        return self is other or bool(same_holds(other.first, [self.first]))


def match_holds(places: Mapping[str, Sequence[Hold]], backups: Sequence[Backup]) -> list[SharedHold]:
    """The holds of all places, oldest first. Their ids differ if they were added one place at a time."""
    common_ids = {copy.id: backup.first.id for backup in backups for copy in backup.copies}
    matched: dict[Hashable, dict[str, Hold]] = {}
    for name, holds in places.items():
        seen = Counter[Hashable]()
        for hold in holds:
            held = frozenset(common_ids.get(point, point) for point in hold.points)
            purpose = (held, hold.break_kind or hold.reason, hold.until, hold.release is None)
            matched.setdefault((purpose, seen[purpose]), {})[name] = hold
            seen[purpose] += 1
    return sorted(map(SharedHold, matched.values()), key=lambda hold: hold.first.time)
