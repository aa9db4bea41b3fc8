"""Simulates an attacker who has a signing key and can create repository objects but cannot delete them.

    attacker = Forger(repo, key); attacker.sweep(points); attacker.merge(points); ...

Each attack writes one or more malicious signed documents. A compromised backup host does not have a private decryption
key, so the attacks work without one. The exception is a forged merge that omits a single record, which has to read the
original data files.
"""

import random
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from pathlib import Path

from backstay.crypto.object_encryption import ObjectClass
from backstay.crypto.signatures import SigningKey, sign_document
from backstay.repository import object_names
from backstay.repository.document_fields import time_text
from backstay.repository.lineage.catalogue import Lineage, head_number, read_catalogue
from backstay.repository.lineage.commit import put_slots
from backstay.repository.lineage.maintenance_changes import (
    Change,
    Expiry,
    Fade,
    Floor,
    Merge,
    Recall,
    Row,
    Sweep,
    kind_of,
)
from backstay.repository.lineage.manifest import BACKUP, Manifest, RunReference, SlotReference, encode_manifest
from backstay.repository.points import merge
from backstay.repository.records import StoredRecord
from backstay.repository.repository import new_epoch, open_repository, sha256_text
from backstay.repository.run.reader import RunReader
from backstay.repository.run.writer import RunFacts, write_records
from tests.support.backups.maintained_repository import MaintainedRepository


class Forger:
    """An attacker who holds the signing key `key` for `repo` and can forge arbitrary timestamps."""

    def __init__(self, repo: MaintainedRepository, key: SigningKey, *, seed: int = 99) -> None:
        self._place, self._key, self._source = repo, key, random.Random(seed)
        self.repository = open_repository(repo.store, ())
        self.forged: set[str] = set()

    def lineages(self) -> tuple[Lineage, ...]:
        """Return the backup lineages that are currently in the repository."""
        return read_catalogue(self.repository).lineages

    def commit(
        self,
        lineage: str,
        change: Change | None,
        *,
        runs: Sequence[RunReference] = (),
        slots: Sequence[SlotReference] = (),
        sealed: bytes = b"",
        sequence: int = 0,
        time: datetime | None = None,
    ) -> Manifest:
        """Sign and store a manifest with the next sequence number, or with `sequence` if it is given."""
        head = head_number(self.repository, lineage)
        previous = sha256_text(self.repository.fetch(object_names.manifest(lineage, head))) if head else ""
        manifest = Manifest(
            lineage=lineage,
            sequence=sequence or head + 1,
            previous=previous,
            parent=None,
            kind=BACKUP if change is None else kind_of(change),
            cluster="prod",
            time=time or self._place.now,
            trust=self.repository.trust.number,
            runs=tuple(runs),
            slots=tuple(slots),
            sealed=sealed,
            change=change,
        )
        data = encode_manifest(manifest, self.repository.id, self._key)
        self._place.store.put(manifest.where, data)
        self.forged.add(manifest.where)
        return Manifest(
            **{name: getattr(manifest, name) for name in manifest.__slots__} | {"sha256": sha256_text(data)}
        )

    def backup(self, points: Sequence[Manifest]) -> None:
        """Forge a backup that reuses the data files of an existing backup, sometimes in shuffled order."""
        point = self._source.choice(points)
        named = next(each for lineage in self.lineages() for each in lineage.manifests if each.id == point.id)
        runs = named.runs
        if self._source.random() < 0.3:
            runs = self.disordered(runs)
        self.commit(point.lineage, None, runs=runs, slots=named.slots, sealed=named.sealed)

    def disordered(self, runs: Sequence[RunReference]) -> tuple[RunReference, ...]:
        """Return a backup's data files with the incremental state files shuffled."""
        states = [run for run in runs if run.kind is ObjectClass.STATE]
        self._source.shuffle(states)
        return tuple(states.pop() if run.kind is ObjectClass.STATE else run for run in runs)

    def expiry(self, points: Sequence[Manifest]) -> None:
        """Forge repository commits that mark all the given backups for deletion."""
        self._by_lineage(points, lambda numbers: Expiry(numbers, "", "forged", 0))

    def fade(self, points: Sequence[Manifest]) -> None:
        """Forge commits that allow the revision history of the given backups to be deleted."""
        self._by_lineage(points, lambda numbers: Fade(numbers, "", "forged", 0))

    def recall(self, points: Sequence[Manifest]) -> None:
        """Forge repository commits that cancel the pending deletion of the given backups."""
        self._by_lineage(points, lambda numbers: Recall(numbers, "forged"))

    def sweep(self, points: Sequence[Manifest], *, with_floor: bool = True) -> None:
        """Forge commits that prune the given backups and all their data files. If `with_floor` is set, each commit also
        declares that all manifests in its backup chain (lineage) are obsolete, except the newest one.
        """
        named = {each.id: each for lineage in self.lineages() for each in lineage.manifests}
        for lineage in sorted({each.lineage for each in points}):
            own = [each for each in points if each.lineage == lineage]
            runs = sorted({run.name for each in own for run in (*each.runs, *named[each.id].runs)})
            head = head_number(self.repository, lineage)
            floor = Floor(head, sha256_text(self.repository.fetch(object_names.manifest(lineage, head))))
            numbers = tuple(sorted(each.sequence for each in own))
            self.commit(lineage, Sweep(numbers, tuple(runs), floor if with_floor else None))

    def merge(self, points: Sequence[Manifest], *, count: int = 2) -> int:
        """Forge commits that claim to merge consecutive data files, but whose merged file is invalid or missing. Return
        the number of forged commits.
        """
        forged = 0
        for lineage in sorted({each.lineage for each in points}):
            chain = max((each.of_kind(*_CHAIN) for each in points if each.lineage == lineage), key=len)
            states = [run for run in chain if run.kind is not ObjectClass.BASE]
            if len(states) < 2:
                continue
            start = self._source.randrange(0, len(states) - 1)
            row = states[start : start + max(2, count)]
            self.merge_row(lineage, row)
            forged += 1
        return forged

    def gap(self, lineage: str) -> None:
        """Forge two manifests that skip several sequence numbers and declare all earlier manifests obsolete."""
        head = head_number(self.repository, lineage)
        first = self.commit(lineage, Recall((1,), "forged"), sequence=head + 5)
        self.commit(lineage, Sweep((), (), Floor(first.sequence, first.sha256)))

    def release(self, holds: Sequence[str]) -> None:
        """Forge backdated releases of the given retention holds."""
        for hold in holds:
            document = self.repository.head_of("hold-release") | {
                "id": hold,
                "time": time_text(self._place.now.replace(year=2000)),
                "reason": "forged",
            }
            name = f"holds/{hold}-released-{self._source.randbytes(4).hex()}"
            self._place.store.put(name, sign_document(document, self._key))

    def _by_lineage(self, points: Sequence[Manifest], change: Callable[[tuple[int, ...]], Change]) -> None:
        numbers: dict[str, list[int]] = {}
        for each in points:
            numbers.setdefault(each.lineage, []).append(each.sequence)
        for lineage, own in sorted(numbers.items()):
            self.commit(lineage, change(tuple(sorted(own))))

    def merge_row(self, lineage: str, row: Sequence[RunReference], *, almost: bool | None = None) -> RunReference:
        """Forge a merge that replaces the data files in `row` with a file whose content differs. If `almost` is true,
        only one record is missing.
        """
        run, slots = self._false_run(lineage, row, almost=almost)
        self.commit(lineage, Merge((Row(run.name, tuple(each.name for each in row)),)), runs=(run,), slots=slots)
        return run

    def _false_run(
        self, lineage: str, row: Sequence[RunReference], *, almost: bool | None = None
    ) -> tuple[RunReference, tuple[SlotReference, ...]]:
        """Forge a merged data file and return a reference to it. Sometimes the file is not stored, which leaves a
        dangling reference. In an encrypted repository, the file is encrypted for all recipients.

        By default, half of the forgeries simulate an attacker who can read the original files. The forged file then
        looks consistent with the files before and after it, but is missing one record.
        """
        epoch = new_epoch(self._place.now, self._source.randbytes) if self.repository.is_sealed else None
        facts, records = RunFacts(ObjectClass.MERGED, lineage, 1, 2, "", "", ()), list[StoredRecord]()
        if almost if almost is not None else self._source.random() < 0.5:
            facts, records = self._almost(lineage, row)
        with write_records(
            records, facts, repository=self.repository.id, epoch=epoch, salt=self._source.randbytes(32),
            spill=Path(self._place.spill),
        ) as written:  # fmt: skip
            name = object_names.run(lineage, ObjectClass.MERGED, self._place.now, written.salt, written.sha256)
            if almost is not None or self._source.random() < 0.8:
                self._place.store.put(name, written.content)
            run = RunReference(ObjectClass.MERGED, name, written.size)
        return run, put_slots(self.repository, epoch) if epoch is not None else ()

    def _almost(self, lineage: str, row: Sequence[RunReference]) -> tuple[RunFacts, list[StoredRecord]]:
        """Merge the data files in `row`, but drop one record at random so that the result is slightly wrong. Returns
        the metadata and the remaining records.
        """
        opened = self._place.opened()
        readers = [
            RunReader(self._place.store, each.name, each.size, each.kind, repository=opened.id, keys=opened.key_of)
            for each in row
            if each.name in self._place.run_names()
        ]
        if not readers:
            return RunFacts(ObjectClass.MERGED, lineage, 1, 2, "", "", ()), []
        first, last = readers[0].footer, readers[-1].footer
        records = list(merge.merged(each.records() for each in readers))
        if records:
            records.remove(self._source.choice(records))
        facts = RunFacts(ObjectClass.MERGED, lineage, first.start, last.end, first.before, last.after, first.vanished)
        return facts, records


_CHAIN = (ObjectClass.BASE, ObjectClass.STATE, ObjectClass.MERGED)
FORGERIES: Mapping[str, Callable[[Forger, Sequence[Manifest]], object]] = {
    "backup": Forger.backup,
    "expiry": Forger.expiry,
    "fade": Forger.fade,
    "recall": Forger.recall,
    "sweep": Forger.sweep,
    "merge": Forger.merge,
    "gap": lambda forger, points: [forger.gap(each) for each in sorted({point.lineage for point in points})],
}
"""The forgery function for each type of commit. Each takes a `Forger` and the backups to attack."""
