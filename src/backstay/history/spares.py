"""Distinguishes the backups and recorded activity of a spare machine from those of production when both use the same
repository.

A recovery on a spare machine starts a backup lineage that only newly admitted hosts write to. If the new hosts have
instead replaced the old ones, the old hosts' signing keys are revoked.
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
    """Return the lineages (chains of backups) in `points` that were written by spare machines. This host's `remembered`
    backups identify the production installation.
    """
    return _of_newer_hosts(repository, ((point.lineage, point.writer) for point in points), remembered)


def without_spares(repository: Repository, record: Record, remembered: Collection[str] = ()) -> Record:
    """Return the activity `record` without the entries from spare machines. Their deletion entries are kept, because
    deletions affect all hosts.

    New hosts may also be replacements for lost ones, so they count as spares only if an earlier lineage continued after
    theirs started. That is the case if the earlier lineage has a later backup, or if `remembered` shows that it is this
    host's current lineage.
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
    """Return the lineages that were written only by newer hosts. A host is newer if it was admitted after all hosts
    that wrote the lineages of `own_backups`. The result is empty if those earlier hosts have all been revoked.

    `signed` contains (lineage, signing key) pairs.
    """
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
