"""Decides which backups may expire. A backup must either have been compared with a later one without a history break,
or be released by an operator.

Each backup records which backup it was compared with (see `formats.comparison`). The rule uses only that information,
not any host's local files, so the last backup of a host that was rolled back, reinstalled or lost is retained. The rule
is the same for repositories and plain files.

Older releases, imports and stateless writers do not make comparisons. So that their backups do not accumulate, they are
treated as compared, except for the last one per signer and lineage. This module does no I/O.
"""

from collections.abc import Collection, Iterable, Sequence
from datetime import datetime
from typing import NamedTuple

from backstay.formats.comparison import Comparison, ComparisonResult


class StoredBackup(NamedTuple):
    """The unencrypted metadata of a backup. `id` is its ID in a repository, or its file name."""

    id: str
    lineage: str
    signer: str
    time: datetime
    comparison: Comparison | None


class Releases(NamedTuple):
    """The released backups. `breaks` lists those whose hold for a history break was released, and `backups` lists those
    released individually.
    """

    breaks: Collection[str] = ()
    backups: Collection[str] = ()


def uncompared(backups: Sequence[StoredBackup], releases: Releases, lost: Collection[str] = ()) -> frozenset[str]:
    """Return the IDs of the backups that must not expire because they have been neither compared nor released.

    `backups` must list each lineage in order, including expired backups. The `lost` backups cannot be restored, so if
    one of them would have to be retained, its predecessor is retained instead.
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
    """Return the backups that precede the same history breaks as the `held` backups, so that the operator is not asked
    about a break twice.

    The result contains the held backups and their predecessors in the same lineage, as far back as the chain of
    comparisons shows no other break.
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
    """Yield the backups taken without persistent local state, except for the last one per signer and lineage.

    A host's first backup is indistinguishable from these until a second backup shows that the host keeps its state
    directory.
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
