"""Finds small objects that are no longer needed: slots of old epochs, facts, proofs and tags.

    slots     all slots of an old epoch, if no remaining manifest or run needs its key
    facts     facts older than 30 days, except the newest fact for each result about an existing point
    proofs    proofs older than 30 days, except the newest complete proof for each recipient
    tags      tags older than 30 days, if none of their points exists

All slots of an epoch stay as long as a manifest names one of them, because slots change with the recipients. Each run has
its epoch in its own header. Unreadable objects stay.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta

from backstay import errors
from backstay.blobs.interface import Blob
from backstay.crypto.object_encryption import HEADER_SIZE, EpochId, decode_header
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import Catalogue
from backstay.repository.notes import recipient_proofs as proof_documents
from backstay.repository.notes import tags as tag_documents
from backstay.repository.notes import verification_results as fact_documents
from backstay.repository.repository import Repository
from backstay.retention.reachability import LineageSweep

DOCUMENT_AGE = timedelta(days=30)
EPOCH_AGE = timedelta(days=30)
"""No running backup uses the key of an older epoch."""


def find_leftovers(
    repository: Repository,
    catalogue: Catalogue,
    sweeps: Sequence[LineageSweep],
    stored: Mapping[str, Blob],
    now: datetime,
) -> tuple[str, ...]:
    """The names of the objects that are useless after `sweeps`."""
    going = {point.id for sweep in sweeps for point in sweep.going}
    there = {point.id for point in (*catalogue.points, *catalogue.expired)} - going
    return (
        *_slots(repository, catalogue, sweeps, stored, now),
        *_facts(repository, there, now),
        *_proofs(repository, now),
        *_tags(repository, there, now),
    )


def _slots(
    repository: Repository,
    catalogue: Catalogue,
    sweeps: Sequence[LineageSweep],
    stored: Mapping[str, Blob],
    now: datetime,
) -> Iterator[str]:
    slots = [(name, epoch) for name in stored if (epoch := object_names.slot_epoch(name)) is not None]
    below = {name for sweep in sweeps for name in sweep.manifests}
    staying = [
        manifest
        for lineage in catalogue.lineages
        for manifest in (*lineage.manifests, *lineage.ignored)
        if manifest.where not in below
    ]
    named = {object_names.slot_epoch(slot.name) for manifest in staying for slot in manifest.slots}
    limit = now - EPOCH_AGE
    changed: dict[EpochId, datetime] = {}
    for name, epoch in slots:
        changed[epoch] = max(stored[name].modified, changed.get(epoch, stored[name].modified))
    day = int(f"{limit.astimezone(UTC):%Y%m%d}")
    old = {epoch for epoch, time in changed.items() if epoch not in named and epoch.day < day and time < limit}
    if not old:
        return
    removed = {blob.name for sweep in sweeps for blob in sweep.runs}
    for name in stored:
        if object_names.is_run(name) and name not in removed:
            old.discard(_epoch_of(repository, name, old))
            if not old:
                return
    yield from (name for name, epoch in slots if epoch in old)


def _epoch_of(repository: Repository, name: str, doubtful: set[EpochId]) -> EpochId:
    """The epoch of a run. If the run cannot be read, this clears `doubtful`, so that no slot is deleted."""
    try:
        return decode_header(b"".join(repository.store.get(name, length=HEADER_SIZE)), name).epoch
    except (errors.ObjectDamaged, errors.BlobNotFound, errors.RepositoryNewer):
        doubtful.clear()
        return EpochId(0, b"")


def _facts(repository: Repository, there: set[str], now: datetime) -> Iterator[str]:
    found = fact_documents.read_named_facts(repository)
    # Each result stays with its newest fact. So a failure stays, and so does the pass that has ended it.
    newest = {
        (result.point, result.level, result.wanted): name
        for name, fact in found
        for result in fact.points
        if result.point in there
    }
    wanted = set(newest.values())
    yield from (name for name, fact in found if name not in wanted and now - fact.time >= DOCUMENT_AGE)


def _proofs(repository: Repository, now: datetime) -> Iterator[str]:
    found = proof_documents.read_named_proofs(repository)
    newest: dict[str, str] = {}
    for name, proof in found:
        for recipient in proof.recipients:
            if recipient.is_whole:
                newest[recipient.recipient] = name
    wanted = set(newest.values())
    yield from (name for name, proof in found if name not in wanted and now - proof.time >= DOCUMENT_AGE)


def _tags(repository: Repository, there: set[str], now: datetime) -> Iterator[str]:
    for name, tag in tag_documents.read_named_tags(repository):
        if now - tag.time >= DOCUMENT_AGE and not there.intersection(tag.points):
            yield name
