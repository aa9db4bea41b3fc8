"""Finds the latest record or all records of a key by searching the raw database file for the key's bytes.

Every etcd release encodes the key as the first field of a record's value, so a record for key K has this layout:

    8 bytes main, '_', 8 bytes sub, 't' on tombstones   |   0a  length of K (varint)  K  ...

Searching for the right-hand part finds every record of K, but also produces false matches in other values and on free
pages. Each match is therefore confirmed by looking up its revision in the B+ tree. The search takes 0.1 s on a 1 GiB
database, whereas traversing the tree takes several times as long.
"""

from collections.abc import Iterable, Iterator

from backstay.formats import hashkv, mvcc, protowire
from backstay.formats.bbolt import Bucket, Buffer
from backstay.formats.mvcc import Record, RevisionKey
from backstay.runtime import native
from backstay.text.values import Revision

CHUNK_BYTES = 128 << 10
"""The search chunk size, chosen so that a chunk stays in the CPU cache between being copied and being searched."""

HIT_LIMIT = 1_000_000
CANDIDATE_LIMIT = 10_000
"""The maximum number of candidate revisions. Above this limit the byte search has no benefit, and the caller must
traverse the B+ tree instead.
"""


class TooManyHits(Exception):
    """Raised when a key's bytes occur so often in the file that checking every match would take longer than a full scan."""


def newest_record(
    buffer: Buffer, bucket: Bucket, key: bytes, at: Revision, *, descriptor: int | None = None
) -> Record | None:
    """Return the latest record of `key` at or below revision `at`, or None if there is none. The record may be a
    tombstone.

    `descriptor` is the file descriptor of the file mapped by `buffer`, which the native extension needs for its search.
    If it is None, `buffer` is searched in Python. Raises `TooManyHits`, or `FormatError` if a page on the path to the
    record is corrupt.
    """
    candidates = [revision for revision in _candidates(buffer, key, descriptor) if 0 < revision.main <= at]
    for revision in sorted(candidates, reverse=True):
        value = bucket.get(mvcc.encode_revision(revision))
        if value is not None and hashkv.user_key(value, 0, len(value)) == key:
            return Record(revision, mvcc.decode_key_value(value))
    return None


def all_records(buffer: Buffer, bucket: Bucket, key: bytes, *, descriptor: int | None = None) -> Iterator[Record]:
    """Yield every record of `key`, oldest first, including tombstones. Raises the same errors as `newest_record`;
    `TooManyHits` is raised before the first record is yielded.
    """
    for revision in sorted(candidate for candidate in _candidates(buffer, key, descriptor) if candidate.main > 0):
        value = bucket.get(mvcc.encode_revision(revision))
        if value is not None and hashkv.user_key(value, 0, len(value)) == key:
            yield Record(revision, mvcc.decode_key_value(value))


def _candidates(buffer: Buffer, key: bytes, descriptor: int | None) -> set[RevisionKey]:
    """Return the revisions at which `key` may have a record, by searching the whole file for the encoded key. In a
    record, the revision is stored immediately before the key, so the bytes before each match are read as a revision.
    """
    found: set[RevisionKey] = set()
    for hits, position in enumerate(_offsets(buffer, protowire.bytes_field(1, key), descriptor), 1):
        for size in (mvcc.KEY_SIZE, mvcc.TOMBSTONE_KEY_SIZE):
            if position >= size and buffer[position - size + 8] == mvcc.SEPARATOR:
                _add(found, buffer[position - size : position])
        if hits > HIT_LIMIT or len(found) > CANDIDATE_LIMIT:
            raise TooManyHits
    return found


def _offsets(buffer: Buffer, needle: bytes, descriptor: int | None) -> Iterable[int]:
    """Return the offsets of `needle` in the buffer. The native extension is used only if the first byte of `needle`
    does not recur in it, which guarantees that matches cannot overlap.
    """
    if native.absent is None and descriptor is not None and needle.rfind(needle[:1]) == 0:
        return native.extension.find_all(descriptor, len(buffer), [needle], HIT_LIMIT + 1)
    return _offsets_in_python(buffer, needle)


def _offsets_in_python(buffer: Buffer, needle: bytes) -> Iterator[int]:
    for start in range(0, len(buffer), CHUNK_BYTES):
        # Copy the chunk first, because searching `bytes` is several times faster than searching a memory-mapped file.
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
