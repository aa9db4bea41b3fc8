"""Tells the backups and the recorded work of a spare machine from those of production, which uses the same repository.

A recovery on a spare machine begins a lineage in which only newly admitted hosts write. If these have replaced the earlier hosts,
the keys of those are revoked.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from itertools import takewhile

from backstay.history.retained import is_revoked
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.record.entries import Entry, Kind
from backstay.repository.record.segments import Record
from backstay.repository.repository import Repository


def lineages_of_spares(repository: Repository, points: Sequence[Manifest], remembered: Collection[str]) -> set[str]:
    """The lineages among `points` that belong to another installation than the backups which this host has `remembered`."""
    return _of_newer_hosts(repository, ((point.lineage, point.writer) for point in points), remembered)


def without_spares(repository: Repository, record: Record, remembered: Collection[str] = ()) -> Record:
    """`record` without the entries of spare machines, apart from their deletions, which concern everybody.

    New hosts may also have replaced lost ones. So they count as spares only if an earlier lineage has gone on after theirs began:
    it has a later backup, or this host has `remembered` it as its present one.
    """
    backups = [
        entry for entry in record.entries if entry.kind is Kind.BACKUP and entry.subject and not entry.repository
    ]
    writers = repository.trust.writers
    signed = ((_lineage_of(one), writer.key) for one in backups for writer in writers if writer.label == one.host)
    newer = _of_newer_hosts(repository, signed, remembered or [entry.subject for entry in backups[-1:]])
    first = {_lineage_of(entry): entry.time for entry in reversed(backups)}
    last = {_lineage_of(entry): entry.time for entry in backups}
    present = {name.partition("-")[0] for name in remembered}

    def is_rehearsal(lineage: str) -> bool:
        earlier = (other for other in first if other not in newer and first[other] <= first[lineage])
        return any(other in present or last[other] > first[lineage] for other in earlier)

    rehearsals = set(filter(is_rehearsal, newer))
    spares = {entry.host for entry in backups} - {one.host for one in backups if _lineage_of(one) not in rehearsals}
    own = (entry for entry in record.entries if entry.host not in spares or entry.kind is Kind.DELETION)
    return replace(record, entries=tuple(own))


def _of_newer_hosts(
    repository: Repository, signed: Iterable[tuple[str, str]], own_backups: Collection[str]
) -> set[str]:
    """The lineages whose hosts were all admitted after those in the lineages of `own_backups`. `signed` pairs lineages and keys."""
    signers: dict[str, set[str]] = {}
    for lineage, key in signed:
        signers.setdefault(lineage, set()).add(key)
    own = set[str]().union(*(signers.get(name.partition("-")[0], ()) for name in own_backups))
    if all(is_revoked(repository, key) for key in own):
        return set()
    newer = set(takewhile(lambda key: key not in own, (writer.key for writer in reversed(repository.trust.writers))))
    return {lineage for lineage, keys in signers.items() if keys <= newer}


def _lineage_of(backup: Entry) -> str:
    return backup.subject.partition("-")[0]
