"""Encodes in-memory records as leaf pages of the `key` bucket, using the native extension
(`native/src/record_leaves.rs`) or Python.

    [(packed revision, KeyValue), ...]  -->  pages, plus (first key, page number) for each page

Encoding runs while the server is handling clients. The extension must hold the GIL to read the records, so it encodes a
few pages at a time and then sleeps for as long as the encoding took.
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
"""A packed revision and its key-value record."""

_PIECE_BYTES = 64 << 10
"""The number of bytes that the native extension encodes per call. Each call takes about 50 microseconds."""
ROWS_AT_HAND = 5_000
"""The number of rows to buffer for the native extension, which is more than a single call consumes."""


def write_records(writer: PageWriter, rows: Iterable[Row]) -> list[PagePlace]:
    """Write `rows` as leaf pages. The rows must be in revision order."""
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
