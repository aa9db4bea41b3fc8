"""Check that the last backup lists every encryption key that `backstay serve` has used since that backup was taken.

A point-in-time restore takes its list of encryption keys from the last backup. If a key is not listed, the restored
server starts without it and returns encrypted values to clients. The values in the backup itself are always covered,
because the server adds a new key to the list before using it.

If the server uses an EncryptionConfiguration, the values that it encrypts look the same as values that the API server
encrypts. Backups do not list the API server's keys, so the check must distinguish the two. It does so by reading the
value as a client would, because the server decrypts only the values that it encrypted itself.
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
    """Check whether `records` need an encryption key that has been dropped. A key has been dropped if an earlier backup
    (`earlier`) lists it but the backup that the archive continues from (`root`) does not.
    """
    dropped = (earlier.keys or frozenset()) - (root.keys or frozenset())
    return bool(dropped) and any(name in dropped for name, _, _ in _encrypted(records))


class KeyCheck:
    """Detects values that the embedded server has encrypted with a key that the last backup does not list. A
    point-in-time restore would not know about that key, so archiving stops until the next backup.
    """

    def __init__(self, read: ReadValue) -> None:
        self._read = read
        self._of_clients: set[str] = set()
        """The names of the encryption keys that appear to belong to a client, such as the API server, rather than to
        the embedded server. A key is listed if the last value checked for it had not been encrypted by the embedded
        server.
        """

    def require_named(self, records: Iterable[StoredRecord], root: Root) -> None:
        """Check that the backup `root` lists every encryption key used by `records`. Raise `HistoryEndsError` if the
        embedded server may have encrypted one of the records with an unlisted key.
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
