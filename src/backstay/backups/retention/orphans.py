"""Find small repository objects that are no longer needed:

* The encrypted copies (key slots) of an old data key that no remaining manifest or data file needs.
* Backup verification results older than 30 days. While a backup exists, the newest record of each distinct result is
  kept.
* Key test results older than 30 days. The newest complete record for each recipient is kept.
* Tags older than 30 days whose backups no longer exist.

If a manifest references any slot of a data key, all slots of that key are kept, because the recipients may have changed
since the manifest was written. The key that a data file needs is read from its header. Unreadable objects are kept.
"""

from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta

from backstay import errors
from backstay.backups.retention.reachability import LineagePlan
from backstay.blobs.interface import Blob
from backstay.crypto.object_encryption import HEADER_SIZE, EpochId, decode_header
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import Catalogue
from backstay.repository.notes import recipient_proofs as proof_documents
from backstay.repository.notes import tags as tag_documents
from backstay.repository.notes import verification_results as fact_documents
from backstay.repository.repository import Repository

DOCUMENT_AGE = timedelta(days=30)
EPOCH_AGE = timedelta(days=30)
"""The minimum age of a data key before its encrypted copies (key slots) can be deleted. The age is high enough that no
backup in progress can still be using the key.
"""


def find_leftovers(
    repository: Repository,
    catalogue: Catalogue,
    plans: Sequence[LineagePlan],
    stored: Mapping[str, Blob],
    now: datetime,
) -> tuple[str, ...]:
    """Return the names of the key slots, verification records and tags that are no longer needed once `plans` have been
    applied.
    """
    remove_points = {point.id for plan in plans for point in plan.undeclared_points}
    keep_points = {point.id for point in (*catalogue.points, *catalogue.expired)} - remove_points
    return (
        *_unused_slots(repository, catalogue, plans, stored, now),
        *_outdated_facts(repository, keep_points, now),
        *_outdated_proofs(repository, now),
        *_outdated_tags(repository, keep_points, now),
    )


def _unused_slots(
    repository: Repository,
    catalogue: Catalogue,
    plans: Sequence[LineagePlan],
    stored: Mapping[str, Blob],
    now: datetime,
) -> Iterator[str]:
    slots = [(name, epoch) for name in stored if (epoch := object_names.slot_epoch(name)) is not None]
    remove_manifests = {name for plan in plans for name in plan.remove_manifests}
    keep_manifests = [
        manifest
        for lineage in catalogue.lineages
        for manifest in (*lineage.manifests, *lineage.ignored)
        if manifest.where not in remove_manifests
    ]
    used_epochs = {object_names.slot_epoch(slot.name) for manifest in keep_manifests for slot in manifest.slots}
    limit = now - EPOCH_AGE
    changed: dict[EpochId, datetime] = {}
    for name, epoch in slots:
        changed[epoch] = max(stored[name].modified, changed.get(epoch, stored[name].modified))
    day = int(f"{limit.astimezone(UTC):%Y%m%d}")
    unused_epochs = {
        epoch for epoch, time in changed.items() if epoch not in used_epochs and epoch.day < day and time < limit
    }
    if not unused_epochs:
        return
    remove_runs = {run.name for plan in plans for run in plan.remove_runs}
    for name in stored:
        if not object_names.is_run(name) or name in remove_runs:
            continue
        try:
            header = decode_header(b"".join(repository.store.get(name, length=HEADER_SIZE)), name)
        except errors.ObjectDamaged, errors.BlobNotFound, errors.RepositoryNewer:
            # Keep all key slots (wrapped encryption keys), because it is unknown which one this unreadable data file
            # needs.
            return
        unused_epochs.discard(header.epoch)
        if not unused_epochs:
            return
    yield from (name for name, epoch in slots if epoch in unused_epochs)


def _outdated_facts(repository: Repository, keep_points: set[str], now: datetime) -> Iterator[str]:
    facts = fact_documents.read_named_facts(repository)
    # Keep the newest record of each distinct result, so that both a failure and the later success that cleared it are
    # preserved.
    newest = {
        (result.point, result.level, result.wanted): name
        for name, fact in facts
        for result in fact.points
        if result.point in keep_points
    }
    keep = set(newest.values())
    yield from (name for name, fact in facts if name not in keep and now - fact.time >= DOCUMENT_AGE)


def _outdated_proofs(repository: Repository, now: datetime) -> Iterator[str]:
    proofs = proof_documents.read_named_proofs(repository)
    newest: dict[str, str] = {}
    for name, proof in proofs:
        for recipient in proof.recipients:
            if recipient.is_whole:
                newest[recipient.recipient] = name
    keep = set(newest.values())
    yield from (name for name, proof in proofs if name not in keep and now - proof.time >= DOCUMENT_AGE)


def _outdated_tags(repository: Repository, keep_points: set[str], now: datetime) -> Iterator[str]:
    for name, tag in tag_documents.read_named_tags(repository):
        if now - tag.time >= DOCUMENT_AGE and not keep_points.intersection(tag.points):
            yield name
