"""Finds the newest record or all records of one key in a database, by searching for the key's bytes.

Every release writes the key first in a record's value, so the bytes of a record of key K are

    8 bytes main, '_', 8 bytes sub, 't' on tombstones   |   0a  length of K (varint)  K  ...

A search for the right-hand part finds every record of K, and also equal bytes in other values and on free pages. So each hit is
checked in the tree by its revision, newest first. The search takes a tenth of a second in a store of 1 GiB; walking the tree takes
several times as long.
"""

from collections.abc import Iterable, Iterator

from backstay.formats import hashkv, mvcc, protowire
from backstay.formats.bbolt import Bucket, Buffer
from backstay.formats.mvcc import Record, RevisionKey
from backstay.runtime import native
from backstay.text.values import Revision

CHUNK_BYTES = 128 << 10
"""Small enough to stay in the processor's cache between copying and searching."""

HIT_LIMIT = 1_000_000
CANDIDATE_LIMIT = 10_000
"""With more candidates than this, the search does not help, and the caller must walk the tree."""


class TooManyHits(Exception):
    """The key's bytes occur so often that checking every hit would take longer than reading everything."""


def newest_record(
    buffer: Buffer, bucket: Bucket, key: bytes, at: Revision, *, descriptor: int | None = None
) -> Record | None:
    """The newest record of `key` at or below revision `at`, which may be a tombstone; None if the key has no such record.

    `descriptor` is the open file that `buffer` maps. The extension needs it to search the file; if it is None, Python searches
    `buffer`. Raises `TooManyHits`, and `FormatError` if a page on the way to the record is damaged.
    """
    candidates = [revision for revision in _candidates(buffer, key, descriptor) if 0 < revision.main <= at]
    for revision in sorted(candidates, reverse=True):
        value = bucket.get(mvcc.encode_revision(revision))
        if value is not None and hashkv.user_key(value, 0, len(value)) == key:
            return Record(revision, mvcc.decode_key_value(value))
    return None


def all_records(buffer: Buffer, bucket: Bucket, key: bytes, *, descriptor: int | None = None) -> Iterator[Record]:
    """Every record of `key`, oldest first, tombstones included. Raises the errors of `newest_record` before the first record."""
    for revision in sorted(candidate for candidate in _candidates(buffer, key, descriptor) if candidate.main > 0):
        value = bucket.get(mvcc.encode_revision(revision))
        if value is not None and hashkv.user_key(value, 0, len(value)) == key:
            yield Record(revision, mvcc.decode_key_value(value))


def _candidates(buffer: Buffer, key: bytes, descriptor: int | None) -> set[RevisionKey]:
    """The revisions directly before `key`'s bytes anywhere in the file."""
    found: set[RevisionKey] = set()
    for hits, position in enumerate(_offsets(buffer, protowire.bytes_field(1, key), descriptor), 1):
        for size in (mvcc.KEY_SIZE, mvcc.TOMBSTONE_KEY_SIZE):
            if position >= size and buffer[position - size + 8] == mvcc.SEPARATOR:
                _add(found, buffer[position - size : position])
        if hits > HIT_LIMIT or len(found) > CANDIDATE_LIMIT:
            raise TooManyHits
    return found


def _offsets(buffer: Buffer, needle: bytes, descriptor: int | None) -> Iterable[int]:
    """The positions of `needle`. If its first byte occurs only once, hits cannot overlap, and the extension can search."""
    if native.absent is None and descriptor is not None and needle.rfind(needle[:1]) == 0:
        return native.extension.find_all(descriptor, len(buffer), [needle], HIT_LIMIT + 1)
    return _offsets_in_python(buffer, needle)


def _offsets_in_python(buffer: Buffer, needle: bytes) -> Iterator[int]:
    for start in range(0, len(buffer), CHUNK_BYTES):
        # Copying first is worth it: searching bytes is several times faster than searching a mapped file.
        first = max(0, start - len(needle) + 1)
        chunk = buffer[first : start + CHUNK_BYTES]
        position = chunk.find(needle)
        while position >= 0:
            yield first + position
            position = chunk.find(needle, position + 1)


def _add(found: set[RevisionKey], encoded: bytes) -> None:
    main, _, sub = mvcc.REVISION_STRUCT.unpack_from(encoded)
    is_tombstone = len(encoded) == mvcc.TOMBSTONE_KEY_SIZE
    is_possible = main <= mvcc.MAX_REVISION and sub <= mvcc.MAX_REVISION
    if is_possible and (not is_tombstone or encoded[mvcc.KEY_SIZE] == mvcc.TOMBSTONE_MARK):
        found.add(RevisionKey(main, sub, is_tombstone))
