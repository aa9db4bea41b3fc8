"""Finds the old values of selected keys that were overwritten or deleted between two backups. This is used for searches
that span many backups.

Consecutive backups share most of their data files. The records of the selected keys are therefore kept in memory, so
that each file is read only once.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import cache
from typing import NamedTuple

from backstay.crypto.object_encryption import ObjectClass
from backstay.formats import mvcc
from backstay.formats.mvcc import KeyValue
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points.reader import PointReader
from backstay.repository.records import Seek, StoredRecord
from backstay.repository.repository import Repository


class _Run(NamedTuple):
    records: Sequence[StoredRecord]
    vanished: Sequence[tuple[int, int]]


class _Backup(NamedTuple):
    revision: int
    records: Sequence[StoredRecord]
    alive: dict[bytes, StoredRecord]


class ReplacedVersions:
    """Compares backups to find the versions of keys that were overwritten or deleted.

    `is_chosen` selects the keys. `seek` lets the reader skip ahead to the next wanted key, and must not skip any
    selected key. Errors from `PointReader` are propagated.
    """

    def __init__(self, repository: Repository, is_chosen: Callable[[bytes], bool], seek: Seek) -> None:
        self._repository = repository
        self._is_chosen = cache(is_chosen)
        self._seek = seek
        self._runs: dict[str, _Run] = {}
        self._last: dict[str, _Backup] = {}

    def between(self, older: Manifest, newer: Manifest) -> Iterator[tuple[KeyValue, KeyValue | None]]:
        """Yield the key versions that were overwritten or deleted between the backups `older` and `newer`. Each is
        paired with the key's version in `newer`, or with None if the key was deleted.

        Call this for the newest pair of backups first.
        """
        after, before = self._backup(newer), self._backup(older)
        since = (record for record in after.records if record.main > before.revision and not record.tombstone)
        for record in (*before.alive.values(), *since):
            current = after.alive.get(record.key)
            if current != record:
                yield mvcc.decode_key_value(record.value), mvcc.decode_key_value(current.value) if current else None

    def _backup(self, manifest: Manifest) -> _Backup:
        if manifest.id not in self._last:
            self._last = {manifest.id: self._read(PointReader(self._repository, manifest))}
        return self._last[manifest.id]

    def _read(self, point: PointReader) -> _Backup:
        runs = {}
        for reference in point.manifest.runs:
            if reference.name in self._runs:
                runs[reference.name] = self._runs[reference.name]
            elif reference.kind not in (ObjectClass.ENTRIES, ObjectClass.COMPANIONS):
                # If the large data file of a full backup is encrypted, verify it by checking only its footer against
                # the backup's manifest. The other files are small, so it is cheaper to hash them completely.
                reader = point.chain()[0] if reference.kind is ObjectClass.BASE else point.run(reference)
                reader.authenticate()
                chosen = [record for record in reader.within(b"", b"", seek=self._seek) if self._is_chosen(record.key)]
                runs[reference.name] = _Run(records=chosen, vanished=reader.footer.vanished)
        self._runs = runs
        records = sorted(record for run in runs.values() for record in run.records)
        vanished = {revision for run in runs.values() for revision in run.vanished}
        newest = {record.key: record for record in records}
        alive = {key: record for key, record in newest.items() if not record.tombstone and record[1:3] not in vanished}
        return _Backup(revision=point.facts.revision, records=records, alive=alive)
