"""Checks that the last backup names every key with which `backstay serve` has encrypted newer values.

A moment is restored with the note about the keys from the last backup. If the note lacks a key, the restored store starts without
this key, and clients get encrypted values. The server writes the note before it uses a new key. So a backup that contains a value
with this key also names the key.

With an EncryptionConfiguration, the store's values look like those that an API server has encrypted itself, whose keys no backup
names. An ordinary read tells them apart: the store decrypts only its own values.
"""

from collections.abc import Callable, Iterable, Iterator

from backstay.backups.archive.continuity import HistoryEndsError
from backstay.backups.archive.root_backup import Root
from backstay.repository.records import StoredRecord
lazy from backstay.formats import mvcc
lazy from backstay.formats.encryption_metadata import MARK, name_of

ReadValue = Callable[[bytes, int], bytes | None]
"""The value that a client gets for a key at a revision; None if etcd does not have it any more."""


def lacks_keys(root: Root, earlier: Root, records: Iterable[StoredRecord]) -> bool:
    """Whether `records`, which may follow the backup `earlier`, need a key that `root` does not name."""
    dropped = (earlier.keys or frozenset()) - (root.keys or frozenset())
    return bool(dropped) and any(name in dropped for name, _, _ in _encrypted(records))


class KeyCheck:
    """Ends the history if the store has encrypted a value with a new key."""

    def __init__(self, read: ReadValue) -> None:
        self._read = read
        self._of_clients: set[str] = set()
        """The keys whose last checked value a client had encrypted."""

    def require_named(self, records: Iterable[StoredRecord], root: Root) -> None:
        """Raise `HistoryEndsError` if the next backup may name a key that `root` does not name."""
        if root.keys is None:
            return
        newest = {
            name: (record, stored)
            for name, record, stored in _encrypted(records)
            if name not in root.keys and record.main > root.end.revision
        }
        for name, (record, stored) in newest.items():
            served = self._read(record.key, record.main)
            if served == stored:
                self._of_clients.add(name)
            elif served is not None or name not in self._of_clients:
                self._of_clients.discard(name)
                raise HistoryEndsError(
                    f"revision {record.main} contains a value encrypted with key {name}, but the last backup does not "
                    "list that encryption key"
                )


def _encrypted(records: Iterable[StoredRecord]) -> Iterator[tuple[str, StoredRecord, bytes]]:
    """The records with an encrypted value, each with the name of its key and with this value."""
    for record in records:
        if not record.tombstone and MARK in record.value:  # the search is faster than decoding
            value = mvcc.decode_key_value(record.value).value
            if value.startswith(MARK):
                yield name_of(value), record, value
