"""Key-value records as stored in a repository, and the digests that identify sets of records
(docs/formats/repository.md, section 6).

Values are stored exactly as etcd wrote them and are never re-encoded, so a restore produces identical bytes.
"""

import hashlib
from collections.abc import Callable, Iterable
from typing import NamedTuple

lazy from backstay.formats import hashkv, mvcc

Element = tuple[bytes, bytes]
"""The key and value of one bbolt bucket element."""

Seek = Callable[[bytes], bytes | None]
"""A function that lets a reader skip unwanted keys. Given a key, it returns the next key to read, which may be the same
key, or None if there are no more.
"""

RecordFields = tuple[bytes, int, int, int, int, int, int, bool]
"""A record without its value: key, create revision, mod revision, version, lease, value size, main revision and tombstone flag."""

_MODULUS = 1 << 256


class StoredRecord(NamedTuple):
    """One version of a key, or its deletion. Records sort by key, main revision and sub-revision, which is their order
    in data files.
    """

    key: bytes
    main: int
    sub: int
    tombstone: bool
    value: bytes
    """The value stored in the `key` bucket, which is a KeyValue message as encoded by etcd."""

    @property
    def element(self) -> Element:
        """The record's original element in the `key` bucket."""
        revision = mvcc.REVISION_STRUCT.pack(self.main, mvcc.SEPARATOR, self.sub)
        return (revision + b"t" if self.tombstone else revision), self.value

    @property
    def fields(self) -> RecordFields:
        """The record's decoded fields, without the value. Raises `FormatError`."""
        key, create, mod, version, value, lease = mvcc.decode_key_value(self.value)
        return key, create, mod, version, lease, len(value), self.main, self.tombstone


class BucketElement(NamedTuple):
    """An element of a bucket other than `key`. An element with an empty key represents the bucket itself, which may be empty."""

    bucket: bytes
    key: bytes
    value: bytes


def record_of(key: bytes, value: bytes) -> StoredRecord:
    """Convert an element of the `key` bucket to a record. Raises `FormatError`."""
    revision = mvcc.decode_revision(key)
    return StoredRecord(hashkv.user_key(value, 0, len(value)), revision.main, revision.sub, revision.tombstone, value)


def record_digest(record: StoredRecord) -> bytes:
    """Return the SHA-256 of the concatenated key and value of the record's bucket element."""
    return hashlib.sha256(b"".join(record.element)).digest()


class DigestSum:
    """An order-independent digest of a set of records."""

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
    """Return the order-independent digest of `records`."""
    total = DigestSum()
    for record in records:
        total.add(record_digest(record))
    return total.text
