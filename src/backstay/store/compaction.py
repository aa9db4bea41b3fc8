"""Selects the records of a database that remain after a compaction. `KeyIndex.compact` follows the same rule for whole keys."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from itertools import chain

from backstay.formats import mvcc
from backstay.formats.bbolt.layout import Item
from backstay.store.base import Base
from backstay.store.key_index import MAIN_SHIFT, unpack
from backstay.store.record_leaves import Row


def surviving(base: Base, at: int, newer: Collection[Row] = ()) -> Iterator[Item]:
    """The elements of bucket `key` that a compaction at `at` keeps: those of `base`, and then those of the `newer` records.

    Up to `at`, only the newest record of each key remains; if it is a tombstone, then only at `at` itself.
    """
    first, later = at << MAIN_SHIFT, (at + 1) << MAIN_SHIFT
    newest: dict[bytes, int] = {}
    older = chain.from_iterable(base.heads_by_page(with_leases=False))
    for packed, key, _ in chain(older, ((packed, item.key, 0) for packed, item in newer)):
        if packed >= later:
            break
        newest[key] = packed
    kept = {packed for packed in newest.values() if not packed & 1 or packed >= first}
    stored = chain.from_iterable(base.elements_by_page())
    return chain(
        (element for packed, element in stored if packed >= later or packed in kept),
        (
            mvcc.encode_record(mvcc.Record(unpack(packed), item))
            for packed, item in newer
            if packed >= later or packed in kept
        ),
    )
