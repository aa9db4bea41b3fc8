"""Selects the records of a database that remain after a compaction. `KeyIndex.compact` follows the same rule for whole keys."""

from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import chain

from backstay.formats import mvcc
from backstay.formats.bbolt.layout import Item
from backstay.store.base import Base
from backstay.store.key_index import MAIN_SHIFT, unpack
from backstay.store.record_leaves import Row


def survivor_test(records: Iterable[tuple[int, bytes]], at: int) -> Callable[[int], bool]:
    """A function that tells whether a compaction at `at` keeps the record with a packed revision.

    `records` are the packed revision and the key of every record, in order. Up to `at`, only the newest record of each key remains.
    If it is a tombstone, it remains only at `at` itself, where a watch must still report it.
    """
    first, later = at << MAIN_SHIFT, (at + 1) << MAIN_SHIFT
    newest: dict[bytes, int] = {}
    for packed, key in records:
        if packed >= later:
            break
        newest[key] = packed
    kept = {packed for packed in newest.values() if not packed & 1 or packed >= first}
    return lambda packed: packed >= later or packed in kept


def surviving(base: Base, at: int, newer: Collection[Row] = ()) -> Iterator[Item]:
    """The elements of bucket `key` that a compaction at `at` keeps: those of `base`, and then those of the `newer` records."""
    older = ((packed, key) for heads in base.heads_by_page(with_leases=False) for packed, key, _ in heads)
    survives = survivor_test(chain(older, ((packed, item.key) for packed, item in newer)), at)
    return chain(
        (element for packed, element in chain.from_iterable(base.elements_by_page()) if survives(packed)),
        (mvcc.encode_record(mvcc.Record(unpack(packed), item)) for packed, item in newer if survives(packed)),
    )
