"""A backup expires only on proof: a later backup was compared with it and showed no break, or a person has released it. Pure.

Each backup says with which one its host has compared it (`formats.comparison`). The rule reads only that, and no host's memory. So
the last backup of a host that was reverted, reinstalled or lost stays. Repositories and plain files follow the same rule.

Earlier releases, imports and writers that keep no state compare nothing. Their backups count as compared, so that they do not pile
up, except the last one of each signer in each lineage.
"""

from collections.abc import Collection, Iterable, Sequence
from datetime import datetime
from typing import NamedTuple

from backstay.formats.comparison import Comparison, ComparisonResult


class StoredBackup(NamedTuple):
    """What is public about a backup. `id` is its id in a repository, or the name of its file."""

    id: str
    lineage: str
    signer: str
    time: datetime
    comparison: Comparison | None


class Releases(NamedTuple):
    """`breaks` are the backups whose hold for a break has ended. `backups` were released one by one."""

    breaks: Collection[str] = ()
    backups: Collection[str] = ()


def uncompared(backups: Sequence[StoredBackup], releases: Releases, lost: Collection[str] = ()) -> frozenset[str]:
    """The ids of the backups that must not expire.

    `backups` has each lineage in its order, including the backups that have expired. The `lost` ones cannot be restored. If such a
    backup would have to stay, the one that it continues stays instead.
    """
    accepted = before_breaks(backups, releases.breaks)
    settled = {*releases.breaks, *releases.backups, *_counted_as_compared(backups)}
    dependent: list[tuple[str, str]] = []
    for backup in backups:
        match backup.comparison:
            case Comparison(ComparisonResult.CONTINUES, other) if backup.id in lost:
                dependent.append((other, backup.id))
            case Comparison(ComparisonResult.CONTINUES, other):
                settled.add(other)
            case Comparison(ComparisonResult.BREAK, other) if other in accepted:
                settled.add(other)
            case Comparison(ComparisonResult.REPLACES, other):
                dependent.append((backup.id, other))
    while more := {backup for backup, needed in dependent if needed in settled} - settled:
        settled |= more
    return frozenset(backup.id for backup in backups if backup.id not in settled and backup.id not in lost)


def before_breaks(backups: Sequence[StoredBackup], held: Collection[str]) -> set[str]:
    """The backups whose hosts will find the breaks for which `held` were held: nobody needs to be asked again.

    These are the held ones, and the earlier ones in their lineages, as far back as a chain of comparisons shows no other break.
    """
    found = set(held)
    positions = {backup.id: position for position, backup in enumerate(backups)} if held else {}
    for last in (positions[name] for name in held if name in positions):
        first, lineage = last, backups[last].lineage
        while (comparison := backups[first].comparison) and comparison.outcome is ComparisonResult.CONTINUES:
            earlier = positions.get(comparison.other, first)
            if earlier >= first or backups[earlier].lineage != lineage:
                break
            first = earlier
        found.update(backup.id for backup in backups[first:last] if backup.lineage == lineage)
    return found


def _counted_as_compared(backups: Sequence[StoredBackup]) -> Iterable[str]:
    """The backups that were made without a state, except the last one of each signer in each lineage.

    The first backup of a host looks like them, until a second one shows that the host keeps its state.
    """
    comparisons = [(backup.signer, backup.comparison) for backup in backups if backup.comparison]
    followed = {own.other for _, own in comparisons if own.outcome is not ComparisonResult.REPLACES}
    continued = {(signer, own.series) for signer, own in comparisons if own.number > 1}
    last: dict[tuple[str, str], str] = {}
    for name, lineage, signer, _, own in backups:
        if own is None or (
            own.outcome is ComparisonResult.NOT_COMPARED
            and (signer, own.series) not in continued
            and name not in followed
        ):
            if (before := last.get((lineage, signer))) and before not in followed:
                yield before
            last[lineage, signer] = name
