"""Encodes records in memory as leaf pages of the bucket `key`, in the extension (`native/src/record_leaves.rs`) or in Python.

    [(packed revision, KeyValue), ...]  -->  pages, and (first key, number) of each

This runs while the store serves clients. The extension needs Python's global lock to read the records, so it makes a few pages at
a time, and then sleeps for as long as that took.
"""

import time
from collections.abc import Iterable
from itertools import islice

from backstay.formats import mvcc
from backstay.formats.bbolt import PagePlace, PageWriter
from backstay.formats.mvcc import KeyValue, Record
from backstay.runtime import native
from backstay.store.key_index import unpack

type Row = tuple[int, KeyValue]
"""A packed revision, and the record."""

_PIECE_BYTES = 64 << 10
"""The number of bytes that one call of the extension encodes. Each call takes about 50 microseconds."""
ROWS_AT_HAND = 5_000
"""More rows than one call of the extension takes."""


def write_records(writer: PageWriter, rows: Iterable[Row]) -> list[PagePlace]:
    """Write leaf pages with `rows`, which must be in the order of revisions."""
    if native.absent is not None:
        return writer.write_leaves((mvcc.encode_record(Record(unpack(packed), item)) for packed, item in rows), 0)
    positions: list[PagePlace] = []
    rest = iter(rows)
    some, done = list(islice(rest, ROWS_AT_HAND)), 0
    while done < len(some):
        begun = time.perf_counter()
        pages, found, done = native.extension.encode_record_leaves(
            some, done, writer.next_page, writer.page_size, _PIECE_BYTES
        )
        writer.write_pages(pages)
        positions += found
        if len(some) - done < ROWS_AT_HAND and (more := list(islice(rest, ROWS_AT_HAND))):
            some, done = some[done:] + more, 0
        time.sleep(time.perf_counter() - begun)
    return positions
