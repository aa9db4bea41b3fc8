"""Check that the last backup lists every encryption key that `backstay serve` has used for newer values.

A point-in-time restore takes its list of encryption keys from the last backup. If a key is not listed, the restored
server starts without it and returns encrypted values to clients. The server updates the list before using a new key, so
any backup that contains a value encrypted with a key also lists that key.

With an EncryptionConfiguration, the server's encrypted values look the same as values encrypted by the API server,
whose keys are not listed in backups. A normal read distinguishes them because the server decrypts only its own values.
"""

from collections.abc import Callable, Iterable, Iterator

from backstay.backups.archive.continuity import HistoryEndsError
from backstay.backups.archive.root_backup import Root
from backstay.repository.records import StoredRecord
lazy from backstay.formats import mvcc
lazy from backstay.formats.encryption_metadata import MARK, name_of

ReadValue = Callable[[bytes, int], bytes | None]
"""A function that returns a key's value at a revision as a client sees it, or None if etcd no longer has the value."""


def lacks_keys(root: Root, earlier: Root, records: Iterable[StoredRecord]) -> bool:
    """Check whether `records` use an encryption key that is listed in the backup `earlier` but not in `root`."""
    dropped = (earlier.keys or frozenset()) - (root.keys or frozenset())
    return bool(dropped) and any(name in dropped for name, _, _ in _encrypted(records))


class KeyCheck:
    """A check that stops archiving until the next backup if the embedded server has encrypted a value with a new key."""

    def __init__(self, read: ReadValue) -> None:
        self._read = read
        self._of_clients: set[str] = set()
        """The names of the encryption keys that appear to belong to a client, such as the API server. The last checked
        value for each of these keys was not encrypted by the embedded server.
        """

    def require_named(self, records: Iterable[StoredRecord], root: Root) -> None:
        """Raise `HistoryEndsError` if the server may have encrypted one of `records` with a key that the backup `root`
        does not list.
        """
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
    """Yield (encryption key name, record, value) for each record whose value is encrypted."""
    for record in records:
        if not record.tombstone and MARK in record.value:  # A substring search is faster than decoding every record.
            value = mvcc.decode_key_value(record.value).value
            if value.startswith(MARK):
                yield name_of(value), record, value
