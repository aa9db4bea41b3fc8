"""Check that the last backup lists every encryption key that `backstay serve` has used since that backup was taken.

A point-in-time restore takes its list of encryption keys from the last backup. If a later change uses an unlisted key,
the restored server starts without that key and returns encrypted values to clients. Values in the backup itself are not
at risk, because the server adds a key to the list before using it.

The check must ignore values that the API server encrypted, because backups do not list the API server's keys. If
`backstay serve` uses an EncryptionConfiguration too, both kinds of value look the same on disk. They are distinguished
by reading the value as a client, because `backstay serve` decrypts only the values that it encrypted itself.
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
    """Check whether `records` use an encryption key that the backup `earlier` lists but the newer backup `root` no longer does."""
    dropped = (earlier.keys or frozenset()) - (root.keys or frozenset())
    return bool(dropped) and any(name in dropped for name, _, _ in _encrypted(records))


class KeyCheck:
    """Detects values that the embedded server has encrypted with a key that the last backup does not list. A
    point-in-time restore would not know about that key, so archiving stops until the next backup.
    """

    def __init__(self, read: ReadValue) -> None:
        self._read = read
        self._of_clients: set[str] = set()
        """The names of the encryption keys that appear to belong to a client, such as the API server. A key is assumed
        to be a client's if the embedded server did not decrypt the last checked value that uses it.
        """

    def require_named(self, records: Iterable[StoredRecord], root: Root) -> None:
        """Raise `HistoryEndsError` if the embedded server appears to have encrypted one of `records` with a key that
        the backup `root` does not list.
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
