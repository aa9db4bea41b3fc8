"""Tells production apart from a spare machine, such as one used to rehearse a recovery, when both write backups and
activity records to the same repository.

A recovery on a spare machine starts a new lineage (chain of backups), and only hosts that were newly added to the
repository write to it. New hosts that have replaced production can be recognised because the old hosts' signing keys
are revoked.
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
    """Return the lineages (chains of backups) in `points` that were written by spare machines rather than by production
    hosts.

    `remembered` lists the backups recorded in this host's local state, which are used to identify the production hosts.
    """
    return _of_newer_hosts(repository, ((point.lineage, point.writer) for point in points), remembered)


def without_spares(repository: Repository, record: Record, remembered: Collection[str] = ()) -> Record:
    """Return the audit log `record` without the entries written by spare machines. Their entries about deleted backups
    are kept, because a deletion affects all hosts.

    A new host may be a replacement for a lost host rather than a spare. It counts as a spare only if an older chain of
    backups (lineage) is still in use alongside the one that it started. This is the case if the older lineage has a
    later backup, or if this host's local record (`remembered`) shows that it still writes to that lineage.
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
    """Return the lineages (chains of backups) that were written only by hosts that were added to the repository after
    the established hosts.

    The established hosts are the ones that wrote the lineages of `own_backups`. If all of their keys have been revoked,
    the newer hosts have replaced them, so the result is empty.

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
