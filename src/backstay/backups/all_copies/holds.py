"""Match the copies of a retention hold across destinations. This module performs no I/O."""

from collections import Counter
from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass

from backstay.backups.all_copies.backups import Backup
from backstay.repository.retention.break_holds import same_holds
from backstay.repository.retention.holds import Hold


@dataclass(frozen=True, slots=True)
class SharedHold:
    """A group of retention holds at different destinations that protect the same backups for the same reason."""

    by_place: Mapping[str, Hold]

    @property
    def first(self) -> Hold:
        return next(iter(self.by_place.values()))

    @property
    def places(self) -> list[str]:
        """The names of the destinations that have this retention hold."""
        return list(self.by_place)

    def has_id(self, name: str) -> bool:
        """Check whether the retention hold has the ID `name` at any destination."""
        return any(hold.id == name for hold in self.by_place.values())

    def protects(self, backup: Backup) -> bool:
        """Check whether the retention hold covers `backup` at any destination."""
        return any(backup.has_id(name) for hold in self.by_place.values() for name in hold.points)

    def ends_with(self, other: SharedHold) -> bool:
        """Check whether releasing `other` also releases this retention hold."""
        return self is other or bool(same_holds(other.first, [self.first]))


def match_holds(places: Mapping[str, Sequence[Hold]], backups: Sequence[Backup]) -> list[SharedHold]:
    """Group the matching retention holds of all destinations, oldest first. They are matched by content because holds
    that were added separately have different IDs.
    """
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
