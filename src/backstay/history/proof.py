"""Decides which backups may expire. A backup may expire once a later backup has been compared with it and has shown no
data loss, or once an operator allows it to.

Each backup records which backup it was compared with (see `formats.comparison`). The decision uses only that
information and not any host's local files. The last backup of a host that was rolled back, reinstalled or lost is
therefore retained. The rule is the same for repositories and plain files.

Older backstay versions, imports and hosts without local state do not make comparisons. Their backups are treated as
compared so that they do not accumulate. The exception is the last backup for each signing key and chain of backups
(lineage).

This module does no I/O.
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
    """The backups that have been released, meaning that they are allowed to expire.

    `breaks` lists the backups that were on hold because of a data loss (a history break) until that hold was lifted.
    `backups` lists the backups that were released individually.
    """

    breaks: Collection[str] = ()
    backups: Collection[str] = ()


def uncompared(backups: Sequence[StoredBackup], releases: Releases, lost: Collection[str] = ()) -> frozenset[str]:
    """Return the IDs of the backups that must not expire yet. A backup may expire once a comparison with a later backup
    has shown no data loss, or once an operator has released it.

    `backups` must list each chain of backups (lineage) in order, including expired backups. `lost` lists the backups
    that cannot be restored. If one of them would have to be retained, its predecessor is retained instead.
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
    """Return the backups in `held` and the earlier backups that are affected by the same data loss (history break).
    Handling them together means that the operator is asked about each loss only once.

    The earlier backups are found by following the recorded comparisons backwards from each held backup. The search
    stays within one lineage (chain of backups) and continues for as long as the comparisons show no data loss.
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
    """Yield the backups that may expire without ever being compared with a later backup, because their host keeps no
    local state and so cannot compare backups.

    The last such backup for each signing key and lineage (chain of backups) is retained. Any host's first backup can
    look like one of these until a second backup shows that the host keeps its state directory.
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
