"""Measure the storage that one additional backup of a cluster needs, for `backstay estimate`.

Two snapshots are backed up to a temporary repository using the same code as a real backup.
"""

from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.backups.create.create import examine
from backstay.blobs.local import LocalStore
from backstay.crypto.key_slots import identity_of
from backstay.crypto.object_encryption import ObjectClass
from backstay.crypto.signatures import SEED_SIZE, SigningKey
from backstay.formats import mvcc
from backstay.policy.estimate import Interval
from backstay.repository.description import Encryption
from backstay.repository.lineage.manifest import FileFacts, HashFacts
from backstay.repository.points.draft import BackupDraft, CommittedPoint, Writer
from backstay.repository.points.reader import PointReader
from backstay.repository.points.source import classify
from backstay.repository.points.writer import back_up
from backstay.repository.points.writer_state import WriterMemory
from backstay.repository.repository import Entropy, Founding, Repository, create, new_epoch
from backstay.repository.trust.documents import TrustedRecipient, TrustedWriter
from backstay.runtime.clock import Clock
from backstay.snapshot.opened import OpenedStore
from backstay.telemetry import Progress

_UNKNOWN = FileFacts("0" * 64, 0, 4096, 0)


@dataclass(frozen=True, slots=True)
class Measured:
    """The result of a size measurement. `first_size` and `second_size` are the sizes of the snapshot files in bytes."""

    interval: Interval
    first_size: int
    second_size: int
    first_revision: int
    second_revision: int

    @property
    def revisions(self) -> int:
        """The number of revisions between the two snapshots."""
        return self.second_revision - self.first_revision


def measure(
    first: OpenedStore, second: OpenedStore, *, scratch: Path, clock: Clock, entropy: Entropy, progress: Progress
) -> Measured:
    """Measure the space used by an incremental backup of `second` on top of a backup of `first`.

    Raises `SourceUnsound` if a snapshot is corrupt, and `Usage` if `second` cannot be backed up incrementally.
    """
    directory = scratch / "estimate"
    directory.mkdir()
    key, now = SigningKey(entropy(SEED_SIZE)), clock.now()
    identities = [identity_of(entropy(32)), identity_of(entropy(32))]
    recipients = tuple(
        TrustedRecipient(identity.public, str(number), offline=bool(number))
        for number, identity in enumerate(identities)
    )
    founding = Founding(Encryption.SEALED, recipients, (TrustedWriter(key.public, "estimate"),), key)
    repository = create(LocalStore(directory), founding, now=now, entropy=entropy)
    writer = Writer(key, new_epoch(now, entropy), now, entropy, scratch, progress)
    one = _point(repository, first, None, writer, progress)
    two = _point(repository, second, one.memory, writer, progress)
    if two.base_reason:
        raise errors.Usage(
            "the second snapshot is not a later snapshot of the same cluster",
            where=str(second.path),
            why=two.base_reason,
            next_step="specify two snapshots of the same cluster, with the older one first",
        )
    return Measured(_interval(repository, one, two), first.file_size, second.file_size, first.revision, second.revision)


def _point(
    repository: Repository, store: OpenedStore, memory: WriterMemory | None, writer: Writer, progress: Progress
) -> CommittedPoint:
    examine(store, progress)
    hash_facts = HashFacts(0, max(store.revision, 1), store.compact_revision)
    draft = BackupDraft("estimate", _UNKNOWN, hash_facts, {})
    return back_up(repository, store, classify(store), draft, memory, writer)


def _interval(repository: Repository, one: CommittedPoint, two: CommittedPoint) -> Interval:
    """Return the sizes of the data files that the second backup added, and the number of keys created, updated and deleted."""
    new = {run.name: run for run in two.manifest.runs if run not in one.manifest.runs}

    def size(kind: ObjectClass) -> int:
        return sum(run.size for run in new.values() if run.kind is kind)

    updated = created = deleted = 0
    reader = PointReader(repository, two.manifest)
    for run in new.values():
        if run.kind is not ObjectClass.STATE:
            continue
        for record in reader.run(run).records():
            if record.tombstone:
                deleted += 1
            elif mvcc.decode_key_value(record.value).create_revision > one.facts.revision:
                created += 1
            else:
                updated += 1
    return Interval(
        base=sum(run.size for run in one.manifest.of_kind(ObjectClass.BASE)),
        state=size(ObjectClass.STATE),
        history=size(ObjectClass.HISTORY),
        entries=size(ObjectClass.ENTRIES),
        manifest=repository.store.stat(two.manifest.where).size,
        updated=updated,
        created=created,
        deleted=deleted,
        compacts=two.facts.compact_revision > one.facts.revision,
    )
