"""A record as the repository stores it, and the digests that identify sets of records (docs/formats/repository.md, 6).

The value is stored as etcd wrote it, and never decoded and encoded again. So a restore returns exactly the same bytes.
"""

import hashlib
from collections.abc import Callable, Iterable
from typing import NamedTuple

lazy from backstay.formats import hashkv, mvcc

Element = tuple[bytes, bytes]
"""Key and value of one element of a bucket."""

Seek = Callable[[bytes], bytes | None]
"""Takes a key, and returns the first wanted key at or after it; None if there is none."""

RecordFields = tuple[bytes, int, int, int, int, int, int, bool]
"""A record without its value: key, create and mod revision, version, lease, size of the value, main revision, tombstone."""

_MODULUS = 1 << 256


class StoredRecord(NamedTuple):
    """One version of one key, or its deletion. Records sort by key, main and sub, which is their order in runs."""

    key: bytes
    main: int
    sub: int
    tombstone: bool
    value: bytes
    """The value of the record's element in bucket `key`: a KeyValue as etcd encoded it."""

    @property
    def element(self) -> Element:
        """The original element of bucket `key`."""
        revision = mvcc.REVISION_STRUCT.pack(self.main, mvcc.SEPARATOR, self.sub)
        return (revision + b"t" if self.tombstone else revision), self.value

    @property
    def fields(self) -> RecordFields:
        """Raises `FormatError`."""
        key, create, mod, version, value, lease = mvcc.decode_key_value(self.value)
        return key, create, mod, version, lease, len(value), self.main, self.tombstone


class BucketElement(NamedTuple):
    """One element of a bucket other than `key`. An empty key stands for the bucket itself, which may be empty."""

    bucket: bytes
    key: bytes
    value: bytes


def record_of(key: bytes, value: bytes) -> StoredRecord:
    """The record in one element of bucket `key`. Raises `FormatError`."""
    revision = mvcc.decode_revision(key)
    return StoredRecord(hashkv.user_key(value, 0, len(value)), revision.main, revision.sub, revision.tombstone, value)


def record_digest(record: StoredRecord) -> bytes:
    """SHA-256 of the record's element: of its key and value together."""
    return hashlib.sha256(b"".join(record.element)).digest()


class DigestSum:
    """The digest of a set of records. Their order does not matter."""

    def __init__(self) -> None:
        self._sum = 0

    def add(self, digest: bytes) -> None:
        """Add the digest of one record."""
        self._sum += int.from_bytes(digest, "big")

    @property
    def text(self) -> str:
        """The digest as 64 hex digits."""
        return f"{self._sum % _MODULUS:064x}"


def digest_of(records: Iterable[StoredRecord]) -> str:
    """The digest of all of `records`."""
    total = DigestSum()
    for record in records:
        total.add(record_digest(record))
    return total.text
