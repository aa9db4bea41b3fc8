"""Proves by revisions that the archive has the state before a deletion.

Only the host that has stored a batch can decrypt its revisions. So it tells them to the other hosts, in a claim.
"""

from collections.abc import Collection, Iterator, Sequence
from datetime import datetime

from backstay import errors
from backstay.backups.agent.repository_destination import RepositoryCopy
from backstay.repository import object_names
from backstay.repository.archive.chains import checked_batch
from backstay.repository.archive.reader import ArchiveReader
from backstay.repository.lineage.catalogue import read_catalogue, readable_facts
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.turns import ArchivedRange, TurnNotes
from backstay.repository.repository import Repository


def find_archived(copy: RepositoryCopy, revisions: Collection[int], now: datetime) -> list[ArchivedRange]:
    """The parts of the archive that have the change after one of `revisions`. Raises the errors of the storage."""
    with copy.opened() as repository:
        repository.documents = copy.documents
        state = copy.state_of(repository)
        state.lend_epochs(repository)
        lineage = state.lineage(copy.cluster)
        points = [one for one in read_catalogue(repository).points if one.lineage == lineage and not one.is_state_only]
        readable = _readable_ranges(repository, points, min(revisions))
        own = [archived for archived in readable if any(map(archived.has_change_after, revisions))]
        if len(repository.trust.writers) < 2:
            return own
        notes = TurnNotes(repository, copy.cluster)
        for archived in own:
            notes.claim_archived(archived, now, state.signing_key())
        notes.prune_notices(now)
        kept = {point.id for point in points}
        return own + [archived for archived in notes.read_archived(lineage, revisions) if archived.backup in kept]


def _readable_ranges(repository: Repository, points: Sequence[Manifest], oldest: int) -> Iterator[ArchivedRange]:
    """Newest first, down to the revision `oldest`. Only the last batch of each is read: the names show whether one is missing."""
    archive = ArchiveReader(repository, points)
    for point in reversed(points):
        index = archive.index(point.lineage)
        if not (last := index.last_of(point)) or (facts := readable_facts(repository, point)) is None:
            continue
        names = (object_names.parse_batch(blob.name) for blob in index.following(point, point.time))
        numbers = {name.number for name in names if name is not None}
        batch = checked_batch(repository, point, last[0])
        if len(numbers) == max(numbers) and not isinstance(batch, errors.BackstayError):
            yield ArchivedRange(point.id, facts.revision, batch.notes.end)
        if facts.revision <= oldest:
            return
